import type { CommandProfile } from '../../../store/base/profiler.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { Args } from '../resp/parser.ts'
import type { RedisSession } from '../state/session.ts'
import { loggedWords } from '../state/slow-log.ts'
import type { Port, RedisCommand } from './call.ts'
import type { TransactionObserver } from './plan.ts'

/** The prefixes of the errors with which a valid command is refused, and has no effect. */
const REFUSALS: readonly string[] = ['LOADING', 'MISCONF', 'NOPERM', 'OOM', 'READONLY', 'TRYAGAIN']

/** A command that has a plan, and no reply yet. */
export class PendingCall {
  /** Null if the command is unknown, or was only queued for `EXEC`. */
  command: RedisCommand | null = null
  /** Null if the command was refused before its handler was called. */
  args: Args | null = null
  next: PendingCall | null = null
}

/**
 * Records the commands of one connection in the statistics and the slow log. A command may take several steps or
 * attempts, but it ends exactly once, and in the order of arrival. So it is recorded when its reply is written.
 *
 * Its duration is the time of its execution in the store plus that of writing its reply. Waiting is not included.
 */
export class CallRecorder implements TransactionObserver {
  readonly #port: Port
  readonly #session: RedisSession
  readonly #out: RespWriter
  #first: PendingCall | null = null
  #last: PendingCall | null = null
  /** The duration of the first call so far. */
  #ms = 0
  /** The profile of the latest step of the first call. Earlier attempts add only their time. */
  #profile: CommandProfile | null = null
  /** Whether that step was applied. Its error is then no refusal, whatever prefix a script has chosen. */
  #isApplied = false
  /** When the clock was last read, in ms. */
  #lapMs = 0

  constructor(port: Port, session: RedisSession, out: RespWriter) {
    this.#port = port
    this.#session = session
    this.#out = out
  }

  /** Call this for each plan that the connection makes. */
  enqueue(call: PendingCall): void {
    if (this.#last === null) this.#first = call
    else this.#last.next = call
    this.#last = call
  }

  /** Call this whenever the connection starts or continues to write replies. */
  resume(): void {
    this.#lapMs = this.#port.runtime.now()
  }

  /** Adds the time since the clock was last read to the first call, and returns it in ms. */
  lap(): number {
    const startMs = this.#lapMs
    this.resume()
    this.#ms += this.#lapMs - startMs
    return this.#lapMs - startMs
  }

  /** Records the response to a step of the first call. */
  executed(profile: CommandProfile | null, isApplied: boolean): void {
    this.#isApplied = isApplied
    this.#profile = profile
    this.#ms += profile?.ms ?? 0
  }

  repliedQueued(args: Args, firstOperation: number, endOperation: number, replyStart: number): void {
    let ms = this.lap()
    const profile = this.#profile
    // A transaction with one operation is submitted as that operation.
    for (let at = firstOperation; at < endOperation; at++) ms += profile?.operationsMs?.[at] ?? profile?.ms ?? 0
    this.#record(this.#port.table.find(args), args, this.#out.errorPrefixAt(replyStart), ms, null)
  }

  /**
   * Ends the first call.
   * @param error the prefix of its error reply; null if it succeeded
   */
  replied(error: string | null): void {
    const { command, args, next } = this.#first as PendingCall
    this.#first = next
    if (next === null) this.#last = null
    this.lap()
    this.#record(command, args, error, this.#ms, this.#profile)
    this.#ms = 0
    this.#profile = null
    this.#isApplied = false
  }

  #record(
    command: RedisCommand | null,
    args: Args | null,
    error: string | null,
    durationMs: number,
    profile: CommandProfile | null,
  ): void {
    const { statistics, slowLog, runtime } = this.#port
    if (error !== null) statistics.addError(error)
    if (command === null) return
    const totals = statistics.totalsOf(command.name)
    if (args === null || (error !== null && !this.#isApplied && REFUSALS.includes(error))) totals.rejected++
    else {
      totals.add(1, error === null ? 0 : 1, durationMs)
      if (profile !== null) statistics.addProfile(profile)
    }
    if (args === null || !slowLog.wants(durationMs, profile)) return
    const visible = command.flags.includes('sensitive') ? (command.isSubcommand ? 2 : 1) : args.length
    const { address: clientAddress, name: clientName } = this.#session
    const words = loggedWords(args, visible, profile)
    slowLog.add({ timeMs: runtime.wall(), durationMs, words, clientAddress, clientName })
  }
}
