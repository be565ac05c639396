import type { Vector } from '../../../core/engine/engine.ts'
import { Refuses } from '../../../core/protocol/messages.ts'
import type { MemberParts, PartOptions, TurnPart } from '../base/turn-part.ts'
import type { NoticeExchange } from '../notices/notice-exchange.ts'

/** A member this far behind a majority disconnects its clients, and is not ready until within {@link CAUGHT_UP_MS}. */
const LAG_MS = 2000
const CAUGHT_UP_MS = 500

/**
 * Until a member lags, overlapping measurements of its lag begin at this interval. With one at a time, a growing lag
 * would be noticed only far above {@link LAG_MS}, and the replies to the writes in flight would come too late.
 */
const OVERLAP_MS = 100

/** The probation: how long a member that has lagged must keep up before it is ready. Each relapse doubles it. */
const FIRST_PROBATION_MS = 5000
const MAX_PROBATION_MS = 80_000

/** After this long without lag, earlier lags are forgotten, and the next one is no relapse. */
const RELAPSE_MS = 300_000

/** The broadcast by which a member asks its peers to yield (to execute more slowly), and how long it is valid. */
export const CATCHING_UP: Uint8Array = Uint8Array.of(0x43)
export const YIELD_MS = 1000

/** The total time for which a member may ask its peers to yield. Without lag, it refills at the rate `CREDIT_SHARE`. */
const MAX_CREDIT_MS = 60_000
const CREDIT_SHARE = 0.1

/** A number of executed instances that the member has to reach, and since when, in ms. */
interface Goal {
  readonly instances: number
  sinceMs: number
  hasGap: boolean
}

/** What a replica remembers of its lags across epochs. All fields are in ms. */
export class LagHistory {
  probationMs = 0
  /** When the member was last behind. */
  behindMs = Number.NEGATIVE_INFINITY
  creditMs = MAX_CREDIT_MS
}

interface LagWatchParts extends MemberParts {
  readonly options: PartOptions & {
    readonly lagHistory: LagHistory
    readonly notices: Pick<NoticeExchange, 'broadcast'>
  }
  readonly outages: { onLag(wasReady: boolean): void }
}

/**
 * Detects that a member executes more slowly than a majority of the members (architecture.md, Outages). It notes how
 * many instances the majority has executed, and measures how long it takes to get that far. All members are ranked by
 * their count of executed instances, so only a minority can lag. A measurement ends when nothing is left to execute: a
 * member that waits for its links is not slow.
 *
 * A member counts as lagging or on probation only while a majority is ready without it, and can take over its clients.
 * So with one of three down, or two of three slow, a slow member may stay ready while its requests time out.
 *
 * Executing the commands of others costs almost as much as serving clients, so under full load a lag would hardly
 * shrink, and a new lag would arise during the transfer of a checkpoint. A member that catches up therefore asks its
 * peers to yield.
 */
export class LagWatch implements TurnPart {
  isLagging = false
  readonly history: LagHistory
  readonly #member: LagWatchParts
  /** The measurements in progress, oldest first. */
  #goals: Goal[] = []
  /** The result of the last measurement, in ms, and whether the lag had stopped growing. */
  #lastMs = 0
  #keepsPace = false
  #polledMs = 0
  #askedMs = Number.NEGATIVE_INFINITY

  constructor(member: LagWatchParts) {
    this.#member = member
    this.history = member.options.lagHistory
  }

  poll(nowMs: number): void {
    const { history } = this
    const passedMs = Math.min(nowMs - this.#polledMs, YIELD_MS)
    // The first standstill of the event loop in a measurement does not count, because pauses are detected separately. A
    // series of them is lag.
    if (nowMs - this.#polledMs > CAUGHT_UP_MS) {
      for (const goal of this.#goals.filter(({ hasGap }) => !hasGap)) {
        goal.sinceMs += nowMs - this.#polledMs
        goal.hasGap = true
      }
    }
    this.#polledMs = nowMs
    if (!this.isLagging) history.creditMs = Math.min(history.creditMs + CREDIT_SHARE * passedMs, MAX_CREDIT_MS)
    if (!this.isLagging && this.#goals.length === 0 && !this.#member.executor.isBehind) return
    const instances = this.#executedByMajority
    if (instances === undefined) {
      // No majority of other members could serve the clients, so lag must not make this member unready.
      this.isLagging = false
      this.#goals = []
      return
    }
    const lagMs = this.#measure(instances, nowMs)
    if (!this.isLagging && lagMs > CAUGHT_UP_MS) this.#beginIfDue(lagMs, nowMs)
    if (!this.isLagging) return
    if (Math.max(lagMs, this.#lastMs) <= CAUGHT_UP_MS) {
      this.isLagging = nowMs < history.behindMs + history.probationMs
      return
    }
    history.behindMs = nowMs
    // Yielding cannot cure a member that falls ever further behind, and would only slow the others.
    if (!this.#keepsPace || history.creditMs <= 0) return
    history.creditMs -= passedMs
    if (nowMs < this.#askedMs + YIELD_MS / 4) return
    this.#askedMs = nowMs
    this.#member.options.notices.broadcast(CATCHING_UP)
  }

  /** How many instances a majority has executed, counting only other ready members; undefined if they are too few. */
  get #executedByMajority(): number | undefined {
    const { peers, quorums } = this.#member.core
    const ready = peers.others.filter(({ alive, refuses }) => alive && refuses !== Refuses.everything)
    return ready.map(({ executed }) => sumOf(executed)).sort((a, b) => b - a)[quorums.slow - 1]
  }

  /** Ends the measurements that are complete, and starts the next. Returns the age of the oldest one, in ms. */
  #measure(instances: number, nowMs: number): number {
    const { core, executor } = this.#member
    const [oldest] = this.#goals
    const executed = sumOf(core.executed.vector)
    const goals = executor.isBehind ? this.#goals.filter((goal) => executed < goal.instances) : []
    if (oldest === undefined || goals[0] !== oldest) {
      const tookMs = nowMs - (oldest?.sinceMs ?? nowMs)
      this.#keepsPace = tookMs <= this.#lastMs
      this.#lastMs = tookMs
    }
    const last = goals.at(-1)
    const isDue = last === undefined || (!this.isLagging && nowMs >= last.sinceMs + OVERLAP_MS)
    if (executor.isBehind && isDue) goals.push({ instances, sinceMs: nowMs, hasGap: false })
    this.#goals = goals
    return nowMs - (goals[0]?.sinceMs ?? nowMs)
  }

  #beginIfDue(lagMs: number, nowMs: number): void {
    const { history } = this
    const wasReady = this.#member.notReady === null
    if (wasReady && lagMs <= LAG_MS) return
    if (nowMs > history.behindMs + RELAPSE_MS) history.probationMs = 0
    if (wasReady) history.probationMs = Math.min(2 * history.probationMs || FIRST_PROBATION_MS, MAX_PROBATION_MS)
    // A member that returns after a restart or an outage is not known to be slow.
    this.#keepsPace = history.probationMs === 0
    if (this.#keepsPace) this.#lastMs = Number.POSITIVE_INFINITY
    // Keep only the oldest measurement: overlapping ones differ too little to show whether the lag still grows.
    this.#goals.length = 1
    this.isLagging = true
    this.#member.outages.onLag(wasReady)
  }
}

function sumOf(slots: Vector): number {
  return slots.reduce((sum, slot) => sum + slot, 0)
}
