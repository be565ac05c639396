import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { abortedBy, firstAborted, NO_SIGNALS, onAbort, type Signals } from '../base/abort.ts'
import type { Clock } from '../base/clock.ts'
import { onlyResult, onlyStatus, Status } from '../execution/results.ts'
import { isInUserCode } from '../execution/user-code.ts'
import { WriteHolds } from '../execution/write-holds.ts'
import { type Account, SMALL_ACCOUNT_BYTES } from '../flow/memory-budget.ts'
import {
  type GroupResponse,
  type ReadMode,
  type Requester,
  type Requests,
  type Respond,
  type Stream,
  whenSettled,
} from './base/requests.ts'

/** The interval at which waiting calls are retried. */
const RETRY_MS = 10

/**
 * Submitting a call runs `footprint` and `stamp` of the state machine. Once a burst of calls has taken this many ms,
 * the rest wait, so that the replica can serve its peers, and does not conclude that its process was paused.
 */
const BURST_MS = 200

/** The refusals that end by themselves. `busy` is not retried, because it is the backpressure on the application. */
const TRANSIENT: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.clock]

type Refusal = Pick<CommandError, 'code' | 'message'>

const BEHIND: Refusal = { code: ErrorCode.busy, message: 'timed out waiting for an earlier call' }

export interface CallQueueOptions {
  readonly replica: Pick<Requests, 'notReady' | 'read' | 'openStream' | 'budget'>
  /** Receives the calls; by default the replica itself. */
  readonly entry?: Pick<Requests, 'read'>
  readonly clock: Pick<Clock, 'now' | 'after'>
  readonly requestTimeoutMs: number
  /** Whether the calls must take effect in the order in which they were made. They then share a numbered `Stream`. */
  readonly isOrdered: boolean
  /** Whether the replica will never be ready again. */
  readonly hasEnded: () => boolean
}

export interface CallOptions {
  readonly signals?: Signals
  /** Present if the command must only read. By default it goes through the log, and may write. */
  readonly read?: { readonly mode: ReadMode; readonly token: string } | undefined
}

const CALLER: Requester = { acceptsLargeReplies: false, origin: 'application' }
const READER: Requester = { ...CALLER, onlyReads: true }

interface Call extends Pick<CallOptions, 'read'> {
  readonly group: Uint8Array
  readonly order: number
  readonly resolve: (result: Uint8Array) => void
  readonly reject: (error: Error) => void
  /** When the call stops waiting, in ms; null until it first has to wait. */
  deadlineMs: number | null
  refusal: Refusal
  /** An aborted call is never submitted again. */
  state: 'waiting' | 'submitted' | 'aborted'
}

/** Submits the calls of an embedding application, and retries those that certainly have not run. */
export class CallQueue {
  readonly #options: CallQueueOptions
  /** Counts the replica's copies of submitted calls against its budget. Waiting calls are the application's memory. */
  readonly #account: Account
  readonly #holds: WriteHolds
  #calls = 0
  #waiting: Call[] = []
  #stream: Stream | null = null
  /** The number of ordered calls that are unsettled: they may still execute here, even if reported as `unknown`. */
  #unsettled = 0
  /** The time that submitting has taken in the current burst, in ms. */
  #burstMs = 0

  constructor(options: CallQueueOptions) {
    this.#options = options
    this.#account = options.replica.budget.open()
    this.#holds = new WriteHolds(options.clock, options.requestTimeoutMs)
  }

  /**
   * Makes later calls wait, for a limited time. The returned function ends the wait, and returns whether all of them
   * have waited until then.
   */
  hold(): () => boolean {
    return this.#holds.add(this.#calls)
  }

  /** Resolves with the result of the only command of the group (an encoded request). Rejects with a `CommandError`. */
  call(group: Uint8Array, { signals = NO_SIGNALS, read }: CallOptions = {}): Promise<Uint8Array> {
    const aborted = firstAborted(signals)
    if (aborted !== undefined) return Promise.reject(abortedBy(aborted, 'refused'))
    let stopListening: (() => void) | undefined
    const result = new Promise<Uint8Array>((resolve, reject) => {
      const order = this.#calls++
      const call: Call = { group, read, order, resolve, reject, deadlineMs: null, refusal: BEHIND, state: 'waiting' }
      if (signals.length > 0) stopListening = onAbort(signals, (signal) => abort(call, signal))
      this.#submit(call)
    })
    return stopListening === undefined ? result : result.finally(stopListening)
  }

  #submit(call: Call): void {
    if (this.#burstMs >= BURST_MS || isInUserCode()) return this.#wait(call)
    const { clock, replica } = this.#options
    if (this.#account.bytes > SMALL_ACCOUNT_BYTES && replica.budget.isSpent) return this.#wait(call)
    if (!this.#holds.admit(call.order)) return this.#wait(call)
    const startMs = clock.now()
    this.#send(call)
    const beforeMs = this.#burstMs
    this.#burstMs += clock.now() - startMs
    // The timer ends the burst once the event loop has turned, so calls that are spread over many turns never wait.
    if (beforeMs < BURST_MS / 2 && this.#burstMs >= BURST_MS / 2) clock.after(0, () => this.#endBurst())
  }

  #endBurst(): void {
    this.#burstMs = 0
  }

  #send(call: Call): void {
    const { replica, entry = replica, isOrdered } = this.#options
    const { group, read } = call
    call.state = 'submitted'
    if (!isOrdered) {
      const respond = this.#counted(group, (response) => this.#onResponse(call, response))
      return entry.read(group, read?.mode ?? 'log', respond, read?.token, read === undefined ? CALLER : READER)
    }
    this.#stream ??= replica.openStream()
    if (this.#stream === null || this.#waiting.length > 0) return this.#wait(call)
    if (this.#unsettled++ === 0) this.#stream.abandon()
    const settle: Respond = () => void this.#unsettled--
    const { place, respond } = this.#stream.add(1, (response) => {
      whenSettled(response, settle)
      if (response.outcome === 'done' && onlyStatus(response.results) === Status.deferred) this.#wait(call)
      else this.#onResponse(call, response)
    })
    const requester: Requester = { acceptsLargeReplies: false, origin: 'application', stream: place }
    entry.read(group, 'log', this.#counted(group, respond), '', requester)
  }

  /** Counts the group against the memory budget until it has its response. */
  #counted({ length }: Uint8Array, respond: Respond): Respond {
    this.#account.take(length)
    return (response) => {
      this.#account.release(length)
      respond(response)
    }
  }

  #onResponse(call: Call, response: GroupResponse): void {
    if (response.outcome === 'done') {
      try {
        call.resolve(onlyResult(response.results).slice())
      } catch (error) {
        call.reject(error as CommandError)
      }
    } else if (response.outcome === 'refused' && TRANSIENT.includes(response.code) && !this.#options.hasEnded()) {
      call.refusal = response
      this.#wait(call)
    } else call.reject(new CommandError(response.code, response.outcome, response.message))
  }

  #wait(call: Call): void {
    if (call.state === 'aborted') return
    call.state = 'waiting'
    const { clock, requestTimeoutMs } = this.#options
    call.deadlineMs ??= clock.now() + requestTimeoutMs
    if (this.#waiting.push(call) === 1) clock.after(RETRY_MS, () => this.#retry())
  }

  /** Waiting calls are retried only when no call is unsettled, so that the stream restarts with the oldest call. */
  #retry(): void {
    const { replica, clock, hasEnded } = this.#options
    const [{ notReady }, nowMs] = [replica, clock.now()]
    const mayRetry = notReady === null && this.#unsettled === 0
    const calls = this.#waiting.sort((a, b) => a.order - b.order)
    this.#waiting = []
    for (const call of calls) {
      if (call.state === 'aborted') continue
      if (nowMs >= (call.deadlineMs as number) || hasEnded()) {
        const { code, message } =
          notReady === null ? call.refusal : { code: ErrorCode.notReady, message: notReady.text }
        call.reject(new CommandError(code, 'refused', message))
      } else if (mayRetry) this.#submit(call)
      else this.#wait(call)
    }
  }
}

function abort(call: Call, signal: AbortSignal): void {
  call.reject(abortedBy(signal, call.state === 'submitted' && call.read === undefined ? 'unknown' : 'refused'))
  call.state = 'aborted'
}
