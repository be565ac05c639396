/** New input joins the last {@link Mark} if that is younger than 10 ms, or than an eighth of the oldest input's age. */
const MIN_STEP_MS = 10
const STEP_FRACTION = 1 / 8

interface Mark {
  /** The input up to this position has arrived at about this time. */
  endBytes: number
  atMs: number
}

/**
 * How long the input of a connection has waited for the scheduler. Waits for a response, for memory or for the client
 * do not count. The number of marks is logarithmic in the age, and a mark is dropped once its input is parsed.
 */
export class InputAge {
  /** The size of all input that the connection has received. The caller adds to it. */
  receivedBytes = 0
  readonly #marks: Mark[] = []
  /** When the last wait ended, in ms; null during a wait. */
  #stoppedMs: number | null = 0

  /** Notes that all input is parsed, except for the last `bytes`. */
  keep(bytes: number): void {
    const marks = this.#marks
    while (marks.length > 0 && (marks[0] as Mark).endBytes <= this.receivedBytes - bytes) marks.shift()
  }

  /** Begins or continues a wait, with the last `bytes` of the input unparsed. Call it whenever more has arrived. */
  wait(bytes: number, nowMs: number): void {
    this.keep(bytes)
    if (this.#stoppedMs !== null) for (const mark of this.#marks) mark.atMs += nowMs - this.#stoppedMs
    this.#stoppedMs = null
    const [last, endBytes] = [this.#marks.at(-1), this.receivedBytes]
    if (last?.endBytes === endBytes) return
    const stepMs = Math.max(MIN_STEP_MS, STEP_FRACTION * this.oldestMs(nowMs))
    if (last !== undefined && nowMs - last.atMs < stepMs) last.endBytes = endBytes
    else this.#marks.push({ endBytes, atMs: nowMs })
  }

  stop(nowMs: number): void {
    this.#stoppedMs = nowMs
  }

  /** The age of the oldest input; 0 if none has waited. */
  oldestMs(nowMs: number): number {
    const first = this.#marks[0]
    return first === undefined ? 0 : (this.#stoppedMs ?? nowMs) - first.atMs
  }

  /** How much older the oldest input is than the newest. */
  get spanMs(): number {
    return (this.#marks.at(-1)?.atMs ?? 0) - (this.#marks[0]?.atMs ?? 0)
  }
}
