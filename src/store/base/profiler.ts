// Observes commands for the Redis port. Only the replica that responds does so, and no result depends on it.
import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { meter } from './meter.ts'

/** The totals of the calls of one command. */
export class CallTotals {
  calls = 0
  /** The calls that ran, and replied with an error. */
  failed = 0
  ms = 0

  add(calls: number, failed: number, ms: number): void {
    this.calls += calls
    this.failed += failed
    this.ms += ms
  }
}

/** What one execution of a command, script or transaction did. */
export class CommandProfile {
  /** The elapsed time. */
  ms = 0
  /** The keys that were read, by whether they existed. */
  hits = 0
  misses = 0
  /** The used share of the limits on work and on memory, in percent. Only the work credit takes one above 100. */
  workPercent = 0
  memoryPercent = 0
  /** The elapsed time of each operation of a transaction; null for a single command. */
  operationsMs: number[] | null = null
  /** The commands that scripts have called, by name; null if there were none. */
  scriptCalls: Map<string, CallTotals> | null = null
  /** The expiry time that the key of a pop had, in ms since 1970; 0 for none. A put-back restores it. */
  poppedExpiryMs = 0
  /** Returns the monotonic time in ms. */
  readonly now: () => number

  constructor(now: () => number) {
    this.now = now
  }

  addLookup(isHit: boolean): void {
    if (isHit) this.hits++
    else this.misses++
  }

  addOperation(startMs: number): void {
    this.operationsMs ??= []
    this.operationsMs.push(this.now() - startMs)
  }

  addScriptCall(name: string, startMs: number, hasFailed: boolean): void {
    this.scriptCalls ??= new Map()
    if (!this.scriptCalls.has(name)) this.scriptCalls.set(name, new CallTotals())
    this.scriptCalls.get(name)?.add(1, hasFailed ? 1 : 0, this.now() - startMs)
  }
}

/** The profile of the command that is executing; null if it has none. Commands never overlap within a thread. */
export const executing: { profile: CommandProfile | null } = { profile: null }

/** Attaches a {@link CommandProfile} to the results of one store. */
export class Profiler {
  /** Returns the monotonic time in ms. Nothing is profiled until a Redis port sets it. */
  now: (() => number) | null = null
  #startMs = 0

  /** Starts the profile of a command. {@link now} must be set. */
  begin(): void {
    const now = this.now as () => number
    executing.profile = new CommandProfile(now)
    this.#startMs = now()
  }

  /** @param allowance the limits that applied to the command */
  end(result: ResultBuffer, { work, memory }: ResultBuffer['allowance']): void {
    const profile = executing.profile as CommandProfile
    executing.profile = null
    profile.ms = profile.now() - this.#startMs
    profile.workPercent = Number.isFinite(work) ? Math.floor((100 * Math.min(meter.work, work)) / result.maxWork) : 0
    profile.memoryPercent = Math.floor((100 * Math.min(meter.peakMemory, memory)) / Math.max(memory, 1))
    result.profile = profile
  }
}
