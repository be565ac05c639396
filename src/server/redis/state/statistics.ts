import type { Requests } from '../../../consensus/node/base/requests.ts'
import { CallTotals, type CommandProfile } from '../../../store/base/profiler.ts'
import { localKeys } from '../../../store/requests.ts'

/** Scripts can invent error prefixes, so only this many are counted separately. */
const MAX_ERROR_PREFIXES = 128

/** One line of `INFO commandstats`. */
export class CommandTotals extends CallTotals {
  /** The calls that were refused without running. They are not included in `calls`. */
  rejected = 0
}

/** The counters of a Redis port. `CONFIG RESETSTAT` replaces them. */
export class Statistics {
  connections = 0
  /** The connections that were refused at the connection limit. */
  refusedConnections = 0
  inputBytes = 0
  outputBytes = 0
  hits = 0
  misses = 0
  errorReplies = 0
  /** The highest logical size of the state at the end of a turn. */
  peakBytes = 0
  /** The keys that have expired in the cluster. */
  expiredKeys = 0
  readonly commands = new Map<string, CommandTotals>()
  /** The number of error replies by prefix. */
  readonly errors = new Map<string, number>()
  /** The store's count of expired keys when the replica was first ready, which excludes the replay of its journal. */
  #expiredBefore: number | null = null

  /** Reads the values that the store maintains. Call it after each turn. */
  sample(replica: Requests): void {
    const keys = localKeys(replica)
    if (keys === null) return
    this.peakBytes = Math.max(this.peakBytes, keys.liveBytes)
    if (this.#expiredBefore !== null) this.expiredKeys = keys.expiredKeys - this.#expiredBefore
    else if (replica.notReady === null) this.#expiredBefore = keys.expiredKeys
  }

  /** @param name the name of a command of the command table, so the number of entries is bounded */
  totalsOf(name: string): CommandTotals {
    let totals = this.commands.get(name)
    if (totals === undefined) {
      totals = new CommandTotals()
      this.commands.set(name, totals)
    }
    return totals
  }

  addError(prefix: string): void {
    const { errors } = this
    this.errorReplies++
    if (errors.has(prefix) || errors.size < MAX_ERROR_PREFIXES) errors.set(prefix, (errors.get(prefix) ?? 0) + 1)
  }

  addProfile({ hits, misses, scriptCalls }: CommandProfile): void {
    this.hits += hits
    this.misses += misses
    if (scriptCalls === null) return
    for (const [name, { calls, failed, ms }] of scriptCalls) this.totalsOf(name).add(calls, failed, ms)
  }
}
