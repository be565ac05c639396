import type { CommandProfile } from '../../../store/base/profiler.ts'
import type { Args } from '../resp/parser.ts'

/** An entry is shortened to this many arguments of this many bytes, as in Redis. */
const MAX_ARGUMENTS = 32
const MAX_ARGUMENT_BYTES = 128

/** The largest value of `slowlog-max-len`. An entry takes up to about 6 kB. */
export const MAX_SLOW_LOG_LENGTH = 10_000

/** A command is logged if it uses this share of a limit, however fast it was. */
const NEAR_LIMIT_PERCENT = 50

export interface SlowEntry {
  readonly id: number
  /** When the reply was written, in ms since 1970. */
  readonly timeMs: number
  readonly durationMs: number
  /** The command, one character per byte. */
  readonly words: readonly string[]
  readonly clientAddress: string
  readonly clientName: string
}

/** The latest commands of this replica's clients that were slow or came near a limit. */
export class SlowLog {
  /** The setting `slowlog-log-slower-than`, in µs. A negative value disables the log. */
  thresholdUs = 10_000
  /** The setting `slowlog-max-len`. */
  maxLength = 128
  /** The oldest entry is first. */
  readonly entries: SlowEntry[] = []
  #nextId = 0

  /** Whether a command belongs in the log. */
  wants(durationMs: number, profile: CommandProfile | null): boolean {
    if (this.thresholdUs < 0) return false
    if (1000 * durationMs >= this.thresholdUs) return true
    return profile !== null && Math.max(profile.workPercent, profile.memoryPercent) >= NEAR_LIMIT_PERCENT
  }

  add(entry: Omit<SlowEntry, 'id'>): void {
    const { entries } = this
    entries.push({ id: this.#nextId++, ...entry })
    entries.splice(0, Math.max(0, entries.length - this.maxLength))
  }
}

/**
 * Returns the shortened arguments of a command, followed by a note for each limit that it came near.
 * @param visible the number of leading arguments that cannot contain a password
 */
export function loggedWords(args: Args, visible: number, profile: CommandProfile | null): string[] {
  const count = args.length > MAX_ARGUMENTS ? MAX_ARGUMENTS - 1 : args.length
  const words = args.slice(0, count).map((arg, at) => (at < visible ? shortened(arg) : '(redacted)'))
  if (count < args.length) words.push(`... (${args.length - count} more arguments)`)
  return [
    ...words,
    ...limitNote(profile?.workPercent ?? 0, '--max-command-work-ms'),
    ...limitNote(profile?.memoryPercent ?? 0, '--max-command-memory-bytes'),
  ]
}

function shortened(arg: Buffer): string {
  const text = arg.toString('latin1', 0, MAX_ARGUMENT_BYTES)
  return text.length === arg.length ? text : `${text}... (${arg.length - text.length} more bytes)`
}

function limitNote(percent: number, flag: string): string[] {
  return percent < NEAR_LIMIT_PERCENT ? [] : [`... (used ${percent}% of ${flag})`]
}
