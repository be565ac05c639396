import type { ServingParts } from '../../../../src/consensus/node/clients/client-requests.ts'
import { GUEST_EPOCH } from '../../../../src/consensus/node/epochs/other-epoch-links.ts'
import type { Member } from '../../../../src/consensus/node/member/member.ts'
import type { CheckpointHeader, CheckpointStore } from '../../../../src/consensus/storage/checkpoints.ts'
import type { Claim, HandshakeState, Transport } from '../../../../src/consensus/transport/transport.ts'
import { epochOf } from '../../../../src/core/codec/frame.ts'
import { type Membership, rowOf } from '../../../../src/core/protocol/membership.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { wholeStateHash } from '../../../support/machines/whole-state-hash.ts'
import { Violation } from '../checks/violation.ts'
import { isSame } from '../cluster/directory.ts'
import type { ReplicaRun, RunHandlers } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { WatchedCheckpoints } from './watched-checkpoints.ts'
import { WatchedMember } from './watched-member.ts'
import { WatchedTransport } from './watched-transport.ts'

/** Observes one run of a replica across its epochs: its members, its checkpoints and its links. */
export class RunWatch {
  readonly #world: World
  readonly #run: ReplicaRun
  readonly #handlers: RunHandlers
  /** The member of the current epoch, or the last one; null at a learner. */
  #member: WatchedMember | null = null
  /** The time of the replica's last turn before it followed its peers into a later epoch. */
  #followsMs = -1
  /** The member for an epoch that may start. */
  #nextMember: WatchedMember | null = null
  /** The last member that {@link check} has seen. */
  #seen: Member | null = null
  /** A checkpoint is being written. */
  #checkpointing = false
  /** The closing checkpoint is being written (`begun`), or is complete and the next epoch has not started (`whole`). */
  #closing: 'no' | 'begun' | 'whole' = 'no'
  /** The header of the peer's checkpoint that is being installed. */
  #installing: CheckpointHeader | null = null

  constructor(world: World, run: ReplicaRun, handlers: RunHandlers) {
    this.#world = world
    this.#run = run
    this.#handlers = handlers
  }

  /** Creates the watcher for a member of this epoch, or for replaying the end of the previous epoch. */
  prepare(members: Membership): WatchedMember {
    const { id, directory, kind, line } = this.#run.boot
    const isIts = ({ incarnation }: Membership['members'][number]) =>
      isSame(directory.incarnation, incarnation ?? NO_INCARNATION)
    this.#nextMember = new WatchedMember(this.#world, members, {
      id,
      row: members.epoch === 0 ? (directory.initialMember ?? line ?? -1) : members.members.findIndex(isIts),
      isOwn: kind === 'own',
      isOvertaken: () => this.#run.overtaken,
      installs: () => this.#installs(),
      said: (message) => this.#handlers.said(message),
    })
    return this.#nextMember
  }

  begin(serving: ServingParts): void {
    this.#member?.count()
    this.#closing = 'no'
    // An epoch starts like a restart: the disk is full only below its limit, whatever it was before.
    if (this.#run.space !== null) this.#run.space.reportsFull = false
    this.#member = this.#nextMember as WatchedMember
    this.#member.begin(serving)
  }

  #installs(): CheckpointHeader {
    const header = this.#installing as CheckpointHeader
    this.#world.counters.add('checkpoints installed')
    this.#world.installs.installed(this.#run.boot.id, header.id)
    this.#world.happened('installs a checkpoint', this.#run.boot.id, header.id, header.journal)
    return header
  }

  /** Whether the replica takes part in its epoch. Between two epochs the next member does not exist yet. */
  get #isMember(): boolean {
    return this.#member?.members.epoch === this.#run.epoch && !this.#run.runner.isLeaving
  }

  /** The member of the current epoch; null if there is none. */
  get member(): WatchedMember | null {
    return this.#isMember ? this.#member : null
  }

  /** Runs after every event of the process. */
  check(): void {
    if (this.#world.failure !== null || this.#run.overtaken) return
    this.#world.judge(() => {
      this.#checkEpoch()
      this.#member?.check()
    })
  }

  checkAll(): void {
    this.#member?.checkAll()
  }

  /** Handles a runner that has moved to another epoch, or has another member. */
  #checkEpoch(): void {
    const { runner, boot } = this.#run
    const { members } = runner
    const { counters, epochs } = this.#world
    // The replica has abandoned its bootstrap.
    if (members === null) this.#member = null
    if (boot.kind !== 'own' || members === null) return
    const isNew = members.epoch > boot.directory.epoch
    epochs.isIn(this.#name, boot.directory, members.epoch)
    if (isNew && epochs.isRollover(members)) counters.add('rollovers')
    if (isNew && runner.isLeaving) this.#handlers.reached('leaves')
    if (!this.#isMember || runner.member === this.#seen) return
    const { member } = runner
    this.#seen = member
    const handOver = member.handOver.bind(member)
    member.handOver = () => {
      const carried = handOver()
      // A replica that follows by a peer's checkpoint does not know the outcomes of its requests.
      if (this.#closing === 'whole') {
        counters.add('void commands carried', carried.proposals.length)
        counters.add('reads carried', carried.reads.length)
      }
      return carried
    }
    const reconfigure = member.epochEnd.propose.bind(member.epochEnd)
    member.epochEnd.propose = (next) => {
      if (epochs.proposed(next)) this.#handlers.reached('rolls over')
      return reconfigure(next)
    }
  }

  /** Counts the events that only show in the log. */
  logged(message: string): void {
    if (message === 'replica is behind: peers are in a later membership epoch; fetching a checkpoint')
      this.#followsMs = this.#world.time.now
    const what = LOGGED.get(message)
    if (what !== undefined) this.#world.counters.add(what)
  }

  get #name(): string {
    return `replica ${this.#run.boot.id}`
  }

  count(): void {
    const { counters } = this.#world
    this.#member?.count()
    const { exceeded } = this.#run.runner.shared.maxAllowances
    for (const [what, count] of Object.entries(exceeded)) counters.add(`commands refused: ${what}`, count)
    if (this.#checkpointing) counters.add('checkpoints that a crash interrupts')
    const { isReleased, hasFailed } = this.#run.releases
    if (isReleased && !hasFailed) counters.add('loads that a crash interrupts')
    if (this.#closing === 'begun') counters.add('closing checkpoints that a crash interrupts')
    if (this.#closing === 'whole') counters.add('crashes between closing and the next epoch')
    if (this.#run.runner.members === null && this.#run.runner.notReady?.kind === 'joining') {
      counters.add('learners that crash while they fetch')
    }
    for (const [level, count] of Object.entries(this.#run.space?.transitions ?? {}))
      counters.add(`disks: ${level}`, count)
  }

  checkpoints(store: CheckpointStore): WatchedCheckpoints {
    const { directory, id } = this.#run.boot
    const { counters, options } = this.#world
    return new WatchedCheckpoints(store, {
      begun: (header) => {
        this.#checkpointing = true
        if (header.epoch === this.#member?.members.epoch) {
          if (!this.#run.overtaken) this.#member.captures(header)
        } else if (this.#closes(header)) {
          this.#closing = 'begun'
          this.#handlers.reached('closes')
        }
      },
      finished: (header) => {
        counters.add('checkpoints taken')
        this.#checkpointing = false
        this.#world.happened('takes a checkpoint', id, header.journal)
        // Reads the journal before it is trimmed.
        directory.refresh()
        if (header.epoch > directory.durableEpoch) this.#hasEpoch(header, store)
      },
      abandoned: () => {
        counters.add('checkpoints abandoned')
        if (this.#closing === 'begun') counters.add('closing checkpoints that a full disk refuses')
        this.#checkpointing = false
        this.#closing = 'no'
      },
      corrupted: () => counters.add('checkpoints found corrupt'),
      read: ({ journal }) => {
        counters.add('checkpoints read')
        this.#world.happened('restores a checkpoint', id, journal)
      },
      receives: () => this.#handlers.reached('fetches'),
      reads: () => this.#run.process.works(options.changes?.readMs ?? 0),
      installs: (header) => {
        this.#installing = header
      },
      unsettled: () => this.#run.unsettle(),
      settled: () => this.#run.settle(),
    })
  }

  /** Whether this is the closing checkpoint of the member's epoch, in which nothing has executed. */
  #closes({ epoch, journal, executed }: CheckpointHeader): boolean {
    return (
      this.#run.epoch >= 0 && epoch === this.#run.epoch + 1 && journal === 0 && executed.every((slot) => slot === 0)
    )
  }

  /** Called when the first checkpoint of a later epoch is complete at this replica. */
  #hasEpoch(header: CheckpointHeader, store: CheckpointStore): void {
    const { counters, epochs } = this.#world
    const isOwn = this.#closes(header)
    const members = this.#run.boot.directory.enter(store)
    if (members !== null) epochs.members(this.#name, members)
    if (isOwn) {
      this.#closing = 'whole'
      counters.add('epochs closed by the own checkpoint')
      const { machine, runner } = this.#run
      const scripts = machine instanceof KeyValueMachine ? machine.texts.hash : undefined
      epochs.closed(this.#name, header.epoch - 1, wholeStateHash(machine, runner.member.executor), scripts)
      this.#handlers.reached('has closed')
    } else if (this.#run.epoch >= 0) {
      counters.add("epochs entered by a peer's checkpoint")
      if (members !== null && rowOf(members, this.#run.runner.id) < 0)
        counters.add('removed replicas that learn it late')
    }
  }

  transport(inner: Transport): WatchedTransport {
    const { counters, epochs, options } = this.#world
    const { id } = this.#run.boot
    return new WatchedTransport({
      inner,
      process: this.#run.process,
      membersOf: (epoch) => this.#world.membersOf(epoch),
      split: options.network.split,
      watch: {
        isMuted: () => this.#run.muted,
        sent: (to, messages, bytes, taken) => {
          const epoch = epochOf(bytes) as number
          // The records that end an epoch are written even on a full disk: space is reserved for them. So the replica
          // has one more turn, also if it follows others into a later epoch.
          const isOver = this.#member?.executor?.closed === true || this.#followsMs === this.#world.time.now
          if (epoch !== GUEST_EPOCH && this.#run.space?.reportsFull && !isOver) {
            throw new Violation('Space', `${id} takes part although its disk is full`)
          }
          if (taken && epoch !== GUEST_EPOCH) this.#mayBeHeard(to)
          for (const message of messages) {
            counters.add(`message ${MESSAGE_NAMES.get(message.type)}`)
            if (epoch === this.#member?.members.epoch) this.#member.sends(to, message)
          }
          if (this.#run.boot.kind === 'own')
            epochs.sent(this.#name, this.#run.boot.directory, this.#run.runner.id, epoch, messages)
          this.#world.trace.bytes(bytes)
        },
        buffered: (bytes) => {
          if (bytes > options.network.congestedBytes) counters.add('links behind')
        },
        overflowed: () => counters.add('links closed by their backlog'),
        expanded: () => counters.add('frames as differences'),
        received: (from, messages, bytes) => {
          if (epochOf(bytes) !== this.#member?.members.epoch) return
          for (const message of messages) this.#member.received(from, message)
        },
        claims: (standing) => this.#world.judge(() => this.#claims(standing)),
        admits: (peer, claim) => this.#world.judge(() => this.#admits(peer, claim)),
        refused: (reason) => {
          const { kind } = this.#run.boot
          if (kind === 'foreign' && reason === 'foreign') counters.add('foreign replicas refused')
          counters.add(`refused as ${reason}`)
          if (reason === 'copy') counters.add('copies refused')
          if (reason === 'amnesiac' && !this.#world.operator.isBootstrapped)
            counters.add('amnesiacs before the bootstrap')
        },
        unsettled: () => this.#run.unsettle(),
        settled: () => this.#run.settle(),
      },
    })
  }

  #claims({ start }: HandshakeState): void {
    const { directory, id, kind } = this.#run.boot
    if (kind !== 'own') this.#world.epochs.foreignReplica(start.nonce)
    // A replica that tries to bootstrap although a cluster exists takes no part in anything.
    if (!this.#isMember || directory.durableEpoch < 0 || directory.refresh().starts === start.number) return
    throw new Violation('Start', `${id} is linked before its start is durable`)
  }

  #admits(peer: number, claim: Claim): void {
    const { directory, id, kind } = this.#run.boot
    // A learner knows no peers yet: the checkpoint that it fetches must name it.
    if (!this.#isMember || directory.durableEpoch < 0) return
    // The name includes the incarnation, because a replica that has lost its disk has met no peer.
    const who = `${this.#name} (${Buffer.from(directory.incarnation).toString('hex', 0, 4)})`
    if (kind === 'own') this.#world.epochs.admits(who, this.#run.epoch, claim)
    // Only peers of the same epoch count.
    const isPeer =
      claim.epoch === this.#run.epoch && claim.replicas > 0 && rowOf(this.#run.runner.members as Membership, peer) >= 0
    if (!isPeer) return
    const known = directory.refresh().peers.get(peer)
    if (isSame(known?.incarnation, claim.incarnation) && isSame(known?.start.nonce, claim.start.nonce)) return
    throw new Violation('Peers', `${id} admits ${peer} before it has recorded its identity`)
  }

  #mayBeHeard(by: number): void {
    const { id, kind, directory, number } = this.#run.boot
    if (kind !== 'own' || this.#run.overtaken)
      throw new Violation('Copies', `${by} listens to ${id}, a copy or a foreign replica`)
    this.#world.operator.accepts(by, id, directory, number)
  }
}

const LOGGED = new Map([
  ['process pause detected', 'pauses below the outage threshold'],
  ['process was paused or busy; disconnecting clients and peers', 'outages after a pause'],
  ['joining: checkpoint loaded; replicating later writes', 'learners that replicate the state'],
  ['joined the cluster; state is up to date', 'learners that join with the replicated state'],
  ['replayed the journal up to the last membership change', 'restarts that execute the epoch before once more'],
])

const MESSAGE_NAMES = new Map<number, string>(Object.entries(MessageType).map(([name, type]) => [type, name]))

const NO_INCARNATION = new Uint8Array(0)
