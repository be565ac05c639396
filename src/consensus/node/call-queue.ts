import { CommandError, ErrorCode } from '../base/errors.ts'
import { onlyResult, onlyStatus, Status } from '../execution/results.ts'
import type { Clock } from './base/clock.ts'
import {
  type Consistency,
  type GroupResponse,
  type Requests,
  type Respond,
  type Stream,
  whenSettled,
} from './base/requests.ts'

/** The interval at which waiting calls are retried. */
const RETRY_MS = 10

/** The refusals that end by themselves. `busy` is not retried, because it is the backpressure on the application. */
const TRANSIENT: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.clock]

type Refusal = Pick<CommandError, 'code' | 'message'>

const BEHIND: Refusal = { code: ErrorCode.busy, message: 'timed out waiting for an earlier call' }

export interface CallQueueOptions {
  readonly replica: Pick<Requests, 'notReady' | 'read' | 'openStream'>
  readonly clock: Pick<Clock, 'now' | 'after'>
  readonly requestTimeoutMs: number
  readonly consistency: Consistency
  /** Whether the calls form a stream. */
  readonly isOrdered: boolean
  /** Whether the replica will never be ready again. */
  readonly hasEnded: () => boolean
}

interface Call {
  readonly group: Uint8Array
  readonly order: number
  readonly resolve: (result: Uint8Array) => void
  readonly reject: (error: Error) => void
  /** When the call stops waiting, in ms; null until it first has to wait. */
  deadlineMs: number | null
  refusal: Refusal
}

/** Submits the calls of an embedding application, and retries those that certainly have not run. */
export class CallQueue {
  readonly #options: CallQueueOptions
  #calls = 0
  #waiting: Call[] = []
  #stream: Stream | null = null
  /** The ordered calls that may still execute here, including those that were reported as unknown. */
  #unsettled = 0

  constructor(options: CallQueueOptions) {
    this.#options = options
  }

  /** Resolves with the result of the only command of the group. Rejects with a `CommandError`. */
  call(group: Uint8Array): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      this.#submit({ group, order: this.#calls++, resolve, reject, deadlineMs: null, refusal: BEHIND })
    })
  }

  #submit(call: Call): void {
    const { replica, consistency, isOrdered } = this.#options
    if (!isOrdered) return replica.read(call.group, consistency, (response) => this.#onResponse(call, response))
    this.#stream ??= replica.openStream()
    if (this.#stream === null || this.#waiting.length > 0) return this.#wait(call)
    if (this.#unsettled++ === 0) this.#stream.abandon()
    const settle: Respond = () => void this.#unsettled--
    const { place, respond } = this.#stream.add(1, (response) => {
      whenSettled(response, settle)
      if (response.outcome === 'done' && onlyStatus(response.results) === Status.deferred) this.#wait(call)
      else this.#onResponse(call, response)
    })
    replica.read(call.group, consistency, respond, '', { acceptsLargeReplies: false, stream: place })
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
    const { clock, requestTimeoutMs } = this.#options
    call.deadlineMs ??= clock.now() + requestTimeoutMs
    if (this.#waiting.push(call) === 1) clock.after(RETRY_MS, () => this.#retry())
  }

  /** Ordered calls are retried only when all others are settled, so that the stream restarts with the oldest one. */
  #retry(): void {
    const { replica, clock, hasEnded } = this.#options
    const [{ notReady }, nowMs] = [replica, clock.now()]
    const mayRetry = notReady === null && this.#unsettled === 0
    const calls = this.#waiting.sort((a, b) => a.order - b.order)
    this.#waiting = []
    for (const call of calls) {
      if (nowMs >= (call.deadlineMs as number) || hasEnded()) {
        const { code, message } = notReady === null ? call.refusal : { code: ErrorCode.notReady, message: notReady }
        call.reject(new CommandError(code, 'refused', message))
      } else if (mayRetry) this.#submit(call)
      else this.#wait(call)
    }
  }
}
