import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type Abortable, including, NO_SIGNALS, type Signals, takeSignal } from '../base/abort.ts'
import { CONSISTENCIES } from '../codec/client-messages.ts'
import { assertBytes, assertNames, built } from '../execution/arguments.ts'
import { encodeGroup, type GroupOptions } from '../execution/groups.ts'
import type { StateMachine } from '../execution/machine.ts'
import { onlyResult } from '../execution/results.ts'
import { isInMachine } from '../execution/user-code.ts'
import type { WatchPoll } from '../execution/watch.ts'
import { type Clock, pause, realClock } from './base/clock.ts'
import { SILENT, warn } from './base/logger.ts'
import type { Consistency, GroupResponse, Requests } from './base/requests.ts'
import { CallQueue } from './call-queue.ts'
import { type ReplicaRequests, requestsOf } from './replica-requests.ts'

const QUEUES = Symbol('queues')
const SIGNALS = Symbol('signals')

const NO_OPTIONS = {}

interface Queues {
  readonly replica: ReplicaRequests
  readonly writes: CallQueue
  readonly reads: CallQueue
}

export interface QueryOptions extends Abortable {
  /**
   * - `linearizable` (default): sees every write that any replica acknowledged before. A command that reads one key
   *   asks a quorum and bypasses the log; any other goes through the log.
   * - `log`: the same guarantee, always through the log.
   * - `stale`: reads the local state, which may lack acknowledged writes.
   * - `min`: reads one key of the local state, once that has caught up with `token`. Contacts no other replica.
   */
  readonly consistency?: Consistency | undefined
  /** For a `min` read: the `token` of any replica or client. Defaults to this replica's. */
  readonly token?: string | undefined
}

/** `session`, `first` and `acknowledged` are given together or not at all. */
export type ProposeOptions = Abortable & (GroupOptions | { readonly [Name in keyof GroupOptions]?: undefined })

/** The methods that `withSignal` keeps. */
export type Calls<Of> = Pick<Of, Extract<keyof Of, CallName>>

type CallName = 'propose' | 'query' | 'withSignal' | 'call' | 'put' | 'get' | 'delete' | 'increment' | 'transaction'

/** The promise API for an application that embeds a replica: each call submits one command and returns its result. */
export abstract class LocalCalls {
  // A view from `withSignal` inherits from its replica, so calls must not use private fields.
  /** @internal */
  private readonly [QUEUES]: () => Queues
  /** @internal */
  private readonly [SIGNALS]: Signals = NO_SIGNALS

  protected constructor(options: { readonly requestTimeoutMs: number; readonly ordered: boolean }, clock: Clock) {
    const { requestTimeoutMs, ordered } = options
    let queues: Queues | undefined
    const create = () => {
      const replica = requestsOf(this)
      const common = { replica, clock, requestTimeoutMs, hasEnded: () => this.hasEnded }
      const writes = new CallQueue({ ...common, isOrdered: ordered })
      return { replica, writes, reads: new CallQueue({ ...common, isOrdered: false }) }
    }
    this[QUEUES] = () => (queues ??= create())
  }

  /** Whether the replica will never be ready again. */
  protected abstract readonly hasEnded: boolean

  /** The state machine of this replica. */
  protected get machine(): StateMachine {
    return this[QUEUES]().replica.machine
  }

  /**
   * Proposes one command and resolves with its result after it has executed on this replica. While the replica is not
   * ready, as during a membership change, the call waits, up to the request timeout. Concurrent calls take effect in
   * any order, unless the replica has the option `ordered`. With a session, the command is applied exactly once,
   * however often and on whichever replica it is proposed.
   *
   * Rejects with a `CommandError` whose outcome is `refused` (this attempt was not applied) or `unknown` (the command
   * may have been applied, or may still be). `session_expired` and `busy` from the session are `unknown`, because
   * another copy of the request may have been applied. A call from within a state machine is refused: `bad_command`.
   */
  propose(command: Uint8Array, options: ProposeOptions = NO_OPTIONS): Promise<Uint8Array> {
    return unlessInMachine(async () => {
      const [session, signals] = takeSignal(options, this[SIGNALS])
      const group = built(() => {
        assertBytes(command)
        assertNames('propose', session, ['session', 'first', 'acknowledged', 'signal'])
        const hasSession = Object.values(session).some((value) => value !== undefined)
        // Encoding copies the command, so the caller may reuse its buffer.
        return encodeGroup([command], hasSession ? (session as GroupOptions) : undefined)
      })
      return await this[QUEUES]().writes.call(group, { signals })
    })
  }

  /**
   * Runs a read-only command and resolves with its result. Waits like {@link propose}. Rejects with a `CommandError`,
   * with code `bad_command` if the footprint of the command has a written key; nothing is applied then.
   */
  query(command: Uint8Array, options: QueryOptions = NO_OPTIONS): Promise<Uint8Array> {
    return unlessInMachine(async () => {
      const [rest, signals] = takeSignal(options, this[SIGNALS])
      const group = built(() => {
        assertBytes(command)
        assertQuery(rest)
        return encodeGroup([command])
      })
      const { replica, reads } = this[QUEUES]()
      const { consistency = 'linearizable', token = consistency === 'min' ? replica.token : '' } = rest
      return await reads.call(group, { signals, read: { consistency, token } })
    })
  }

  /**
   * Returns the calls of this replica, bound to a signal. Once it aborts, they reject with a `CommandError` with code
   * `aborted` and the signal's reason as its `cause`. The outcome is `unknown` for a write that was already proposed,
   * which is not withdrawn, and otherwise `refused`.
   */
  withSignal(signal: AbortSignal): Calls<this> {
    return Object.create(this, { [SIGNALS]: { value: including(this[SIGNALS], signal) } })
  }
}

const NESTED =
  'invalid call: a command or a state machine must not call a replica, because it runs on every replica and again ' +
  'after a restart'

let hasWarned = false

/**
 * Makes a call of a replica, or refuses it if the caller is a state machine. A machine cannot await the refusal, and an
 * unhandled one would end the process of every replica, so the first is reported as a process warning instead.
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
  assertNames('a query', options, ['consistency', 'token', 'signal'])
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
export function askReplica(replica: Pick<Requests, 'read'>, clock = realClock): WatchPoll {
  return async (group, isOpen) => {
    while (isOpen()) {
      const response = await new Promise<Uint8Array | Exclude<GroupResponse, { outcome: 'done' }>>((resolve) => {
        // The results are only valid until this callback returns.
        replica.read(group, 'stale', (given) =>
          resolve(given.outcome === 'done' ? onlyResult(given.results).slice() : given),
        )
      })
      if (response instanceof Uint8Array) return response
      if (response.code !== ErrorCode.notReady)
        throw new CommandError(response.code, response.outcome, response.message)
      await pause(clock, RETRY_MS)
    }
    return null
  }
}
