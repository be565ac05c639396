import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import { encodeGroup, encodeOpen } from '../../../consensus/execution/groups.ts'
import { onlyResult, ResultReader, Status } from '../../../consensus/execution/results.ts'
import type { Logger } from '../../../consensus/node/base/logger.ts'
import {
  type GroupResponse,
  type Requester,
  type Requests,
  whenSettled,
} from '../../../consensus/node/base/requests.ts'
import type { CommandProfile } from '../../../store/base/profiler.ts'
import { ResultOutcome } from '../../../store/encoding/command-results.ts'
import { hasFailed, inverseOf, keysOf } from './pops.ts'

/** The delay before a request that was refused, or whose outcome is unknown, is sent again. */
const RETRY_MS = 100

/** The limits of a batch with several commands. */
const MAX_BATCH_COMMANDS = 1024
const MAX_BATCH_BYTES = 1 << 20

/** The log names at most this many keys. */
const MAX_LOGGED_KEYS = 100

/** The memory limit does not apply: a producer may have taken the room that the pop has freed. */
const RESTORER: Requester = { acceptsLargeReplies: false, origin: 'replica', credit: 'unlimited' }

/** Commands that keep their request numbers until their outcome is known. */
interface Batch {
  readonly commands: readonly Uint8Array[]
  readonly group: Uint8Array
  /** An earlier attempt may have been applied. */
  mayBeApplied: boolean
}

/** A group in flight whose results no client gets. */
interface ExpectedGroup {
  readonly pops: readonly Uint8Array[]
}

/**
 * Puts back popped elements that no client has received. One batch is in flight at a time, and is retried until it is
 * applied. It belongs to a session that the cluster has named, so no retry is applied twice, however late it comes.
 *
 * The commands go to the replica directly: the user who popped may have lost its roles in the meantime.
 */
export class PutBacks {
  /** The groups whose pops will be added if they execute. */
  readonly #expected = new Set<ExpectedGroup>()
  readonly #replica: Pick<Requests, 'submit'>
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

  constructor(replica: Pick<Requests, 'submit'>, runtime: Runtime, logger: Logger) {
    this.#replica = replica
    this.#runtime = runtime
    this.#logger = logger
  }

  get isIdle(): boolean {
    return this.#expected.size + this.#stack.length === 0 && this.#batch === null
  }

  /** Notes a group until {@link ended}. The session opens meanwhile, because each step is slow on a lagging replica. */
  expect(group: ExpectedGroup): void {
    this.#expected.add(group)
    this.#start()
  }

  ended(group: ExpectedGroup): void {
    this.#expected.delete(group)
  }

  /** Takes a pop whose reply is certainly never sent, and its result. Pops must be added in their execution order. */
  add(pop: Uint8Array, result: Uint8Array, profile?: CommandProfile | null): void {
    this.#stack.push(...inverseOf(pop, result, profile?.poppedExpiryMs ?? 0).reverse())
    this.#start()
  }

  #start(): void {
    if (this.#isActive || this.isIdle) return
    this.#isActive = true
    this.#runtime.soon(() => this.#send())
  }

  /** Stops retrying, and logs what may be lost. Returns the number of those commands. */
  close(): number {
    this.#isClosed = true
    this.#timer?.cancel()
    const pops = [...this.#expected].flatMap(({ pops }) => pops)
    const commands = [...(this.#batch?.commands ?? []), ...this.#stack, ...pops]
    this.#report('error', commands, 'the replica is shutting down')
    return commands.length
  }

  #send(): void {
    const hasWork = this.#session === null ? !this.isIdle : this.#batch !== null || this.#stack.length > 0
    this.#isActive = hasWork && !this.#isClosed
    if (!this.#isActive) return
    if (this.#session === null) {
      // On a lagging replica, every attempt would time out.
      const respond = (response: GroupResponse) => whenSettled(response, (last) => this.#onOpened(last))
      return this.#replica.submit(encodeOpen(), respond, RESTORER)
    }
    const batch = this.#batch ?? this.#nextBatch(this.#session.name, this.#session.acknowledged)
    this.#batch = batch
    this.#replica.submit(batch.group, (response) => this.#onResponse(batch, response), RESTORER)
  }

  #nextBatch(session: Uint8Array, acknowledged: number): Batch {
    const commands: Uint8Array[] = []
    for (let bytes = 0; this.#stack.length > 0 && commands.length < MAX_BATCH_COMMANDS;) {
      bytes += (this.#stack.at(-1) as Uint8Array).length
      if (bytes > MAX_BATCH_BYTES && commands.length > 0) break
      commands.push(this.#stack.pop() as Uint8Array)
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

  /** Ends the batch. Returns false if it has to be sent again, or if some of its commands lacked the agreed time. */
  #settle({ commands, mayBeApplied }: Batch, results: ResultReader): boolean {
    const expired: Uint8Array[] = []
    const failed: Uint8Array[] = []
    const untimed: Uint8Array[] = []
    for (const command of commands) {
      results.next()
      const { status, result } = results
      if (status === Status.refused || status === Status.deferred) return false
      if (status === Status.expired) expired.push(command)
      else if (result[0] === ResultOutcome.noTime) untimed.push(command)
      else if (result.length > 0 && hasFailed(command, result)) failed.push(command)
    }
    this.#batch = null
    this.#report('warn', failed, 'the key holds another type now')
    if (expired.length > 0) this.#session = null
    else if (this.#session !== null) this.#session.acknowledged += commands.length
    // A new session would not know whether an earlier attempt was applied.
    if (mayBeApplied) this.#report('warn', expired, 'the session expired while the outcome was unknown')
    else this.#stack.push(...expired.reverse())
    this.#stack.push(...untimed.reverse())
    return untimed.length === 0
  }

  #retry(): void {
    if (!this.#isClosed) this.#timer = this.#runtime.after(RETRY_MS, () => this.#send()).unref()
  }

  #report(level: 'warn' | 'error', commands: readonly Uint8Array[], reason: string): void {
    if (commands.length === 0) return
    const keys = [...new Set(commands.flatMap(keysOf))].slice(0, MAX_LOGGED_KEYS)
    const message = 'failed to requeue undelivered popped elements; they may be lost'
    this.#logger[level]({ commands: commands.length, keys, reason }, message)
  }
}
