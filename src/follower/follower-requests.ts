import type { Clock } from '../consensus/base/clock.ts'
import { decodeToken } from '../consensus/codec/token.ts'
import type { Budget } from '../consensus/execution/batch-execution.ts'
import { GroupReader } from '../consensus/execution/group-reader.ts'
import { GROUP_COUNT_AT } from '../consensus/execution/groups.ts'
import type { NotReady } from '../consensus/node/base/not-ready.ts'
import {
  ANY_REQUESTER,
  awaitsWrites,
  notReadyRefusal,
  type ReadMode,
  type Requester,
  type Respond,
  refusalBy,
} from '../consensus/node/base/requests.ts'
import type { PartOptions } from '../consensus/node/base/turn-part.ts'
import { turnBudget } from '../consensus/node/checkpoints/slices.ts'
import type { ReadRoutesParts } from '../consensus/node/clients/read-routes.ts'
import { ReadRoutes, startsWithQuery } from '../consensus/node/clients/read-routes.ts'
import type { OwnedRead } from '../consensus/node/clients/reads/read-groups.ts'
import { RequestEntry } from '../consensus/node/clients/request-entry.ts'
import { Expiries } from '../consensus/node/clients/time/expiries.ts'
import { ListingExpiries } from '../consensus/node/clients/time/listing-expiries.ts'
import { readU32 } from '../core/base/bytes.ts'
import { CommandError, type EpaxosError, ErrorCode } from '../core/base/errors.ts'
import type { Vector } from '../core/engine/engine.ts'
import type { Relay } from './relay.ts'
import type { Replicator } from './replicator.ts'
import type { FollowerState } from './state.ts'

type Shared = 'machine' | 'maxAllowances' | 'memoryBudget' | 'requestTimeoutMs'

export interface FollowerRequestsOptions extends Pick<PartOptions, Shared> {
  readonly clock: Clock
  readonly replicator: Pick<Replicator, 'state' | 'timeMs' | 'latestMs'>
  readonly relay: Relay
  readonly clusterId: () => string
  /** Schedules a turn. */
  readonly arm: () => void
  /** Returns null if the follower is ready to serve clients; otherwise the reason. */
  readonly notReady: () => NotReady | null
  /** Like `notReady`, for `stale` and `min` reads. */
  readonly notReadable: () => NotReady | null
  /** See `FollowerPort.refusal`. */
  readonly refusal: (what: string) => EpaxosError
}

/** With this reason, no expiry is proposed. */
const NO_VOTE: NotReady = { kind: 'waiting', text: 'a follower proposes nothing' }

/** Routes the requests of a follower's clients: to the parts that serve local reads on a member, or to the relay. */
export class FollowerRequests extends RequestEntry {
  /** When a client last watched, in ms. */
  watchedMs = Number.NEGATIVE_INFINITY
  readonly #options: FollowerRequestsOptions
  readonly #expiries: Expiries
  readonly #routes: ReadRoutes
  readonly #group = new GroupReader()
  readonly #budget: Budget
  /** The `min` reads that wait for the state. */
  #waiting: { readonly read: OwnedRead; readonly epoch: number; readonly slots: Vector }[] = []

  constructor(options: FollowerRequestsOptions) {
    super()
    const { replicator, machine, arm } = options
    this.#options = options
    this.repeatsReads = machine.keyspace?.repeatsReads === true
    this.#budget = turnBudget(options)
    const proposals = {
      submit: (group: Uint8Array, _: number, respond: Respond, requester = ANY_REQUESTER) =>
        this.#forward(group, 'log', respond, requester),
    }
    const voteless = { options, proposals, notReady: NO_VOTE, arm }
    const expiries = new Expiries({
      ...voteless,
      time: {
        now: () => replicator.timeMs,
        passed: () => replicator.timeMs ?? Number.NEGATIVE_INFINITY,
        latest: () => replicator.latestMs,
      },
      core: { id: 0, quorums: { replicas: 0 }, peers: { alive: () => false, farthestMs: 0 } },
    })
    this.#expiries = expiries
    const freshness = {
      get ageMs() {
        return replicator.state?.ageMs ?? null
      },
      // The source checks often as long as it has a follower.
      ask() {},
      want: (maxAgeMs: number) => this.#state.want(maxAgeMs),
    }
    const parts: ReadRoutesParts = {
      options,
      proposals,
      expiries,
      listings: new ListingExpiries({ ...voteless, expiries }),
      freshness,
      get notReady() {
        return options.notReady()
      },
      arm,
      slotsOf: (token) =>
        decodeToken(token, { ...this.#state.info, clusterId: options.clusterId() }, this.#state.info.rows),
      readUpTo: (read, slots) => this.#waiting.push({ read, epoch: this.#state.info.epoch, slots }),
      forward: this.#forward.bind(this),
    }
    this.#routes = new ReadRoutes(parts, turnBudget(options))
  }

  get #state(): FollowerState {
    return this.#options.replicator.state as FollowerState
  }

  protected submitWithin(group: Uint8Array, maxAgeMs: number, respond: Respond, requester: Requester): boolean {
    this.#options.arm()
    return this.#options.notReadable() === null && this.#routes.submitWithin(group, maxAgeMs, respond, requester)
  }

  protected admit(
    group: Uint8Array,
    mode: ReadMode,
    counted: Respond,
    min: string,
    requester: Requester,
    isWatching: boolean,
  ): void {
    const { notReady, notReadable, machine, clock } = this.#options
    const reason = !isWatching && (mode === 'stale' || mode === 'min') ? notReadable() : notReady()
    if (reason !== null) return counted(notReadyRefusal(reason))
    try {
      if (isWatching || typeof mode === 'number') {
        this.#state.watches.submit(group, counted, typeof mode === 'number' ? mode : undefined)
        this.watchedMs = clock.now()
      } else if (startsWithQuery(group, machine)) this.#routes.query(group, mode, counted, min, requester)
      else this.#routes.submit(group, mode, counted, min, clock.now(), requester)
    } catch (error) {
      return counted(refusalBy(error))
    }
    // The slots of a token are those of this epoch, which may have ended by the next turn.
    if (mode === 'min') this.#routes.reads.turn()
    this.#options.arm()
  }

  #forward(group: Uint8Array, mode: ReadMode, respond: Respond, requester: Requester): void {
    const { relay, refusal } = this.#options
    const { login, stream } = requester
    if (login === undefined) throw refusal('this request')
    // Only the log keeps the order of several reads for a remote client.
    const isQuorumRead = mode === 'linearizable' || (mode !== 'log' && readU32(group, GROUP_COUNT_AT) === 1)
    const consistency = isQuorumRead ? 'linearizable' : 'log'
    this.#group.reopen(group, 0)
    const needsResults = mode === 'log' && awaitsWrites(requester) && !this.#group.hasSession
    relay.forward(group, { consistency, ordered: stream === 'session' }, login, respond, needsResults)
  }

  /** See `Replica.readStale`. */
  readStale(command: Uint8Array): Uint8Array {
    const reason = this.#options.notReadable()
    if (reason !== null) throw new CommandError(ErrorCode.notReady, 'refused', reason.text)
    return this.#routes.staleReads.read(command)
  }

  /** Serves the reads that the state now allows. */
  turn(state: FollowerState, nowMs: number): void {
    const { reads, staleReads } = this.#routes
    this.#expiries.turned(nowMs)
    if (reads.hasWork) {
      this.#waiting = this.#waiting.filter(({ read, epoch, slots }) => {
        if (!state.hasReached(epoch, slots)) return read.wanted
        read.finished()
        return false
      })
      this.#budget.renew()
      reads.run(this.#budget)
      reads.poll(nowMs)
      if (reads.pending) this.#options.arm()
    }
    if (staleReads.hasWork) staleReads.run()
    state.watches.turned(nowMs)
  }

  /** Ends all requests, because the state is given up. */
  abandon(message: string): void {
    const { relay, replicator } = this.#options
    this.#waiting = []
    for (const part of [relay, this.#routes.reads, this.#routes.staleReads, replicator.state?.watches])
      part?.abandon(ErrorCode.closed, message)
  }
}
