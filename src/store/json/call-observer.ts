import type { CallCounts } from '../../consensus/execution/machine.ts'

/**
 * A message of the diagnostics channel `epaxos:command`: one execution of a JSON command. Only the replica that took
 * the call publishes it, and not when it replays its journal.
 */
export interface CommandEvent {
  readonly name: string
  /**
   * `failed`: the function threw, or returned an invalid value. `exceeded`: the call needed more work, memory or room
   * than this attempt had, or is a view that has found an expired key; the replica repeats it, or refuses it. Only
   * `done` changes anything.
   */
  readonly outcome: keyof CallCounts
  /** When the execution started, in ms since 1970 on the clock of this process. */
  readonly startMs: number
  /** How long it took, in ms, without the time for consensus. */
  readonly durationMs: number
  /** If the outcome is `failed`: what was thrown, with its stack and all its properties. */
  readonly error?: unknown
}

/** Undefined in a browser, where the playground runs the store. */
const events = globalThis.process?.getBuiltinModule('node:diagnostics_channel').channel('epaxos:command')

/** A replica takes the errors of its timers after each round, unless it never learns the outcome. */
const MAX_KEPT_ERRORS = 256
const MAX_STACK_LENGTH = 8192

/** Counts and publishes the executions of the JSON commands of one store. No result depends on it. */
export class CallObserver {
  /** The name of the command that is executing; null between two. */
  name: string | null = null
  /** What it has thrown; null if nothing. */
  failure: { readonly error: unknown } | null = null
  readonly counts: Readonly<Record<keyof CallCounts, Map<string, number>>>
  /** What the timers have thrown that this replica has proposed, by their names. */
  readonly #thrown = new Map<string, unknown>()
  /** In ms of `performance.now`; null if the channel has no subscriber. */
  #startMs: number | null = null

  constructor(names: readonly string[]) {
    const zeros = () => new Map(names.map((name) => [name, 0]))
    this.counts = { done: zeros(), failed: zeros(), exceeded: zeros() }
  }

  begin(name: string): void {
    this.name = name
    this.failure = null
    this.#startMs = events?.hasSubscribers ? performance.now() : null
  }

  /** Keeps the current {@link failure} as that of a timer. */
  keepFailure(timer: string): void {
    if (this.#thrown.size >= MAX_KEPT_ERRORS) this.#thrown.clear()
    this.#thrown.set(timer, this.failure?.error)
  }

  /** Removes the kept error of a timer, and returns its stack. That may run a getter, so no command may call this. */
  takeStack(timer: string): string | undefined {
    try {
      return (this.#thrown.get(timer) as Error | undefined)?.stack?.slice(0, MAX_STACK_LENGTH)
    } catch {
      return undefined
    } finally {
      this.#thrown.delete(timer)
    }
  }

  /** @param isOwn whether this replica took the call */
  end(isOwn: boolean, hasExceeded: boolean): void {
    const [name, failure, startMs] = [this.name as string, this.failure, this.#startMs]
    this.name = this.failure = null
    if (!isOwn) return
    const outcome = hasExceeded ? 'exceeded' : failure === null ? 'done' : 'failed'
    this.counts[outcome].set(name, (this.counts[outcome].get(name) ?? 0) + 1)
    if (startMs === null) return
    const times = { startMs: performance.timeOrigin + startMs, durationMs: performance.now() - startMs }
    const event: CommandEvent = { name, outcome, ...times, ...(outcome === 'failed' && failure) }
    // A subscriber runs outside the replica, so that it may call it.
    queueMicrotask(() => events?.publish(event))
  }
}
