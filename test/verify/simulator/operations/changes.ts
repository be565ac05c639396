import type { ChangeRequest } from '../../../../src/consensus/node/base/requests.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import type { Fault } from '../faults/fault-plan.ts'

/** The options of simulations with membership changes: see `Changes` and `Aftermath`. */
export interface ChangeOptions {
  /** The limit of the backlog for members that are down, in bytes; 0 for no limit. */
  readonly backlogLimitBytes: number
  /** The number of changes in an otherwise idle cluster. */
  readonly rounds: number
  /** How long a replica takes to read a chunk of a checkpoint that it has fetched. */
  readonly readMs: number
  /** See `ProcessOptions`. */
  readonly readingMs: number
  /** The probability that a write of the cluster version is slow; 0 if absent. */
  readonly slowVersions?: number
}

/** The maximum number of members. */
const MAX_MEMBERS = 7

/** The time that a learner gets to start before a member is asked to add it. */
const START_MS = 5

/** The timeout of a change request: the replica may crash, and then never responds. */
const RESPONSE_MS = 8000
const LATE = 'late'
const RETRY_MS = 300

/** Changes the membership under load and faults (protocol.md §11), as operators do. */
export class Changes {
  readonly #world: World
  /** The number of changes without a response, which may still take effect. */
  #open = 0
  /** A member has lost its disk, and is not replaced yet. */
  #isLost = false

  constructor(world: World) {
    this.#world = world
  }

  /** Sends a change request to a replica; returns whether that was possible. */
  change(asked: SimulatedReplica, fault: Fault & { readonly kind: 'change' }): boolean {
    const { members } = asked.run?.runner.members ?? { members: [] }
    // Removing a member while another one has lost its disk may leave too few members.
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
    // A new replica has never met a member, so it cannot detect a copy of that member's directory.
    const mayJoin = !this.#world.replicas.some(({ runsCopy }) => runsCopy)
    if (what === 'replace' && mayJoin) return { kind: 'replace', id, address: this.#world.join().address }
    if ((members > 1 && what === 'remove') || members >= MAX_MEMBERS || !mayJoin) return { kind: 'remove', id }
    return { kind: 'add', address: this.#world.join().address }
  }

  async #ask(asked: SimulatedReplica, request: ChangeRequest, force = false): Promise<string | null> {
    await this.#pause(START_MS)
    // The process may crash before it responds.
    const late = this.#pause(RESPONSE_MS).then(() => LATE)
    const code = await Promise.race([asked.change(request, force), late])
    this.#world.counters.add(`${request.kind}: ${code ?? 'done'}`)
    if (code === 'busy') this.#world.counters.add('one of two changes at a time is refused')
    return code
  }

  /** Makes the cluster read-only for `forMs`, and then resumes writes, whatever happens meanwhile. */
  async endWrites(forMs: number): Promise<void> {
    await this.#retryUntilDone(() => ({ kind: 'writes', isReadOnly: true }))
    await this.#pause(forMs)
    await this.#retryUntilDone(() => ({ kind: 'writes', isReadOnly: false }))
    this.#world.counters.add('read-only epochs')
  }

  /**
   * A member loses its disk and is restarted with the same command line; the operator then replaces it. A second lost
   * disk in one epoch would be more than three members survive.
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

  /** Sends the request to one replica after the other, until one applies it or nothing is left to do. */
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
