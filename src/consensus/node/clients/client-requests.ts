import { decodeToken, encodeToken } from '../../codec/token.ts'
import type { Vector } from '../../engine/engine.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../errors.ts'
import type { Executor } from '../../execution/executor.ts'
import { isWatch } from '../../execution/watch.ts'
import { Durations } from '../../metrics/durations.ts'
import type { Numbers } from '../../metrics/numbers.ts'
import type { Core } from '../../protocol/core.ts'
import { type Clock, realClock } from '../clock.ts'
import { type Consistency, type ReadMode, type Respond, refusalBy } from '../requests.ts'
import type { AgreedTime } from './agreed-time.ts'
import type { Expiries } from './expiries.ts'
import type { Proposals } from './proposals.ts'
import type { Freshness } from './readiness.ts'
import type { Reads } from './reads.ts'
import type { StaleReads } from './stale-reads.ts'
import type { TimeHold } from './time-hold.ts'
import type { Watches } from './watches.ts'

/** What answers clients in one epoch: parts of its member. */
export interface Answering {
  readonly core: Pick<Core, 'executed' | 'quorums'>
  readonly executor: Pick<Executor, 'unfinished'>
  readonly expiries: Pick<Expiries, 'before'>
  readonly proposals: Proposals
  readonly reads: Reads
  readonly staleReads: StaleReads
  readonly time: Pick<AgreedTime, 'knownUntilMs'>
  readonly timeHold: TimeHold
  readonly watches: Watches
  readonly freshness: Freshness
  readonly epoch: number
  /** Null before the cluster is founded. */
  readonly clusterId: string | null
  /** Only stale reads are answered: the disk is full. */
  readonly suspended: boolean
  /** Schedules a turn. */
  arm(): void
}

/** Whether a replica answers clients, in whichever epoch: null if it does, otherwise why not. */
interface Willing {
  readonly notReady: string | null
  /** The same for reads that need no quorum. */
  readonly notReadable: string | null
}

/**
 * The one way of clients' requests into a replica, over all its epochs. A request is refused here, or goes to the part
 * that answers it. The answer comes back in this order:
 *
 * 1. `Executor` has executed an instance of this replica, and gives its results to `Proposals.executed`. Without the
 *    log, the core says that the state may be read, and `Reads` applies the commands to it.
 * 2. `Member` has them answered in its turn, as far as the budget goes: `Proposals.run`, `Reads.run`,
 *    `StaleReads.run`. If the epoch ends before, its successor takes the request over.
 * 3. `AnswerCounts` counts the answer.
 * 4. The front end's `respond` encodes it. At the end of the turn (`Requests.onTurn`) servers send what has gathered.
 */
export class ClientRequests {
  readonly answers = new AnswerCounts()
  readonly #replica: Willing
  readonly #clock: Clock
  #answering: Answering | null = null

  constructor(replica: Willing, clock: Clock) {
    this.#replica = replica
    this.#clock = clock
  }

  /** An epoch begins: from now on its member answers. */
  begin(answering: Answering): void {
    this.#answering = answering
  }

  submit(group: Uint8Array, respond: Respond): void {
    this.read(group, 'log', respond)
  }

  read(group: Uint8Array, mode: ReadMode, respond: Respond, min = ''): void {
    const consistency = mode === 'ordered' ? 'linearizable' : mode
    const counted = this.answers.counted(respond)
    const isWatching = isWatch(group)
    const reason = this.#whyNot(isWatching ? 'linearizable' : consistency)
    if (reason !== null) return counted({ outcome: 'refused', code: ErrorCode.notReady, message: reason })
    const answering = this.#answering as Answering
    const isQuery = !isWatching && answering.reads.asks(group)
    // Mostly answered before this returns.
    if (consistency === 'stale' && !isWatching && !isQuery) return answering.staleReads.submit(group, counted)
    const nowMs = this.#clock.now()
    const isSteady = nowMs <= answering.time.knownUntilMs && answering.timeHold.heldBytes === 0
    try {
      if (isWatching) answering.watches.submit(group, counted)
      else if (isQuery) ask(answering, group, consistency, counted, min)
      else if (isSteady) this.#give(answering, group, mode, counted, min, nowMs)
      else this.#giveOrHold(answering, group, mode, counted, min, nowMs)
    } catch (error) {
      return counted(refusalBy(error))
    }
    answering.arm()
  }

  /** See `Replica.readStale`. */
  readStale(command: Uint8Array): Uint8Array {
    const reason = this.#whyNot('stale')
    if (reason !== null) throw new CommandError(ErrorCode.notReady, 'refused', reason)
    return (this.#answering as Answering).staleReads.read(command)
  }

  get token(): string {
    if (this.#answering === null) return ''
    const { core, executor, clusterId, epoch } = this.#answering
    if (clusterId === null) return ''
    const frontier = [...core.executed.frontier]
    // Some of its commands have been applied: reads may have seen them.
    const { unfinished } = executor
    if (unfinished !== null) {
      const { row, slot } = unfinished
      frontier[row] = Math.max(frontier[row] as number, slot)
    }
    return encodeToken({ clusterId, epoch }, frontier)
  }

  get ageMs(): number | null {
    return this.#answering?.freshness.ageMs(this.#clock.now()) ?? null
  }

  /** Null if such a request is taken now; otherwise why not. Nobody asks again behind it. */
  #whyNot(consistency: Consistency): string | null {
    if (consistency === 'log' || consistency === 'linearizable') return this.#replica.notReady
    const reason = this.#replica.notReadable
    return reason === null && consistency === 'min' && this.#answering?.suspended === true ? 'the disk is full' : reason
  }

  /** Throws an `EpaxosError` if the request is refused at once; otherwise `respond` is called later. */
  #giveOrHold(to: Answering, group: Uint8Array, mode: ReadMode, respond: Respond, min: string, nowMs: number): void {
    // A `min` read needs no quorum, and a replica without one would wait for the time in vain.
    const mayHold = mode !== 'min' || this.#replica.notReady === null
    if (!mayHold || !to.timeHold.mustHold(group, mode === 'log'))
      return this.#give(to, group, mode, respond, min, nowMs)
    to.timeHold.hold(group, respond, (copy) => this.#give(to, copy, mode, respond, min, nowMs))
  }

  /** @param nowMs when the request arrived: its timeout counts from then */
  #give(to: Answering, group: Uint8Array, mode: ReadMode, respond: Respond, min: string, nowMs: number): void {
    if (mode === 'min') {
      if (to.reads.submit(group, nowMs, upTo(to, min), respond)) return
      throw new EpaxosError(ErrorCode.badCommand, 'a min read is of commands that each read one key')
    }
    // Several keys at once, or of a machine that names no key: only the log orders that. And whoever reads a key whose
    // time is over ends it there, before he reads.
    const isQuorumRead = mode !== 'log' && to.expiries.before(group) === null
    if (isQuorumRead && to.reads.submit(group, nowMs, null, respond, mode === 'ordered')) return
    to.proposals.submit(group, nowMs, respond)
  }
}

/** The same for queries. */
function ask(to: Answering, group: Uint8Array, consistency: Consistency, respond: Respond, min: string): void {
  if (consistency === 'log') throw new EpaxosError(ErrorCode.badCommand, 'a query does not go through the log')
  if (to.suspended) throw new EpaxosError(ErrorCode.notReady, 'the disk is full')
  to.reads.query(group, consistency === 'min' ? upTo(to, min) : consistency, respond)
}

/** What is missing here comes by itself, or the read ends at its deadline. */
function upTo({ clusterId, epoch, core }: Answering, token: string): Vector {
  return decodeToken(token, { clusterId: clusterId ?? '', epoch }, core.quorums.replicas)
}

/** Counts how groups of commands are answered, and how long those that are done take. */
class AnswerCounts {
  readonly #durations = new Durations()
  #done = 0
  // Rates need a 0 before the first one.
  readonly #refused = new Map<string, number>([
    ['busy', 0],
    ['not_ready', 0],
    ['disk_full', 0],
  ])
  readonly #unknown = new Map<string, number>([['timeout', 0]])

  counted(respond: Respond): Respond {
    const sinceMs = realClock.now()
    return (answer) => {
      if (answer.outcome === 'done') {
        this.#done++
        this.#durations.add(realClock.now() - sinceMs)
      } else {
        const counts = answer.outcome === 'refused' ? this.#refused : this.#unknown
        counts.set(answer.code, (counts.get(answer.code) ?? 0) + 1)
      }
      respond(answer)
    }
  }

  get numbers(): Pick<Numbers, 'done' | 'refused' | 'unknown' | 'answerMs'> {
    const [refused, unknown] = [Object.fromEntries(this.#refused), Object.fromEntries(this.#unknown)]
    return { done: this.#done, refused, unknown, answerMs: this.#durations }
  }
}
