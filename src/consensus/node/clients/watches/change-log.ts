import { copyBytes, equalBytes, latin1, readU32 } from '../../../../core/base/bytes.ts'
import type { ChunkWriter } from '../../../../core/base/chunks.ts'
import { Slab } from '../../../../core/base/slab.ts'
import { ExecutedSet } from '../../../../core/protocol/executed.ts'
import type { ExecutedView } from '../../../../core/protocol/handle.ts'
import type { ChangeGap, Watchable } from '../../../execution/machine.ts'
import { CHANGE_HEADER_BYTES, ChangeType, changeEnd, writeChangeHeader } from '../../../execution/watch.ts'

/** The memory overhead per instance, in addition to its changes. */
const BLOCK_BYTES = 200

/** The limit for an instance's changes, which a watch response carries whole. An instance puts at most 4 MiB. */
const MAX_BLOCK_BYTES = 7 << 20

/** If an instance's changes are too large, its large values are dropped. Values up to this size always stay. */
const SMALL_VALUE_BYTES = 64

const NOTHING = new Uint8Array(0)
const NO_GAPS: readonly ChangeGap[] = []

/** The changes that an executed instance made, in order. */
export interface Block {
  readonly row: number
  readonly slot: number
  /** The changes, encoded as in a watch response. A put whose value was dropped has the type `compacted`. */
  readonly changes: Uint8Array
  /** The common prefix of the keys whose changes did not fit even without their values; null if there are none. */
  readonly lost: Uint8Array | null
  /** The sets of keys that the instance has changed without reporting each change. */
  readonly gaps: readonly ChangeGap[]
}

/** The blocks of one epoch, a period with the same members. Each epoch numbers its rows and slots by itself. */
export interface Span {
  readonly epoch: number
  /** The position of its first block, which may have been evicted. */
  readonly start: number
  /** The instances of the epoch that executed before the first block that is left. */
  readonly evicted: ExecutedSet
  /** The span that begins where this one ends; null for the current epoch. */
  next: Span | null
}

/**
 * The recent key changes on one replica, per instance, in local execution order. Instances without changes are
 * included, so that the log always knows exactly which instances it has evicted.
 */
export class ChangeLog {
  /** The epochs in the log, latest first. */
  readonly spans: Span[] = []
  /** The position of the first block. Each block takes one position. */
  first = 0
  /** The position after the last block. */
  end = 0
  readonly #blocks: Block[] = []
  readonly #slab = new Slab()
  #bytes = 0
  /** The changes of the instance that is executing. */
  #open = new Uint8Array(1 << 12)
  #openBytes = 0
  #openGaps = NO_GAPS
  #openLost: Uint8Array | null = null
  /** Values above this size are dropped from the changes of the executing instance. */
  #maxValueBytes = MAX_BLOCK_BYTES

  readonly #limitBytes: number

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes
  }

  /**
   * Begins the span of an epoch. The log must have all instances up to the end of the previous epoch, if any.
   *
   * @param executed the instances of the epoch that have executed so far
   */
  enter(epoch: number, executed: ExecutedView): void {
    const { vector } = executed
    const span = { epoch, start: this.end, evicted: new ExecutedSet(vector.length), next: null }
    span.evicted.restore(
      vector,
      vector.map((_, row) => executed.beyond(row)),
    )
    if (this.spans[0] !== undefined) this.spans[0].next = span
    this.spans.unshift(span)
  }

  /** @param position at least {@link first}, and below {@link end} */
  at(position: number): Block {
    return this.#blocks[position - this.first] as Block
  }

  /** Records a change by the executing instance, of the key `key[start, end)` to the value `value[from, to)`. */
  add(type: number, key: Uint8Array, start: number, end: number, value: Uint8Array, from: number, to: number): void {
    const valueAt = CHANGE_HEADER_BYTES + end - start
    let length = to - from > this.#maxValueBytes ? 0 : to - from
    while (this.#openBytes + valueAt + length > MAX_BLOCK_BYTES) {
      if (this.#maxValueBytes === SMALL_VALUE_BYTES) return this.#lose(key, start, end)
      this.#dropLargeValues()
      if (length > this.#maxValueBytes) length = 0
    }
    const at = this.#openBytes
    this.#reserve(at + valueAt + length)
    writeChangeHeader(this.#open, at, length < to - from ? ChangeType.compacted : type, end - start, length)
    copyBytes(key, start, end, this.#open, at + CHANGE_HEADER_BYTES)
    copyBytes(value, from, from + length, this.#open, at + valueAt)
    this.#openBytes = at + valueAt + length
  }

  /** Records that the executing instance has changed keys without reporting them. */
  addGap(gap: ChangeGap): void {
    this.#openGaps = [...this.#openGaps.filter(({ name }) => latin1(name) !== latin1(gap.name)), gap]
  }

  /** Whether the executing instance may have changed a key with the prefix. */
  isChanging(prefix: Uint8Array): boolean {
    for (let at = 0; at < this.#openBytes; at = changeEnd(this.#open, at))
      if (hasPrefix(this.#open, at, prefix)) return true
    return this.#openLost !== null || this.#openGaps.length > 0
  }

  executed(row: number, slot: number): void {
    const changes = this.#openBytes === 0 ? NOTHING : this.#slab.copy(this.#open.subarray(0, this.#openBytes))
    this.#openBytes = 0
    this.#blocks.push({ row, slot, changes, lost: this.#openLost, gaps: this.#openGaps })
    this.#openLost = null
    this.#maxValueBytes = MAX_BLOCK_BYTES
    this.#openGaps = NO_GAPS
    this.end++
    this.#bytes += BLOCK_BYTES + changes.length
    if (this.#bytes > this.#limitBytes) this.#evict()
  }

  /** Evicts many blocks at once, because shifting the remaining ones is slow. */
  #evict(): void {
    let count = 0
    let span = this.spans.at(-1) as Span
    for (; this.#bytes > this.#limitBytes * 0.9; count++) {
      const { row, slot, changes } = this.#blocks[count] as Block
      for (; span.next?.start === this.first + count; span = span.next) this.spans.pop()
      span.evicted.add(row, slot)
      this.#bytes -= BLOCK_BYTES + changes.length
    }
    this.#blocks.splice(0, count)
    this.first += count
  }

  #reserve(size: number): void {
    if (size <= this.#open.length) return
    const larger = new Uint8Array(Math.max(2 * this.#open.length, size))
    larger.set(this.#open.subarray(0, this.#openBytes))
    this.#open = larger
  }

  /**
   * Halves the size limit on the values of the executing instance, and drops those above it. Because it halves, this
   * runs at most 17 times for one instance.
   */
  #dropLargeValues(): void {
    this.#maxValueBytes = Math.max(this.#maxValueBytes >>> 1, SMALL_VALUE_BYTES)
    const open = this.#open
    let kept = 0
    for (let at = 0, next = 0; at < this.#openBytes; at = next) {
      next = changeEnd(open, at)
      if (readU32(open, at + 5) > this.#maxValueBytes)
        writeChangeHeader(open, at, ChangeType.compacted, readU32(open, at + 1), 0)
      const end = changeEnd(open, at)
      if (kept < at) open.copyWithin(kept, at, end)
      kept += end - at
    }
    this.#openBytes = kept
  }

  #lose(key: Uint8Array, start: number, end: number): void {
    const lost = this.#openLost ?? Uint8Array.from(key.subarray(start, end))
    let length = 0
    while (length < lost.length && start + length < end && lost[length] === key[start + length]) length++
    this.#openLost = length < lost.length ? lost.slice(0, length) : lost
  }
}

/** Whether the key of the change that starts at `at` has the prefix. */
function hasPrefix(block: Uint8Array, at: number, prefix: Uint8Array): boolean {
  const start = at + CHANGE_HEADER_BYTES
  return equalBytes(block, start, start + Math.min(readU32(block, at + 1), prefix.length), prefix, 0, prefix.length)
}

/**
 * Copies the changes of a block whose keys have the prefix, except those that the state machine hides. Returns false if
 * one of them may be missing, or lacks its value.
 */
export function copyChanges(
  { changes, lost }: Block,
  prefix: Uint8Array,
  out: ChunkWriter,
  keys: Pick<Watchable, 'hides'>,
): boolean {
  if (lost?.every((byte, i) => i >= prefix.length || byte === prefix[i])) return false
  for (let at = 0; at < changes.length; at = changeEnd(changes, at)) {
    if (!hasPrefix(changes, at, prefix)) continue
    const keyStart = at + CHANGE_HEADER_BYTES
    if (keys.hides(prefix, changes, keyStart, keyStart + readU32(changes, at + 1))) continue
    if (changes[at] === ChangeType.compacted) return false
    out.bytes(changes, at, changeEnd(changes, at))
  }
  return true
}
