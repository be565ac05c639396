import { readU32 } from '../../../core/base/bytes.ts'
import { GROUP_COUNT_AT } from '../../execution/groups.ts'
import { isWatch } from '../../execution/watch.ts'
import { DurationHistogram } from '../../metrics/durations.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import { realClock } from '../base/clock.ts'
import { ANY_REQUESTER, type ReadMode, type Requester, type Respond } from '../base/requests.ts'
import { withRepeats } from './reads/repeats.ts'

/**
 * The entry point of requests into a member or a follower. A request is a group of commands. This class charges its
 * work to the client, and counts its response for the metrics. A read with a staleness bound is served from the local
 * state, or else becomes a linearizable one.
 */
export abstract class RequestEntry {
  readonly responses = new ResponseMetrics()
  /** Whether a read that has found expired entries may ask to be repeated through the log. */
  protected repeatsReads = false

  /** Calls `respond` once. A write has the mode `log`. In the mode `min`, `min` names the writes to wait for. */
  route(group: Uint8Array, mode: ReadMode, respond: Respond, min = '', requester = ANY_REQUESTER): void {
    const isWatching = isWatch(group)
    // A watch costs nothing while it waits, so it is charged only for its results.
    const commands = isWatching ? 0 : Math.min(readU32(group, GROUP_COUNT_AT), group.length)
    const charge = requester.account?.flow.submitted(isWatching ? 0 : group.length, commands, mode !== 'log')
    let counted = this.responses.counted(respond, charge)
    if (this.repeatsReads && !isWatching && mode !== 'stale') counted = withRepeats(counted, requester, this.#repeat)
    if (typeof mode !== 'number' || isWatching) return this.admit(group, mode, counted, min, requester, isWatching)
    if (this.submitWithin(group, mode, counted, requester)) return
    const instead = requester.isOrdered === true ? 'ordered' : 'linearizable'
    this.admit(group, instead, counted, '', { ...requester, onlyReads: true }, false)
  }

  readonly #repeat = (group: Uint8Array, respond: Respond, requester: Requester): void =>
    this.admit(group, 'log', respond, '', requester, false)

  /**
   * Serves a group from the local state, or refuses it. Returns false, and does neither, if that state is not readable,
   * may be older than `maxAgeMs`, or may show an expired key.
   */
  protected abstract submitWithin(group: Uint8Array, maxAgeMs: number, respond: Respond, requester: Requester): boolean

  /** Refuses a request, or passes it on. Only for a watch can `mode` be a number, which is its staleness bound. */
  protected abstract admit(
    group: Uint8Array,
    mode: ReadMode,
    counted: Respond,
    min: string,
    requester: Requester,
    isWatching: boolean,
  ): void
}

class ResponseMetrics {
  readonly #durations = new DurationHistogram()
  #done = 0
  // Counters start at 0, so that a rate query sees their first increment.
  readonly #refused = new Map<string, number>([
    ['busy', 0],
    ['not_ready', 0],
    ['disk_full', 0],
    ['memory_full', 0],
  ])
  readonly #unknown = new Map<string, number>([['timeout', 0]])

  /** @param charge is called with the size of the results, or with 0 if there are none */
  counted(respond: Respond, charge?: (resultBytes: number) => void): Respond {
    const sinceMs = realClock.now()
    return (response) => {
      charge?.(response.outcome === 'done' ? response.results.length : 0)
      if (response.outcome === 'done') {
        this.#done++
        this.#durations.add(realClock.now() - sinceMs)
      } else {
        const counts = response.outcome === 'refused' ? this.#refused : this.#unknown
        counts.set(response.code, (counts.get(response.code) ?? 0) + 1)
      }
      respond(response)
    }
  }

  get metrics(): Pick<Metrics, 'done' | 'refused' | 'unknown' | 'responseMs'> {
    const [refused, unknown] = [Object.fromEntries(this.#refused), Object.fromEntries(this.#unknown)]
    return { done: this.#done, refused, unknown, responseMs: this.#durations }
  }
}
