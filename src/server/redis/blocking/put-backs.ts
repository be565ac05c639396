import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import { latin1 } from '../../../consensus/execution/bytes.ts'
import { encodeGroup, encodeOpen } from '../../../consensus/execution/groups.ts'
import { onlyResult, ResultReader, Status } from '../../../consensus/execution/results.ts'
import type { Logger } from '../../../consensus/node/base/logger.ts'
import type { GroupResponse, Requester } from '../../../consensus/node/base/requests.ts'
import { ResultOutcome } from '../../../store/encoding/command-results.ts'
import type { StoreRequests } from '../../../store/requests.ts'
import { inverseOf } from './pops.ts'

/** The delay before a request that was refused, or whose outcome is unknown, is sent again. */
const RETRY_MS = 100

/** A batch is closed when it reaches one of these limits. */
const MAX_BATCH_COMMANDS = 1024
const MAX_BATCH_BYTES = 1 << 20

/** The memory limit does not apply: a producer may have taken the room that the pop has freed. */
const RESTORER: Requester = { acceptsLargeReplies: false, origin: 'replica', credit: 'unlimited' }

/** Commands that keep their request numbers until their outcome is known. */
interface Batch {
  readonly commands: readonly Uint8Array[]
  readonly group: Uint8Array
  /** An earlier attempt may have been applied. */
  mayBeApplied: boolean
}

/**
 * Puts back popped elements that no client has received. One batch is in flight at a time, and is retried until it is
 * applied. It belongs to a session that the cluster has named, so no retry is applied twice, however late it comes.
 *
 * The commands go to the replica directly: the user who popped may have lost its roles in the meantime.
 */
export class PutBacks {
  /** The number of groups in flight whose pops will be added if they execute. */
  expected = 0
  readonly #replica: Pick<StoreRequests, 'submit'>
  readonly #runtime: Runtime
  readonly #logger: Logger
  /** The commands that are in no batch yet. The last one is applied first, which restores the order of a list. */
  readonly #stack: Uint8Array[] = []
  #batch: Batch | null = null
  #session: { readonly name: Uint8Array; acknowledged: number } | null = null
  /** A request is in flight or scheduled. */
  #isActive = false
  #isClosed = false
  #timer: Timer | null = null

  constructor(replica: Pick<StoreRequests, 'submit'>, runtime: Runtime, logger: Logger) {
    this.#replica = replica
    this.#runtime = runtime
    this.#logger = logger
  }

  get isIdle(): boolean {
    return !this.#isActive && this.expected === 0
  }

  /** Takes a pop whose reply is certainly never sent, and its result. Pops must be added in their execution order. */
  add(pop: Uint8Array, result: Uint8Array): void {
    this.#stack.push(...inverseOf(pop, result).reverse())
    if (this.#isActive || this.#stack.length === 0) return
    this.#isActive = true
    this.#runtime.soon(() => this.#send())
  }

  /** Stops retrying, and logs what may be lost. */
  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#warn(this.#stack.length + (this.#batch?.commands.length ?? 0), 'the replica is shutting down')
  }

  #send(): void {
    this.#isActive = !this.#isClosed && (this.#batch !== null || this.#stack.length > 0)
    if (!this.#isActive) return
    if (this.#session === null) return this.#replica.submit(encodeOpen(), (response) => this.#onOpened(response))
    const batch = this.#batch ?? this.#nextBatch(this.#session.name, this.#session.acknowledged)
    this.#batch = batch
    this.#replica.submit(batch.group, (response) => this.#onResponse(batch, response), RESTORER)
  }

  #nextBatch(session: Uint8Array, acknowledged: number): Batch {
    const commands: Uint8Array[] = []
    for (let bytes = 0; bytes < MAX_BATCH_BYTES && commands.length < MAX_BATCH_COMMANDS; ) {
      const command = this.#stack.pop()
      if (command === undefined) break
      commands.push(command)
      bytes += command.length
    }
    const group = encodeGroup(commands, { session, first: acknowledged + 1, acknowledged })
    return { commands, group, mayBeApplied: false }
  }

  #onOpened(response: GroupResponse): void {
    if (response.outcome !== 'done') return this.#retry()
    this.#session = { name: onlyResult(response.results).slice(), acknowledged: 0 }
    this.#send()
  }

  #onResponse(batch: Batch, response: GroupResponse): void {
    if (response.outcome === 'done' && this.#settle(batch, new ResultReader(response.results))) return this.#send()
    batch.mayBeApplied ||= response.outcome !== 'refused'
    this.#retry()
  }

  /** Ends the batch; returns false if it has to be sent again. */
  #settle({ commands, mayBeApplied }: Batch, results: ResultReader): boolean {
    const expired: Uint8Array[] = []
    let failed = 0
    for (const command of commands) {
      results.next()
      const { status, result } = results
      if (status === Status.refused || status === Status.deferred) return false
      if (status === Status.expired) expired.push(command)
      else if (result.length > 0 && (result[0] !== ResultOutcome.done || latin1(result, 1, 2) === '-')) failed++
    }
    this.#batch = null
    this.#warn(failed, 'the key holds another type now')
    if (expired.length > 0) this.#session = null
    else if (this.#session !== null) this.#session.acknowledged += commands.length
    // A new session would not know whether an earlier attempt was applied.
    if (mayBeApplied) this.#warn(expired.length, 'the session expired while the outcome was unknown')
    else this.#stack.push(...expired.reverse())
    return true
  }

  #retry(): void {
    if (!this.#isClosed) this.#timer = this.#runtime.after(RETRY_MS, () => this.#send()).unref()
  }

  #warn(commands: number, reason: string): void {
    if (commands > 0)
      this.#logger.warn({ commands, reason }, 'failed to requeue undelivered popped elements; they may be lost')
  }
}
