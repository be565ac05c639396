import type { ChangeRequest } from '../../src/consensus/node/requests.ts'
import type { Fault } from './fault-plan.ts'
import type { SimulatedReplica } from './simulated-replica.ts'
import type { World } from './world.ts'

/** Where the members change: see `Changes` and `Aftermath`. */
export interface ChangeOptions {
  /** What may be kept for members that stay away, in bytes; 0 for no limit. */
  readonly backlogLimitBytes: number
  /** Changes with everything else at rest. */
  readonly rounds: number
  /** How long a replica reads a chunk of a checkpoint that it has fetched. */
  readonly readMs: number
  /** See `ProcessOptions`. */
  readonly readingMs: number
}

/** Most members at a time. */
const MAX_MEMBERS = 7

/** A joiner has to start before anybody is asked to take it in. */
const START_MS = 5

/** Whoever is asked may end, and then never answers. */
const RESPONSE_MS = 8000
const LATE = 'late'
const RETRY_MS = 300

/** Changes the members while everything else goes on (protocol.md §11), as operators do. */
export class Changes {
  readonly #world: World
  /** Changes that may still be made: all whose answer did not come. */
  #open = 0
  /** A member has lost its disk, and is not replaced yet. */
  #isLost = false

  constructor(world: World) {
    this.#world = world
  }

  /** Asks a replica; returns whether it could be asked. */
  change(asked: SimulatedReplica, fault: Fault & { readonly kind: 'change' }): boolean {
    const { members } = asked.run?.runner.members ?? { members: [] }
    // Whoever removes a member while another one has lost its disk may leave too few.
    if (!asked.ready || members.length === 0 || this.#isLost) return false
    const { id } = members[fault.member % members.length] as { readonly id: number }
    const request = this.#request(fault.what, id, members.length)
    if (request.kind === 'remove' && this.#mayLeaveWrongClockAlone) return false
    this.#open++
    void this.#ask(asked, request, fault.force).then((code) => {
      if (code !== 'timeout' && code !== LATE) this.#open--
    })
    return true
  }

  /** A cluster of one replica has only its own clock, and slewed clocks must stay a minority. */
  get #mayLeaveWrongClockAlone(): boolean {
    const { members, options } = this.#world
    const left = members.length - this.#open - 1
    const slewed = options.faults.filter(({ kind }) => kind === 'slew').length
    if (slewed > 0) return left <= 2 * slewed
    return left <= 1 && options.faults.some(({ kind }) => kind === 'wrongClock')
  }

  #request(what: 'add' | 'remove' | 'replace', id: number, members: number): ChangeRequest {
    // Who never met a member cannot know that its copy is one.
    const mayJoin = !this.#world.replicas.some(({ runsCopy }) => runsCopy)
    if (what === 'replace' && mayJoin) return { kind: 'replace', id, address: this.#world.join().address }
    if ((members > 1 && what === 'remove') || members >= MAX_MEMBERS || !mayJoin) return { kind: 'remove', id }
    return { kind: 'add', address: this.#world.join().address }
  }

  async #ask(asked: SimulatedReplica, request: ChangeRequest, force = false): Promise<string | null> {
    await this.#pause(START_MS)
    // The process may end before it answers.
    const late = this.#pause(RESPONSE_MS).then(() => LATE)
    const code = await Promise.race([asked.change(request, force), late])
    this.#world.counters.add(`${request.kind}: ${code ?? 'done'}`)
    if (code === 'busy') this.#world.counters.add('one of two changes at a time is refused')
    return code
  }

  /** No client changes anything for so long; then writes are resumed, whatever happens meanwhile. */
  async endWrites(forMs: number): Promise<void> {
    await this.#retryUntilDone(() => ({ kind: 'writes', isReadOnly: true }))
    await this.#pause(forMs)
    await this.#retryUntilDone(() => ({ kind: 'writes', isReadOnly: false }))
    this.#world.counters.add('read-only epochs')
  }

  /**
   * A member loses its disk, and is started again by its command line; an operator has it taken in. A second disk of
   * one epoch would be more than three members survive.
   */
  loseDisk(replica: SimulatedReplica): boolean {
    const { epochs, members, replicas } = this.#world
    const isWhole = ({ away, directory, mayComeBack }: SimulatedReplica) =>
      directory.refresh().isBootstrapped && directory.durableEpoch === epochs.latest && mayComeBack && !away
    const isOne = members.includes(replica) && members.length > 2 && members.every(isWhole)
    if (!isOne || this.#isLost || this.#open > 0 || replicas.some(({ runsCopy }) => runsCopy)) return false
    const id = replica.memberId
    this.#isLost = true
    replica.loseDisk()
    const isMember = () => epochs.membersOf(epochs.latest)?.members.some((member) => member.id === id)
    void this.#retryUntilDone(() => (isMember() ? { kind: 'replace', id } : null)).then(() => {
      this.#world.counters.add('members with lost disks that were replaced')
      this.#isLost = false
    })
    return true
  }

  /** Asks one after the other, until one has done it, or nothing is left to do. */
  async #retryUntilDone(requestOf: () => ChangeRequest | null): Promise<void> {
    const { replicas } = this.#world
    for (let at = 0; this.#world.failure === null; at++) {
      const request = requestOf()
      const ready = replicas.filter((replica) => replica.ready)
      const asked = ready[at % Math.max(1, ready.length)]
      if (request === null) return
      if (asked !== undefined && (await this.#ask(asked, request)) === null) return
      await this.#pause(RETRY_MS)
    }
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#world.time.after(ms, resolve))
  }
}
