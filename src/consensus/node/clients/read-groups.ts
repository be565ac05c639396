import type { Vector } from '../../engine/engine.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { Prefetcher } from '../../execution/batch-execution.ts'
import { GroupKind, GroupReader } from '../../execution/groups.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { NOTHING, ResultWriter, Status } from '../../execution/results.ts'
import type { Read } from '../../protocol/open-reads.ts'
import type { Respond } from '../requests.ts'

/** Commands that wait for their state; beyond it, reads are refused. A fraction of a second of a busy replica. */
export const MAX_OPEN_READS = 1 << 16

/** The bytes of all that waits, for each kind of reads. */
const MAX_OPEN_BYTES = 32 << 20

/**
 * A group is read in one turn. Once its reads have cost so many bytes, the others are `crowded`: a small command may
 * read many large values.
 */
const MAX_GROUP_WORK = 8 << 20

/** A read that its owner gave to the core. */
export interface OwnedRead extends Read {
  /** The state may be read for it. */
  finished(): void
}

/** A group of commands that is not answered. */
export interface ReadGroup {
  readonly bytes: Uint8Array
  readonly sinceMs: number
  readonly respond: Respond
  readonly line: Line
  /** As how many it counts there. */
  readonly count: number
  /** What it waits for: by command, or one for all queries. */
  readonly reads: StateRead[]
  /** Those of them that have not finished. */
  left: number
  open: boolean
  /** It has waited for so long that it is answered in part. */
  inParts: boolean
  /** The executed prefix before the probe was sent, if the reads must take effect in their order; otherwise null. */
  orderedSince: Vector | null
}

/** All reads of one key that arrived in one turn, mostly one; or all queries of a turn. */
export class StateRead implements OwnedRead {
  readonly lo: number
  readonly hi: number
  /** The turn in which it arrived. */
  readonly turn: number
  readonly everything: boolean
  done = false
  readonly #group: ReadGroup
  #others: ReadGroup[] | null = null
  readonly #ready: ReadGroup[]

  constructor(lo: number, hi: number, everything: boolean, turn: number, group: ReadGroup, ready: ReadGroup[]) {
    this.lo = lo
    this.hi = hi
    this.everything = everything
    this.turn = turn
    this.#group = group
    this.#ready = ready
  }

  add(group: ReadGroup): void {
    this.#others ??= []
    this.#others.push(group)
  }

  get wanted(): boolean {
    return this.#group.open || (this.#others?.some(({ open }) => open) ?? false)
  }

  finished(): void {
    this.done = true
    this.#finish(this.#group)
    if (this.#others !== null) for (const group of this.#others) this.#finish(group)
  }

  #finish(group: ReadGroup): void {
    if (--group.left === 0 && group.open) this.#ready.push(group)
  }
}

/** The groups of one kind that are not answered, in the order of their arrival. */
export class Line {
  readonly groups = new Set<ReadGroup>()
  readonly #name: string
  readonly #most: number
  #count = 0
  #bytes = 0

  constructor(name: string, most: number) {
    this.#name = name
    this.#most = most
  }

  /** Takes a group that counts as so many, and copies its bytes. Throws an `EpaxosError` with code `busy`. */
  add(bytes: Uint8Array, sinceMs: number, respond: Respond, count = 1): ReadGroup {
    if (this.#count + count > this.#most || this.#bytes + bytes.length > MAX_OPEN_BYTES) {
      throw new EpaxosError(ErrorCode.busy, `too many ${this.#name} are waiting`)
    }
    const group = {
      bytes: bytes.slice(),
      sinceMs,
      respond,
      line: this,
      count,
      reads: [],
      left: count,
      open: true,
      inParts: false,
      orderedSince: null,
    }
    this.groups.add(group)
    this.#count += count
    this.#bytes += bytes.length
    return group
  }

  close(group: ReadGroup): void {
    group.open = false
    if (!this.groups.delete(group)) return
    this.#count -= group.count
    this.#bytes -= group.bytes.length
  }
}

/** Applies groups of reads to the state as it is. */
export class AppliedReads {
  /** What the reads of the last group have cost, in bytes. */
  work = 0
  readonly #machine: StateMachine
  readonly #reader = new GroupReader()
  readonly #ahead: Prefetcher
  readonly #results = new ResultWriter()

  constructor(machine: StateMachine) {
    this.#machine = machine
    this.#ahead = new Prefetcher(machine)
  }

  /**
   * Applies the first `count` commands of a group that was opened before. The others are `crowded`, and so are those
   * that `reads` says are not done.
   */
  apply(bytes: Uint8Array, reads: readonly StateRead[] | null, count = Number.POSITIVE_INFINITY): Uint8Array {
    const [reader, results] = [this.#reader, this.#results]
    reader.reopen(bytes, 0)
    this.#ahead.begin(bytes)
    results.beginGroup()
    this.work = 0
    while (reader.next()) {
      this.#ahead.step()
      const { commandStart, commandEnd } = reader
      const isDone = reads === null || (reads[reader.index] as StateRead).done
      if (isDone && reader.index < count && this.work < MAX_GROUP_WORK) {
        this.work += results.read(this.#machine, bytes, commandStart, commandEnd)
      } else results.add(Status.crowded, NOTHING)
    }
    results.endGroup()
    return results.take()
  }
}

/** Opens the group, and returns whether the bytes are one group of commands and nothing else. */
export function isOneGroup(reader: GroupReader, bytes: Uint8Array): boolean {
  reader.open(bytes, 0)
  return reader.kind === GroupKind.commands && reader.end === bytes.length
}
