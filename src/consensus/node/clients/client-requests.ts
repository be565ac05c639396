import { CommandError, EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { CoreStatus } from '../../../core/protocol/handle.ts'
import type { Clock } from '../../base/clock.ts'
import { encodeToken, readToken } from '../../codec/token.ts'
import type { Executor } from '../../execution/executor.ts'
import { encodeGroup } from '../../execution/groups.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { limitsWithin, SESSION_LIMITS } from '../../execution/sweep.ts'
import { isWatch } from '../../execution/watch.ts'
import { canPropose, DISK_FULL, type NotReady } from '../base/not-ready.ts'
import {
  type Consistency,
  type EpochInstance,
  type GroupResponse,
  type NamedMode,
  notReadyRefusal,
  type ReadMode,
  type Requester,
  type Respond,
  refusalBy,
  type Stream,
} from '../base/requests.ts'
import type { ChangeWait } from './change-wait.ts'
import { type ReadRoutes, startsWithQuery } from './read-routes.ts'
import type { Freshness } from './reads/freshness.ts'
import { probedLate } from './reads/read-groups.ts'
import type { Reads } from './reads/reads.ts'
import type { StaleReads } from './reads/stale-reads.ts'
import { RequestEntry } from './request-entry.ts'
import type { AgreedTime } from './time/agreed-time.ts'
import type { Expiries } from './time/expiries.ts'
import type { TimeHold } from './time/time-hold.ts'
import type { Watches } from './watches/watches.ts'
import { StreamPool } from './writes/groups/stream-pool.ts'
import type { Proposals } from './writes/proposals.ts'

const PING = encodeGroup([])
const PONG: GroupResponse = { outcome: 'done', results: new Uint8Array(0) }

/** The parts of a member that serve client requests in one epoch. */
export interface ServingParts {
  readonly options: {
    readonly machine: StateMachine
    readonly shares: { readonly sessionBytes: number }
    readonly requestTimeoutMs: number
  }
  readonly core: Pick<CoreStatus, 'executed' | 'floor' | 'quorums' | 'peers'>
  readonly executor: Pick<Executor, 'unfinished'>
  readonly expiries: Pick<Expiries, 'mayBeDue'>
  readonly proposals: Proposals
  readonly routes: ReadRoutes
  readonly reads: Reads
  readonly staleReads: StaleReads
  readonly time: Pick<AgreedTime, 'knownUntilMs'>
  readonly timeHold: TimeHold
  readonly watches: Watches
  readonly freshness: Freshness
  readonly epoch: number
  /** Null until the cluster is bootstrapped. */
  readonly clusterId: string | null
  /** While the disk is full, the member is suspended, and serves only stale reads. */
  readonly state: { readonly isSuspended: boolean }
  arm(): void
  /** Returns an id that no replica has used before, for a stream that orders the groups (requests) of one client. */
  newChain(): number
}

/** Why the replica cannot serve clients, in any epoch. Each field is null if it can. */
interface Availability {
  readonly notReady: NotReady | null
  /** Like `notReady`, for reads that need no quorum. */
  readonly notReadable: NotReady | null
}

/**
 * The single entry point of client requests into a replica, across all its epochs. A request is refused here, waits for
 * a change of epoch, or is passed to the parts of the current epoch. A response passes these stages:
 * - An instance of this replica executes, or the core reports that a read may bypass the log.
 * - A turn, one pass of the main loop, produces the response. If the epoch ends first, the next epoch takes over.
 * - The response is counted for the metrics.
 * - The port, which is the server of the client's protocol, encodes it in `respond`, and flushes after the turn.
 */
export class ClientRequests extends RequestEntry {
  readonly #replica: Availability
  readonly #clock: Clock
  readonly #change: ChangeWait
  readonly #streams = new StreamPool(
    () => (this.#serving as ServingParts).newChain(),
    () => this.#clock.now(),
    () => {
      const { options, core } = this.#serving as ServingParts
      return limitsWithin(options.shares.sessionBytes, SESSION_LIMITS).sessions / core.quorums.replicas
    },
  )
  #serving: ServingParts | null = null

  constructor(replica: Availability, clock: Clock, change: ChangeWait) {
    super()
    this.#replica = replica
    this.#clock = clock
    this.#change = change
  }

  /** Routes requests to the member of a new epoch from now on. */
  begin(serving: ServingParts): void {
    this.#serving = serving
    this.repeatsReads = serving.options.machine.keyspace?.repeatsReads === true
  }

  submit(group: Uint8Array, respond: Respond, requester?: Requester): void {
    this.route(group, 'log', respond, '', requester)
  }

  openStream(): Stream | null {
    return this.#serving === null ? null : this.#streams.open()
  }

  get isWideArea(): boolean {
    return this.#serving !== null && this.#serving.core.peers.floorMs > 0
  }

  protected submitWithin(group: Uint8Array, maxAgeMs: number, respond: Respond, requester: Requester): boolean {
    if (this.#whyNot('min') !== null) return false
    return (this.#serving as ServingParts).routes.submitWithin(group, maxAgeMs, respond, requester)
  }

  protected admit(
    group: Uint8Array,
    mode: ReadMode,
    counted: Respond,
    min: string,
    requester: Requester,
    isWatching: boolean,
  ): void {
    const consistency = mode === 'log' || mode === 'stale' || mode === 'min' ? mode : 'linearizable'
    const reason = this.#whyNot(isWatching ? 'linearizable' : consistency)
    if (this.#change.sinceMs > Number.NEGATIVE_INFINITY && this.#change.holds(requester.account)) {
      if (mayWait(mode, requester, isWatching)) return this.#hold(Uint8Array.from(group), mode, counted, min, requester)
      // The client library would fail over if its ping, an empty stale read, were refused or delayed.
      if (mode === 'stale' && Buffer.compare(group, PING) === 0) return counted(PONG)
    }
    // The replica's own writes, such as returning a popped element whose client has left, must not wait until the
    // replica is ready, which it may never be.
    if (reason !== null && !(requester.origin === 'replica' && canPropose(reason)))
      return counted(notReadyRefusal(reason))
    const serving = this.#serving as ServingParts
    const isQuery = !isWatching && startsWithQuery(group, serving.options.machine)
    // A stale read usually responds before this call returns.
    if (consistency === 'stale' && !isWatching && !isQuery) return serving.staleReads.submit(group, counted, requester)
    const nowMs = this.#clock.now()
    const isSteady = nowMs <= serving.time.knownUntilMs && nowMs <= serving.timeHold.checkedUntilMs
    if (typeof requester.stream === 'object') this.#streams.carries(requester.stream.chain, group.length)
    try {
      if (typeof mode === 'number') serving.watches.submit(group, counted, mode)
      else if (isWatching) serving.watches.submit(group, counted)
      else if (isQuery) {
        if (serving.state.isSuspended) throw new EpaxosError(ErrorCode.notReady, DISK_FULL.text)
        serving.routes.query(group, mode, this.#holdingAgain(group, mode, counted, min, requester), min, requester)
      } else if (isSteady) serving.routes.submit(group, mode, counted, min, nowMs, requester)
      else this.#dispatchOrHold(serving, group, mode, counted, min, nowMs, requester)
    } catch (error) {
      return counted(refusalBy(error))
    }
    serving.arm()
  }

  /** Admits the group again after the change of epoch. The port already counts its bytes in the memory budget. */
  #hold(copy: Uint8Array, mode: ReadMode, respond: Respond, min: string, requester: Requester): void {
    const held = { sinceMs: this.#clock.now(), ...requester }
    this.#change.wait((refusal) => {
      if (refusal !== null) respond(notReadyRefusal(refusal))
      else this.admit(copy, mode, probedLate(respond), min, held, isWatch(copy))
    }, requester.account)
  }

  /**
   * Wraps the callback of a group of queries, such as listings. An epoch that ends refuses queries instead of handing
   * them over, so they wait for the next epoch here.
   */
  #holdingAgain(group: Uint8Array, mode: ReadMode, respond: Respond, min: string, requester: Requester): Respond {
    if (!mayWait(mode, requester, false)) return respond
    const [copy, held] = [Uint8Array.from(group), { sinceMs: this.#clock.now(), ...requester }]
    return (response) => {
      const isRefused = response.outcome === 'refused' && response.code === ErrorCode.notReady
      if (isRefused && this.#change.holds(requester.account)) this.#hold(copy, mode, respond, min, held)
      else respond(response)
    }
  }

  /** Applies one read-only command to the local state at once, and returns its result. Throws a `CommandError`. */
  readStale(command: Uint8Array): Uint8Array {
    const reason = this.#whyNot('stale')
    if (reason !== null) throw new CommandError(ErrorCode.notReady, 'refused', reason.text)
    return (this.#serving as ServingParts).staleReads.read(command)
  }

  get token(): string {
    if (this.#serving === null) return ''
    const { core, executor, clusterId, epoch } = this.#serving
    if (clusterId === null) return ''
    const frontier = [...core.executed.frontier]
    // Some commands of a partly executed instance have been applied, and reads may have seen them.
    const { unfinished } = executor
    if (unfinished !== null) {
      const { row, slot } = unfinished
      frontier[row] = Math.max(frontier[row] as number, slot)
    }
    return encodeToken({ clusterId, epoch }, frontier)
  }

  get executing(): EpochInstance | null {
    const serving = this.#serving
    const instance = serving?.executor.unfinished
    return instance ? { epoch: serving.epoch, row: instance.row, slot: instance.slot } : null
  }

  hasExecuted({ epoch, row, slot }: EpochInstance): boolean {
    const serving = this.#serving
    return serving !== null && (epoch === serving.epoch ? serving.core.executed.has(row, slot) : epoch < serving.epoch)
  }

  isExecutedByAll(token: string): boolean {
    const { core, clusterId, epoch } = this.#serving as ServingParts
    const { slots, epoch: its } = readToken(token, clusterId ?? '')
    // The floor is what all members have executed in this epoch. While it is all zeros, it does not show that the
    // others have even finished the previous epoch.
    return its === epoch && core.floor.some(Boolean) && core.floor.every((slot, row) => slot >= (slots[row] as number))
  }

  get ageMs(): number | null {
    this.#serving?.freshness.ask()
    return this.#serving?.freshness.ageMs ?? null
  }

  /** Why a request with this consistency is refused now, or null. The later stages do not check this again. */
  #whyNot(consistency: Consistency): NotReady | null {
    if (consistency === 'log' || consistency === 'linearizable') return this.#replica.notReady
    const reason = this.#replica.notReadable
    return reason === null && consistency === 'min' && this.#serving?.state.isSuspended === true ? DISK_FULL : reason
  }

  /** Throws an `EpaxosError` if the request is refused immediately; otherwise `respond` is called once. */
  #dispatchOrHold(
    to: ServingParts,
    group: Uint8Array,
    mode: NamedMode,
    respond: Respond,
    min: string,
    nowMs: number,
    requester: Requester,
  ): void {
    // A `min` read needs no quorum. A replica without a quorum would wait in vain for the members to agree on the time.
    const mayHold = mode !== 'min' || this.#replica.notReady === null
    const seemsExpired = () => mode !== 'min' && to.expiries.mayBeDue(group, Math.floor(this.#clock.wall()))
    if (!mayHold || !to.timeHold.mustHold(group, seemsExpired))
      return to.routes.submit(group, mode, respond, min, nowMs, requester)
    to.timeHold.hold(group, respond, (copy, sinceMs) =>
      to.routes.submit(copy, mode, probedLate(respond), min, sinceMs, requester),
    )
  }
}

/**
 * Whether a request may wait for a change of epoch. The replica's own writes, and `stale` and `min` reads, never do.
 * The calls of an embedding application wait before they get here, where they can still be aborted.
 */
function mayWait(mode: ReadMode, { origin }: Requester, isWatching: boolean): boolean {
  return origin === undefined && (isWatching || (mode !== 'stale' && mode !== 'min'))
}
