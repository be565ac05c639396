import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type Abortable, type Signals, takeSignal } from '../base/abort.ts'
import { type Clock, pause } from '../base/clock.ts'
import { assertMaxAge } from '../base/staleness.ts'
import { CONSISTENCIES } from '../codec/client-messages.ts'
import { assertBytes, assertNames, built } from '../execution/arguments.ts'
import { encodeGroup, type GroupOptions } from '../execution/groups.ts'
import type { RequestCheck, StateMachine } from '../execution/machine.ts'
import { ReadOrder } from '../execution/read-order.ts'
import { onlyResult } from '../execution/results.ts'
import { isInMachine } from '../execution/user-code.ts'
import type { WatchPoll } from '../execution/watch.ts'
import { realClock } from './base/clock.ts'
import { SILENT, warn } from './base/logger.ts'
import {
  ANY_REQUESTER,
  type Consistency,
  type GroupResponse,
  notReadyRefusal,
  type Requests,
  refusalBy,
} from './base/requests.ts'
import { CallQueue, type CallQueueOptions } from './call-queue.ts'

export interface QueryOptions extends Abortable {
  /**
   * - `linearizable` (default): sees every write that any replica acknowledged before. It asks a quorum and bypasses
   *   the log. A read of several keys goes through the log across regions, or if one of them is being written.
   * - `log`: the same guarantee, always through the log.
   * - `stale`: reads the local state, which may lack acknowledged writes.
   * - `min`: reads the local state, once its keys have caught up with `token`. Contacts no other replica.
   */
  readonly consistency?: Consistency | undefined
  /** For a `min` read: the `token` of any replica or client. Defaults to this replica's. */
  readonly token?: string | undefined
  /**
   * Instead of `consistency`: the read sees every write that was acknowledged this many ms before it began. It is local
   * if this replica is that current, even without a quorum, and otherwise linearizable. An integer up to 86,400,000.
   */
  readonly maxAgeMs?: number | undefined
}

/** `session`, `first` and `acknowledged` are given together or not at all. */
export type ProposeOptions = Abortable & (GroupOptions | { readonly [Name in keyof GroupOptions]?: undefined })

/** The methods that `withSignal` keeps. */
export type Calls<Of> = Pick<Of, Extract<keyof Of, CallName>>

type CallName = 'propose' | 'query' | 'settle' | 'withSignal' | StoreCallName
type StoreCallName = 'call' | 'callLocal' | 'put' | 'get' | 'delete' | 'increment' | 'transaction'

const LINEARIZABLE = { mode: 'linearizable', token: '' } as const

type LocalCallsOptions = CallQueueOptions & { readonly replica: Requests }

/** The promise API for an application that embeds a replica: each call submits one command and returns its result. */
export class LocalCalls {
  readonly #options: LocalCallsOptions
  /** Created by the first call, because each queue opens an account in the replica's memory budget. */
  #queues: Readonly<Record<'writes' | 'reads', CallQueue>> | null = null
  readonly #order = new ReadOrder()

  constructor(options: LocalCallsOptions) {
    this.#options = options
  }

  get machine(): StateMachine {
    return this.#options.replica.machine
  }

  #queue(name: 'writes' | 'reads'): CallQueue {
    const options = this.#options
    this.#queues ??= { writes: new CallQueue(options), reads: new CallQueue({ ...options, isOrdered: false }) }
    return this.#queues[name]
  }

  /**
   * Makes later writes wait, for a limited time, while a watch starts. The returned function ends the wait, and returns
   * whether all of them have waited until then.
   */
  holdWrites(): () => boolean {
    return this.#queue('writes').hold()
  }

  /** Proposes a command, and resolves with its result. `bound` are abort signals in addition to that of the options. */
  propose(command: Uint8Array, options: ProposeOptions, bound: Signals): Promise<Uint8Array> {
    return unlessInMachine(async () => {
      const [session, signals] = takeSignal(options, bound)
      const group = built(() => {
        assertBytes(command)
        assertNames('propose', session, ['session', 'first', 'acknowledged', 'signal'])
        const hasSession = Object.values(session).some((value) => value !== undefined)
        // Encoding copies the command, so the caller may reuse its buffer.
        return encodeGroup([command], hasSession ? (session as GroupOptions) : undefined)
      })
      const send = () => this.#queue('writes').call(group, { signals })
      // `#order.write` first resubmits the pending reads through the log, so that the write cannot overtake them. That
      // is skipped once the replica is closed or removed: it refuses the write anyway, and would refuse the reads too.
      const { hasEnded, replica } = this.#options
      return await (hasEnded() && replica.notReady !== null ? send() : this.#order.write(send))
    })
  }

  /** Runs a linearizable read, in the same order relative to this object's writes as if it were proposed. */
  queryInOrder(command: Uint8Array, signals: Signals): Promise<Uint8Array> {
    const group = built(() => encodeGroup([command]))
    return this.#order.read((isLogged) =>
      this.#queue(isLogged ? 'writes' : 'reads').call(group, { signals, read: isLogged ? undefined : LINEARIZABLE }),
    )
  }

  /** Runs a read-only command, and resolves with its result. `bound` are abort signals, as for {@link propose}. */
  query(command: Uint8Array, options: QueryOptions, bound: Signals): Promise<Uint8Array> {
    return unlessInMachine(async () => {
      const [rest, signals] = takeSignal(options, bound)
      const group = built(() => {
        assertBytes(command)
        assertQuery(rest)
        return encodeGroup([command])
      })
      const { replica } = this.#options
      const { consistency = 'linearizable', token = consistency === 'min' ? replica.progress.token : '' } = rest
      return await this.#queue('reads').call(group, { signals, read: { mode: rest.maxAgeMs || consistency, token } })
    })
  }
}

/** The entry for requests from this process: the replica, behind the state machine's `check`, if it has one. */
export function localEntry(replica: Requests, check: RequestCheck | null): Pick<Requests, 'submit' | 'read'> {
  const { follower } = replica
  if (check === null && follower === undefined) return replica
  const read: Requests['read'] = (group, mode, respond, min, requester = ANY_REQUESTER) => {
    try {
      check?.(group)
    } catch (error) {
      const [refusal, { notReady }] = [refusalBy(error), replica]
      // The cluster version decides which commands are valid, and a replica that is not ready may not know it yet.
      return respond(notReady !== null && refusal.code === ErrorCode.badCommand ? notReadyRefusal(notReady) : refusal)
    }
    replica.read(group, mode, respond, min, follower ? { ...requester, login: follower.ownLogin } : requester)
  }
  return { read, submit: (group, respond, requester) => read(group, 'log', respond, '', requester) }
}

const NESTED =
  'invalid call: a command or a state machine must not call a replica, because it runs on every replica and again ' +
  'after a restart'

let hasWarned = false

/**
 * Runs `call`, a request to a replica, or refuses it if a state machine has made it. A machine cannot await the
 * refusal, and an unhandled rejection would end the process of every replica. So the rejection is marked as handled,
 * and the first refusal emits a process warning.
 */
export function unlessInMachine<Result>(call: () => Promise<Result>): Promise<Result> {
  if (!isInMachine()) return call()
  if (!hasWarned) warn(SILENT, NESTED)
  hasWarned = true
  const refusal = Promise.reject(new CommandError(ErrorCode.badCommand, 'refused', NESTED))
  refusal.catch(() => {})
  return refusal
}

function assertQuery(options: QueryOptions): void {
  assertNames('a query', options, ['consistency', 'token', 'maxAgeMs', 'signal'])
  if (options.maxAgeMs !== undefined) assertMaxAge(options.maxAgeMs, options)
  const { consistency = 'linearizable', token } = options
  const invalid = (why: string) => new EpaxosError(ErrorCode.badCommand, `invalid ${why}`)
  if (!CONSISTENCIES.includes(consistency))
    throw invalid(`consistency: must be one of ${CONSISTENCIES.join(', ')}, got ${consistency}`)
  if (token !== undefined && (typeof token !== 'string' || consistency !== 'min'))
    throw invalid(`token: must be a string, with consistency min; got a ${typeof token}, with ${consistency}`)
}

/** The retry interval of a watch while the replica is not ready. */
const RETRY_MS = 100

/** Returns the function with which a watch polls one replica. The watch waits while the replica is not ready. */
export function askReplica(replica: Pick<Requests, 'read'>, clock: Pick<Clock, 'after'> = realClock): WatchPoll {
  return async (group, isOpen, _, age) => {
    while (isOpen()) {
      const response = await new Promise<Uint8Array | Exclude<GroupResponse, { outcome: 'done' }>>((resolve) => {
        // The results are only valid until this callback returns.
        replica.read(group, age?.maxAgeMs || 'stale', (given) => {
          if (given.outcome === 'done' && age !== undefined) age.replicaMs = given.ageMs ?? null
          resolve(given.outcome === 'done' ? onlyResult(given.results).slice() : given)
        })
      })
      if (response instanceof Uint8Array) return response
      if (response.code !== ErrorCode.notReady)
        throw new CommandError(response.code, response.outcome, response.message)
      await pause(clock, RETRY_MS)
    }
    return null
  }
}
