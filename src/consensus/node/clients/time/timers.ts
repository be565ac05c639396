import { EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import { GroupReader } from '../../../execution/group-reader.ts'
import { encodeGroup } from '../../../execution/groups.ts'
import type { DueTimer, MachineTimers } from '../../../execution/machine.ts'
import { errorOf, ResultReader, Status } from '../../../execution/results.ts'
import { type GroupResponse, REPLICA_ITSELF, whenSettled } from '../../base/requests.ts'
import type { PartOptions, TurnPart } from '../../base/turn-part.ts'
import type { Proposals } from '../writes/proposals.ts'
import type { AgreedTime } from './agreed-time.ts'
import { DueShares, type DueSharesOptions } from './due-shares.ts'

/** The timers per round. A client may wait for the rounds of all members, and a timer costs as much as a call. */
const ROUND = 8

/** Members that are farther apart get this many more per ms of distance, up to what always fits into a group. */
const ROUND_PER_MS = 2
const MAX_ROUND = 200

/** After a round, the member pauses for as long as that took, up to this time, to leave CPU time for clients. */
const MAX_REST_MS = 25

/** The maximum number of timers that one turn checks. */
const MAX_CHECKS = 2000

/** The pause after a refusal, and for each turn of an iteration that has found nothing for this member. */
const CHECK_MS = 10

/** Timers that lack room in the store are tried again after a time that doubles from the first to the second. */
const MIN_BACKOFF_MS = 100
const MAX_BACKOFF_MS = 3200

interface TimersOptions
  extends Omit<DueSharesOptions, 'core'>,
    Pick<PartOptions, 'core' | 'machine' | 'identity' | 'logger' | 'notReady' | 'arm'> {
  readonly time: Pick<AgreedTime, 'now' | 'passed'>
  readonly proposals: Pick<Proposals, 'submit'>
}

/** A command for a timer: the one that fires it, or the one that marks it as failed for this reason. */
interface Attempt {
  readonly timer: DueTimer
  readonly reason: string | null
  readonly command: Uint8Array
}

/**
 * Proposes the commands that fire the due timers of the state. The members share them as they do expiries. But a timer
 * runs code of the application, so a round is admitted like a client's group: it has an allowance, observes the memory
 * limit, and is refused in a read-only epoch.
 *
 * A timer that fails is rolled back, and a second command marks it. The text of an error may differ between replicas,
 * and the limits are those of the proposer, so the mark must come through the log. Nothing here needs to survive:
 * whatever is lost leaves the timer pending, and the next iteration finds it.
 */
export class Timers implements TurnPart {
  readonly #options: TimersOptions
  readonly #shares: DueShares
  readonly #group = new GroupReader()
  /** The earliest time of the next check. */
  #nextCheckMs = 0
  /** The rest of the current iteration; null between two iterations. */
  #walk: Iterator<DueTimer | null> | null = null
  /** The turns in a row that have found nothing to propose. */
  #idleTurns = 0
  #isRunning = false
  /** The marks for the next round. */
  #failures: Attempt[] = []
  /** The ids of the timers that have lacked room, and are left out until {@link #retryMs}. */
  readonly #postponed = new Set<number>()
  #retryMs = 0
  #backoffMs = MIN_BACKOFF_MS

  constructor(options: TimersOptions) {
    this.#options = options
    this.#shares = new DueShares(options)
  }

  /** Undefined while none may run, or the state is released. */
  get #timers(): MachineTimers | undefined {
    const { identity, machine } = this.#options
    return identity.members.isReadOnly ? undefined : machine.keyspace?.timers
  }

  get hasWork(): boolean {
    return this.#shares.isDue || (this.#timers?.nextMs ?? Number.POSITIVE_INFINITY) < Number.POSITIVE_INFINITY
  }

  get dueMs(): number {
    const { time, clock } = this.#options
    const nextMs = this.#timers?.nextMs ?? Number.POSITIVE_INFINITY
    const timeMs = nextMs === Number.POSITIVE_INFINITY ? null : time.now()
    return timeMs === null ? Number.POSITIVE_INFINITY : Math.max(clock.now() + nextMs - timeMs, this.#nextCheckMs, 1)
  }

  turned(nowMs: number): void {
    if (this.#isRunning || nowMs < this.#nextCheckMs) return
    const { time, notReady, identity } = this.#options
    const [timers, passedMs] = [this.#timers, time.passed()]
    this.#shares.check(timers !== undefined && timers.nextMs <= passedMs, nowMs)
    if (timers === undefined || !this.#shares.isDue || notReady() !== null) {
      this.#walk = null
      this.#backoffMs = MIN_BACKOFF_MS
      return
    }
    if (this.#walk === null) {
      if (nowMs >= this.#retryMs) this.#postponed.clear()
      const isWanted = (hash: number, atMs: number, id: number) =>
        !this.#postponed.has(id) && this.#shares.isMine(hash, passedMs - atMs)
      this.#walk = timers.due(passedMs, identity.cluster, isWanted)[Symbol.iterator]()
    }
    const round = this.#next(this.#walk)
    this.#idleTurns = round.length > 0 ? 0 : this.#idleTurns + 1
    if (round.length > 0) this.#propose(round, nowMs)
    else if (this.#walk === null) {
      this.#nextCheckMs = nowMs + CHECK_MS * this.#idleTurns
      this.#idleTurns = 0
    }
  }

  #next(walk: Iterator<DueTimer | null>): Attempt[] {
    const max = Math.min(ROUND + ROUND_PER_MS * this.#options.core.peers.floorMs, MAX_ROUND)
    const round = this.#failures.splice(0, MAX_ROUND)
    // A new iteration would find the timers again that are about to be marked.
    if (round.length > 0) return round
    for (let checks = 0; checks < MAX_CHECKS && round.length < max; checks++) {
      const { done, value: timer } = walk.next()
      if (done === true) {
        this.#walk = null
        break
      }
      if (timer === null) continue
      round.push(timer.refusal === null ? { timer, reason: null, command: timer.fire } : failure(timer, timer.refusal))
    }
    return round
  }

  #propose(round: readonly Attempt[], nowMs: number): void {
    const { proposals, clock, arm } = this.#options
    const onResponse = (response: GroupResponse) => {
      const endedMs = clock.now()
      this.#isRunning = false
      this.#nextCheckMs = endedMs + (response.outcome === 'done' ? Math.min(endedMs - nowMs, MAX_REST_MS) : CHECK_MS)
      whenSettled(response, (settled) => {
        if (settled.outcome === 'done') this.#executed(round, new ResultReader(settled.results))
      })
    }
    try {
      const group = encodeGroup(round.map(({ command }) => command))
      proposals.submit(group, clock.now(), onResponse, REPLICA_ITSELF, undefined, 'timers')
      arm()
      this.#isRunning = true
    } catch (error) {
      if (!(error instanceof EpaxosError)) throw error
      this.#nextCheckMs = nowMs + CHECK_MS
    }
  }

  #executed(round: readonly Attempt[], results: ResultReader): void {
    for (const { timer, reason } of round) {
      results.next()
      const { status, result } = results
      if (status !== Status.applied && status !== Status.exceeded) continue
      const excess = errorOf(status, { result })
      const isFull = excess?.code === ErrorCode.memoryFull
      if (reason !== null) {
        if (isFull) this.#failures.push({ timer, reason, command: timer.fail('') })
        else if (excess === null && timer.hasFailed(result))
          this.#options.logger.warn({ timer: timer.name, error: reason }, 'a timer has failed, and is kept')
      } else if (isFull) this.#postpone(timer)
      else {
        const error = excess?.message ?? timer.errorOf(result)
        if (error !== null) this.#failures.push(failure(timer, error))
      }
    }
  }

  #postpone({ id }: DueTimer): void {
    if (this.#postponed.size === 0) this.#backoffMs = Math.min(2 * this.#backoffMs, MAX_BACKOFF_MS)
    this.#postponed.add(id)
    this.#retryMs = this.#options.clock.now() + this.#backoffMs
  }

  /** Called before a batch of the member in `row` executes. Expiries may precede a round in its batch. */
  executes(row: number, batch: Uint8Array): void {
    const group = this.#group
    for (let at = 0, left = 2; this.#shares.isDue && left > 0 && at < batch.length; at = group.end, left--) {
      group.reopen(batch, at)
      if (group.next() && this.#timers?.isTimerCommand(batch, group.commandStart, group.commandEnd))
        this.#shares.executes(row)
    }
  }
}

function failure(timer: DueTimer, reason: string): Attempt {
  return { timer, reason, command: timer.fail(reason) }
}
