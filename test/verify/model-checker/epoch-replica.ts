import type { Instance } from '../../../src/core/protocol/instance.ts'
import {
  applyChange,
  Epochs,
  epochRelation,
  INCARNATION_BYTES,
  type Membership,
  type MembershipChange,
  rowOf,
} from '../../../src/core/protocol/membership.ts'
import type { Message } from '../../../src/core/protocol/messages.ts'
import { memberAddress, members } from '../../support/clusters/members.ts'
import type { Closed, Input } from './inputs.ts'
import { type Era, type Output, Replica, type Setup } from './replica.ts'

/** The state machine's part of a checkpoint: the commands that had executed, in order. */
interface Checkpoint {
  readonly members: Membership
  readonly executed: readonly string[]
}

/**
 * One replica across a membership change: the shipped epoch rules around one shipped core per epoch. The rest of a node
 * is modelled: it executes nothing of a closed epoch, makes the closing checkpoint durable (`close`), discards the core
 * of the old epoch, responds to that epoch's requests with the checkpoint, and proposes void commands again. A peer
 * durably installs the checkpoint from that response in one step; so does a learner, which gets it from every replica
 * that holds it.
 *
 * The initial members have ids 0 to n − 1, and a learner has n; inputs name rows by these ids as well.
 */
export class EpochReplica {
  readonly id: number
  /** `row.slot` with `noop` or the dependencies, in epoch 1 `row.slot@1`. */
  readonly decisions = new Map<string, string>()
  /** By epoch: what had executed when it was closed here. */
  readonly closed = new Map<number, string>()
  executed: string[] = []
  readonly #setup: Setup
  readonly #initialMembers: Membership
  #epochs: Epochs
  #checkpoint: Checkpoint
  /** By epoch. There is one, or none once this replica has been removed. */
  readonly #eras = new Map<number, Replica>()
  /** Own commands that were proposed in this run and have not executed here. */
  readonly #open = new Set<string>()
  #doomed = false
  #mortal: boolean
  #crashed = false
  #left = false

  constructor(setup: Setup, id: number) {
    this.id = id
    this.#setup = setup
    this.#mortal = setup.restarts
    this.#initialMembers = members(setup.joins === true ? setup.replicas - 1 : setup.replicas)
    this.#checkpoint = { members: this.#initialMembers, executed: [] }
    this.#epochs = new Epochs(this.#checkpoint.members, id)
    this.#eraOf(0)
  }

  get epoch(): number {
    return this.#epochs.members.epoch
  }

  /** Own slots in use in the present epoch. */
  get slot(): number {
    return this.#present?.slot ?? 0
  }

  get crashed(): boolean {
    return this.#crashed || this.#left
  }

  get left(): boolean {
    return this.#left
  }

  get doomed(): boolean {
    return this.#doomed
  }

  get mortal(): boolean {
    return this.#mortal
  }

  instance(row: number, slot: number): Instance | undefined {
    return this.#present?.instance(row, slot)
  }

  awaitingMore(): Instance[] {
    return this.#present?.awaitingMore() ?? []
  }

  text(): string {
    if (this.crashed) return this.#left ? 'left' : 'crashed'
    const own = `${this.epoch} ${this.#epochs.next?.epoch} ${[...this.#open]} ${this.#checkpoint.executed}`
    const holders = this.#epochs.row < 0 ? ` ${this.#epochs.membersWithoutCheckpoint}` : ''
    const flags = `${this.#doomed ? 'd' : ''}${this.#mortal ? 'm' : ''}`
    return [own, flags, holders, ...[...this.#eras].map(([epoch, era]) => `${epoch}: ${era.text()}`)].join('\n')
  }

  apply(input: Input): readonly Output[] {
    if (this.crashed) return []
    const outputs = this.#handle(input)
    for (const [epoch, era] of this.#eras) {
      for (const [id, decision] of era.decisions) this.#decided(epoch === 0 ? id : `${id}@${epoch}`, decision)
    }
    return outputs
  }

  #handle(input: Input): readonly Output[] {
    switch (input.kind) {
      case 'deliver':
        if (input.message.type === 'closed') return this.#onClosed(input.message)
        if (input.message.type === 'holds') return this.#onHolds(input.from, input.message.epoch)
        return this.#onMessage(input.from, input.message as Message, input)
      case 'propose':
        return this.#propose()
      case 'recover':
      case 'expire': {
        const row = input.kind === 'expire' ? input.row : rowOf(this.#epochs.members, input.row)
        return row < 0 ? [] : this.#give({ ...input, row })
      }
      case 'unlink': {
        const peer = rowOf(this.#epochs.members, input.peer)
        return peer < 0 ? [] : this.#give({ ...input, peer })
      }
      case 'close':
        return this.#close()
      case 'restart':
        return this.#restart(input)
      case 'doom':
        this.#doomed = true
        return this.#give(input)
      case 'settle':
        this.#mortal = false
        return this.#give(input)
      case 'crash':
        this.#crashed = true
        return []
      case 'leave':
        this.#left = this.#epochs.mayLeave
        return []
      case 'read':
      case 'beat':
      case 'give':
      case 'keep':
        throw new Error('what happens within one epoch is searched without a change of the members')
    }
  }

  #onMessage(from: number, message: Message, input: Input): readonly Output[] {
    switch (epochRelation(this.epoch, message.epoch)) {
      case 'past':
        return [{ to: from, message: this.#closedMessage(message.epoch) }]
      case 'present': {
        const row = rowOf(this.#membersOf(message.epoch), from)
        return this.#send(message.epoch, this.#eraOf(message.epoch)?.apply({ ...input, from: row } as Input) ?? [])
      }
      case 'future':
        return []
    }
  }

  #closedMessage(epoch: number): Closed {
    const { executed, members: next } = this.#checkpoint
    return { type: 'closed', epoch, executed, next }
  }

  #onClosed({ executed, next }: Closed): readonly Output[] {
    if (this.#doomed || next.epoch <= this.epoch) return []
    const lost = this.executed.find((name, i) => executed[i] !== name)
    if (lost !== undefined) throw new Error(`Closing: ${lost} had executed here, and not in [${executed}]`)
    return this.#enter({ members: next, executed })
  }

  #onHolds(from: number, epoch: number): readonly Output[] {
    this.#epochs.notePeerEpoch(from, epoch)
    return []
  }

  /** The closing checkpoint is durable. */
  #close(): readonly Output[] {
    const { next } = this.#epochs
    if (next === null || this.#doomed) return []
    return this.#enter({ members: next, executed: [...this.executed] })
  }

  #enter(checkpoint: Checkpoint): readonly Output[] {
    this.closed.set(this.epoch, `${checkpoint.executed}`)
    this.#checkpoint = checkpoint
    this.executed = [...checkpoint.executed]
    if (!this.#epochs.holds(checkpoint.members)) return []
    const isMember = this.#epochs.row >= 0
    const open = [...this.#open]
    this.#open.clear()
    this.#eras.clear()
    if (isMember) this.#eraOf(this.epoch)
    const again = isMember ? open.filter((name) => !this.executed.includes(name) && !isChange(name)) : []
    return [
      ...this.#notifyLearner(),
      ...(isMember ? this.#notifyRemoved() : []),
      ...again.flatMap((name) => this.#proposeNamed(name)),
    ]
  }

  #notifyLearner(): Output[] {
    const joined = this.#epochs.members.members.filter(
      ({ id }) => rowOf(this.#initialMembers, id) < 0 && id !== this.id,
    )
    return joined.map(({ id }) => ({ to: id, message: this.#closedMessage(0) }))
  }

  /** Only a removed replica needs this notification. */
  #notifyRemoved(): Output[] {
    const removed = this.#initialMembers.members.filter(({ id }) => rowOf(this.#epochs.members, id) < 0)
    return removed.map(({ id }) => ({ to: id, message: { type: 'holds', epoch: this.epoch } }))
  }

  #propose(): readonly Output[] {
    const isChange = this.#setup.changers?.includes(this.id) === true
    if (this.#present === undefined || (isChange && this.epoch > 0)) return []
    const name = `${this.id}.${this.slot + 1}@${this.epoch}`
    return this.#proposeNamed(isChange ? `change ${name}` : name)
  }

  #proposeNamed(name: string): readonly Output[] {
    this.#open.add(name)
    return this.#send(this.epoch, this.#present?.propose(name, isChange(name) ? '*' : 'a') ?? [])
  }

  #restart(input: Input): readonly Output[] {
    const { members: present, executed } = this.#checkpoint
    this.#doomed = false
    this.#open.clear()
    this.#epochs = new Epochs(present, this.id)
    this.executed = [...executed]
    for (const epoch of [...this.#eras.keys()]) if (epoch !== present.epoch) this.#eras.delete(epoch)
    return this.#give(input)
  }

  get #present(): Replica | undefined {
    return this.#eras.get(this.epoch)
  }

  #give(input: Input): readonly Output[] {
    return this.#send(this.epoch, this.#present?.apply(input) ?? [])
  }

  /** Returns an empty core if there is none for this epoch: rules that ask for one have discarded its votes. */
  #eraOf(epoch: number): Replica | undefined {
    const known = this.#eras.get(epoch)
    const of = this.#membersOf(epoch)
    const row = rowOf(of, this.id)
    if (known !== undefined || row < 0) return known
    const isPresent = () => this.epoch === epoch
    const era: Era = {
      members: of,
      executed: (name) => isPresent() && this.#executed(name),
      isOpen: () => isPresent() && this.#epochs.isOpen,
    }
    const made = new Replica({ ...this.#setup, restarts: this.#mortal }, row, era)
    this.#eras.set(epoch, made)
    return made
  }

  #membersOf(epoch: number): Membership {
    if (epoch === 0) return this.#initialMembers
    // Only wrong rules ask for the members of an epoch that has not begun here.
    return epoch === this.epoch ? this.#epochs.members : this.#changeBy(this.#setup.changers?.[0] as number)
  }

  #executed(name: string): void {
    if (this.executed.includes(name)) throw new Error(`Execution: ${name} is executed twice`)
    this.executed.push(name)
    this.#open.delete(name)
    if (isChange(name)) this.#epochs.executed(this.#changeBy(Number(name.split(' ')[1]?.split('.')[0])))
  }

  /** The changer i removes the replica after the next one: the first change of two at 3 replicas removes 2. */
  #changeBy(changer: number): Membership {
    const { nextId, quorums } = this.#initialMembers
    const id = (changer + 2) % quorums.replicas
    const learner = { address: memberAddress(nextId), incarnation: incarnationOf(nextId) }
    const change: MembershipChange =
      this.#setup.joins === true ? { kind: 'replace', id, learner } : { kind: 'remove', id }
    return applyChange(this.#initialMembers, change, (member) => incarnationOf(member.id))
  }

  #send(epoch: number, outputs: readonly Output[]): readonly Output[] {
    const { members: of } = this.#membersOf(epoch)
    return outputs.map(({ to, message }) => ({ to: (of[to] as { id: number }).id, message }))
  }

  #decided(id: string, decision: string): void {
    const known = this.decisions.get(id)
    if (known !== undefined && known !== decision) throw new Error(`Agreement: ${id} is ${decision}, was ${known}`)
    this.decisions.set(id, decision)
  }
}

function incarnationOf(id: number): Uint8Array {
  return new Uint8Array(INCARNATION_BYTES).fill(id + 1)
}

function isChange(name: string): boolean {
  return name.startsWith('change')
}
