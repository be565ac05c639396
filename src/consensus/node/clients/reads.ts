import type { Vector } from '../../engine/engine.ts'
import { FootprintBuilder, hashed } from '../../engine/footprint.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { type Budget, COMMAND_WORK } from '../../execution/batch-execution.ts'
import { GROUP_HEADER_BYTES, GroupReader } from '../../execution/groups.ts'
import { addFootprint, addTime, type Queries, refusalOf, type StateMachine } from '../../execution/machine.ts'
import { ResultWriter } from '../../execution/results.ts'
import type { Core } from '../../protocol/core.ts'
import type { ExecutedSet } from '../../protocol/executed.ts'
import type { Respond } from '../requests.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import type { VoidGroup } from './proposals.ts'
import { AppliedReads, isOneGroup, Line, MAX_OPEN_READS, type ReadGroup, StateRead } from './read-groups.ts'

/** Groups of queries that wait, at most. */
const MAX_OPEN_QUERIES = 1 << 12

/**
 * A group whose reads wait for so long is answered in parts: those that are done, and the others as `crowded`, so that
 * one key that somebody is still writing does not hold up the others.
 */
export const PARTS_AFTER_MS = 100

/** How many keys are remembered within a turn, so that reads of one key share everything. */
const LATELY = 1 << 10

/** How much of a turn queries take, and what has to be done for them. */
const QUERIES_MS = 5

/** How new the state must be for a query: as of now, or as of a token, or as it is. */
type Needed = 'linearizable' | Vector | 'stale'

interface ReadsOptions extends Pick<PartOptions, 'machine' | 'time' | 'clock' | 'arm' | 'requestTimeoutMs'> {
  readonly core: Pick<Core, 'read' | 'readUpTo' | 'countUnwritten'> & { readonly executed: Pick<ExecutedSet, 'vector'> }
}

/** A group of reads that the next epoch takes over. */
export interface CarriedReads extends VoidGroup {
  readonly isOrdered: boolean
}

/**
 * Reads without the log (protocol.md §7), from the state of this replica, between two commands of the log: when the
 * core says that the state is new enough for them.
 *
 * - Groups of commands that each read one key. The reads of one turn share one probe, and those of one key everything.
 * - Queries of the machine, which read any number of keys (`Queries`), after a read of everything: the state has
 *   whatever was answered anywhere before the query came. So each key is read linearizably. But two writes that do not
 *   interfere may be seen in opposite orders at two replicas.
 */
export class Reads implements TurnPart {
  /** How groups of the first kind ended; `inParts`: because a key took long. */
  readonly counts = { answered: 0, inParts: 0, timedOut: 0, abandoned: 0, refused: 0 }
  readonly #options: ReadsOptions
  readonly #reader = new GroupReader()
  readonly #footprint = new FootprintBuilder()
  readonly #applied: AppliedReads
  /** The lanes of the keys of one group. */
  #lanes = new Uint32Array(64)
  #turn = 0
  /** What no probe was sent for yet: the keys of this turn, and its queries. */
  #gathered: StateRead[] = []
  #all: StateRead | null = null
  /** By a part of the hash: the last key that had it, of whichever turn. */
  readonly #lately: (StateRead | undefined)[] = new Array(LATELY).fill(undefined)
  #upTo: { readonly read: StateRead; readonly vector: Vector }[] = []
  readonly #keys = new Line('reads', MAX_OPEN_READS)
  /** Groups that can be answered, and the first of them that was not. */
  readonly #ready: ReadGroup[] = []
  #next = 0
  readonly #queries = new Line('queries', MAX_OPEN_QUERIES)
  readonly #readyQueries: ReadGroup[] = []
  /** The group that is being answered, at the next query; null if none was begun. */
  #present: ReadGroup | null = null
  readonly #answering = new GroupReader()
  readonly #answers = new ResultWriter()
  readonly #answerer: Pick<StateMachine, 'apply'> = {
    apply: (bytes, start, end, result) => this.#machineQueries.evaluate(bytes, start, end, result),
  }
  /** A group waits: turns call this part. */
  hasWork = false

  constructor(options: ReadsOptions) {
    this.#options = options
    this.#applied = new AppliedReads(options.machine)
  }

  /** Groups of the first kind that are not answered. */
  get waiting(): number {
    return this.#keys.groups.size
  }

  get dueMs(): number {
    return this.hasWork ? 0 : Number.POSITIVE_INFINITY
  }

  /** Whether {@link run} has work to do. */
  get pending(): boolean {
    return this.#next < this.#ready.length
  }

  /**
   * Takes a group, fills in the time, and copies its bytes; then `respond` is called exactly once, later. Returns false
   * if it is not a group of commands that each read one key and nothing else. Throws an `EpaxosError` for a group that
   * is refused.
   * @param upTo the state must contain every instance up to there, and nobody is asked; null to ask a quorum
   * @param isOrdered the reads take effect in their order: see `ReadMode`
   */
  submit(bytes: Uint8Array, nowMs: number, upTo: Vector | null, respond: Respond, isOrdered = false): boolean {
    if (!this.#readsSingleKeys(bytes, this.#options.time)) return false
    this.#add(bytes, nowMs, upTo, respond, isOrdered)
    return true
  }

  /** Like {@link submit}, for a group of the previous epoch. It keeps its stamp: the time may not be known yet. */
  takeOver({ group, deadlineMs, isOrdered }: CarriedReads, respond: Respond): void {
    this.#readsSingleKeys(group, null)
    this.#add(group, deadlineMs - this.#options.requestTimeoutMs, null, respond, isOrdered)
  }

  /** Adds the group that {@link #readsSingleKeys} has opened. */
  #add(bytes: Uint8Array, nowMs: number, upTo: Vector | null, respond: Respond, isOrdered: boolean): void {
    const { count } = this.#reader
    let group: ReadGroup
    try {
      group = this.#keys.add(bytes, nowMs, respond, count)
    } catch (error) {
      this.counts.refused++
      throw error
    }
    if (isOrdered && count > 1) group.orderedSince = this.#options.core.executed.vector
    for (let i = 0; i < count; i++) {
      const lo = this.#lanes[2 * i] as number
      const hi = this.#lanes[2 * i + 1] as number
      group.reads.push(upTo === null ? this.#keyRead(lo, hi, group) : this.#readUpTo(lo, hi, group, upTo))
    }
    this.hasWork = true
    if (count === 0) this.#ready.push(group)
  }

  /** Opens the group, and puts the hashes of its keys into `#lanes`. Stamps it unless `time` is null. */
  #readsSingleKeys(bytes: Uint8Array, time: PartOptions['time'] | null): boolean {
    const reader = this.#reader
    if (!isOneGroup(reader, bytes)) return false
    if (2 * reader.count > this.#lanes.length) this.#lanes = new Uint32Array(4 * reader.count)
    const keys = this.#footprint
    const { machine } = this.#options
    while (reader.next()) {
      keys.clear()
      addFootprint(machine, bytes, reader.commandStart, reader.commandEnd, keys)
      if (!keys.isOneRead()) return false
      // `hashed` stays as it is.
      if (time !== null) addTime(machine, bytes, reader.commandStart, reader.commandEnd, time)
      this.#lanes[2 * reader.index] = hashed.lo
      this.#lanes[2 * reader.index + 1] = hashed.hi
    }
    return true
  }

  /** Most reads of a key in one turn share one; a few may have one of their own. */
  #keyRead(lo: number, hi: number, group: ReadGroup): StateRead {
    const known = this.#lately[lo % LATELY]
    if (known !== undefined && known.turn === this.#turn && known.lo === lo && known.hi === hi) {
      known.add(group)
      return known
    }
    const read = new StateRead(lo, hi, false, this.#turn, group, this.#ready)
    this.#lately[lo % LATELY] = read
    this.#gathered.push(read)
    return read
  }

  #readUpTo(lo: number, hi: number, group: ReadGroup, vector: Vector): StateRead {
    const read = new StateRead(lo, hi, false, this.#turn, group, this.#ready)
    this.#upTo.push({ read, vector })
    return read
  }

  /** Whether the group begins with a query: then it must hold nothing else. */
  asks(group: Uint8Array): boolean {
    const { queries } = this.#options.machine
    return queries?.has(group, GROUP_HEADER_BYTES + (group[5] as number) + 4) === true
  }

  /**
   * Takes a group that {@link asks}, and copies its bytes; then `respond` is called exactly once, later. Throws an
   * `EpaxosError` for a group that is refused.
   */
  query(bytes: Uint8Array, needed: Needed, respond: Respond): void {
    this.#checkQueries(bytes)
    const group = this.#queries.add(bytes, this.#options.clock.now(), respond)
    this.hasWork = true
    if (needed === 'stale') {
      group.left = 0
      this.#readyQueries.push(group)
    } else if (needed === 'linearizable' && this.#all !== null) this.#all.add(group)
    else {
      const read = new StateRead(0, 0, true, this.#turn, group, this.#readyQueries)
      if (needed === 'linearizable') this.#all = read
      else this.#upTo.push({ read, vector: needed })
    }
  }

  get #machineQueries(): Queries {
    return this.#options.machine.queries as Queries
  }

  #checkQueries(bytes: Uint8Array): void {
    const reader = this.#reader
    if (!isOneGroup(reader, bytes)) throw new EpaxosError(ErrorCode.malformed, 'not one group of queries')
    while (reader.next()) {
      const { commandStart, commandEnd } = reader
      if (commandStart === commandEnd || !this.#machineQueries.has(bytes, commandStart)) {
        throw new EpaxosError(ErrorCode.badCommand, 'a group of queries holds nothing else')
      }
      try {
        this.#machineQueries.prepare(bytes, commandStart, commandEnd)
      } catch (cause) {
        throw refusalOf(cause)
      }
    }
  }

  /** In each turn: one probe for everything that has arrived; what arrives from now on needs another one. */
  turn(): void {
    const { core } = this.#options
    const [gathered, all, upTo] = [this.#gathered, this.#all, this.#upTo]
    this.#forgetGathered()
    if (gathered.length > 0) core.read(gathered)
    if (all !== null) core.read([all])
    for (const { read, vector } of upTo) core.readUpTo(read, vector)
  }

  #forgetGathered(): void {
    if (this.#gathered.length > 0) this.#gathered = []
    if (this.#upTo.length > 0) this.#upTo = []
    this.#all = null
    this.#turn++
  }

  /** Applies the commands of groups that can be answered, until the budget is spent. */
  run(budget: Budget): void {
    while (this.pending && !budget.spent) {
      const group = this.#ready[this.#next++] as ReadGroup
      if (!group.open) continue
      if (group.left === 0) this.counts.answered++
      else this.counts.inParts++
      const { bytes, reads, respond } = group
      this.#close(group)
      const results = this.#applied.apply(bytes, reads, this.#countInOrder(group))
      budget.spend((reads.length - 1) * COMMAND_WORK + bytes.length + this.#applied.work)
      respond({ outcome: 'done', results })
    }
    // While there are always more, those that were answered must go, too.
    if (this.pending && 2 * this.#next < this.#ready.length) return
    this.#ready.splice(0, this.#next)
    this.#next = 0
    this.#look()
  }

  /**
   * How many reads of the group may be applied now. A read whose key was not written since the probe takes effect at
   * the time of the probe. The first other read takes effect later, so the probe is too old for the reads behind it.
   */
  #countInOrder({ reads, orderedSince }: ReadGroup): number {
    return orderedSince === null ? reads.length : this.#options.core.countUnwritten(reads, orderedSince) + 1
  }

  /** Answers queries for a while, at the end of a turn: what is answered here is sent with the next one. */
  background(): void {
    if (this.#readyQueries.length === 0) return
    const { clock, arm } = this.#options
    const endMs = clock.now() + QUERIES_MS
    while (this.#readyQueries.length > 0 && this.#goOn(this.#readyQueries[0] as ReadGroup, endMs)) {
      this.#readyQueries.shift()
    }
    arm()
  }

  /** Returns whether the group is answered. */
  #goOn(group: ReadGroup, endMs: number): boolean {
    const { bytes, respond } = group
    const { clock } = this.#options
    const [reader, results] = [this.#answering, this.#answers]
    if (this.#present !== group) {
      this.#present = group
      reader.reopen(bytes, 0)
      results.take()
      results.beginGroup()
      reader.next()
    }
    while (reader.index < reader.count) {
      if (clock.now() >= endMs) return false
      const { commandStart, commandEnd } = reader
      try {
        const steps = this.#machineQueries.prepare(bytes, commandStart, commandEnd)
        if (steps !== null) for (const _ of steps) if (clock.now() >= endMs) return false
        results.read(this.#answerer, bytes, commandStart, commandEnd)
      } catch (error) {
        results.fail(error)
      }
      reader.next()
    }
    results.endGroup()
    this.#present = null
    this.#close(group)
    respond({ outcome: 'done', results: results.take() })
    return true
  }

  poll(nowMs: number): void {
    const { requestTimeoutMs } = this.#options
    for (const group of this.#keys.groups) {
      const waitedMs = nowMs - group.sinceMs
      if (waitedMs < PARTS_AFTER_MS) break
      // Also one that could be answered, if the epoch is closed: that of the next one has to be read.
      if (waitedMs >= requestTimeoutMs) {
        this.counts.timedOut++
        this.#close(group)
        group.respond({ outcome: 'unknown', code: ErrorCode.timeout, message: 'not answered in time' })
      } else if (group.left > 0 && group.left < group.reads.length && !group.inParts) {
        group.inParts = true
        this.#ready.push(group)
      }
    }
    // While the disk is full there are no turns.
    this.background()
    for (const group of this.#queries.groups) {
      if (nowMs - group.sinceMs < requestTimeoutMs) break
      if (group.left > 0) this.#refuse(group, ErrorCode.timeout, 'the state was not new enough in time')
    }
  }

  /**
   * The epoch is closed: the next one has to be asked (protocol.md §11). Returns the groups of the first kind; the
   * others are refused when the member ends.
   */
  handOver(): CarriedReads[] {
    const { requestTimeoutMs } = this.#options
    this.#forget()
    return [...this.#keys.groups].map((group) => {
      this.#close(group)
      const deadlineMs = group.sinceMs + requestTimeoutMs
      return { group: group.bytes, deadlineMs, waiters: [group.respond], isOrdered: group.orderedSince !== null }
    })
  }

  /** Queries are refused: another replica may be asked. */
  abandon(code: ErrorCode, message: string): void {
    this.#forget()
    // Whoever hears it may ask anew at once: that waits for the next turn.
    const [keys, queries] = [[...this.#keys.groups], [...this.#queries.groups]]
    for (const group of keys) {
      this.counts.abandoned++
      this.#close(group)
      group.respond({ outcome: 'unknown', code, message })
    }
    for (const group of queries) this.#refuse(group, ErrorCode.notReady, message)
  }

  #forget(): void {
    this.#forgetGathered()
    this.#ready.length = this.#readyQueries.length = this.#next = 0
    this.#present = null
  }

  #refuse(group: ReadGroup, code: ErrorCode, message: string): void {
    this.#close(group)
    group.respond({ outcome: 'refused', code, message })
  }

  #close(group: ReadGroup): void {
    group.line.close(group)
    this.#look()
  }

  #look(): void {
    this.hasWork = this.pending || this.#keys.groups.size + this.#queries.groups.size > 0
  }
}
