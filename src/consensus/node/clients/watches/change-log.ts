import { copyBytes, equalBytes, latin1, readU32 } from '../../../../core/base/bytes.ts'
import type { ChunkWriter } from '../../../../core/base/chunks.ts'
import { Slab } from '../../../../core/base/slab.ts'
import { ExecutedSet } from '../../../../core/protocol/executed.ts'
import type { ExecutedView } from '../../../../core/protocol/handle.ts'
import type { ChangeGap, Watchable } from '../../../execution/machine.ts'
import { CHANGE_HEADER_BYTES, ChangeType, writeChangeHeader } from '../../../execution/watch.ts'

/** The memory overhead per instance, in addition to its changes. */
const BLOCK_BYTES = 200

/**
 * The limit for the changes of one instance: a response carries them whole, and an instance has at most 4 MiB of puts.
 */
const MAX_BLOCK_BYTES = 7 << 20

const NOTHING = new Uint8Array(0)
const NO_GAPS: readonly ChangeGap[] = []

/** The changes that an executed instance made, in order. */
export interface Block {
  readonly row: number
  readonly slot: number
  /** The changes, encoded as in a watch response (execution/watch.ts). */
  readonly changes: Uint8Array
  readonly gaps: readonly ChangeGap[]
}

/** The blocks of one epoch. Rows and slots have a meaning only within it. */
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
  #isLost = false

  readonly #limitBytes: number

  constructor(limitBytes: number) {
    this.#limitBytes = limitBytes
  }

  /**
   * Adds the following blocks to an epoch. The log must have all instances up to the end of the previous one, if any.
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

  /** Records a change by the executing instance. A null value means that the key was removed. */
  changed(
    key: Uint8Array,
    start: number,
    end: number,
    value: Uint8Array | null,
    from: number,
    to: number,
    hasExpired: boolean,
  ): void {
    const size = CHANGE_HEADER_BYTES + end - start + to - from
    if (this.#openBytes + size > MAX_BLOCK_BYTES) this.#compact(size)
    if (this.#isLost) return
    const at = this.#openBytes
    this.#reserve(at + size)
    const type = value !== null ? ChangeType.put : hasExpired ? ChangeType.expired : ChangeType.delete
    writeChangeHeader(this.#open, at, type, end - start, to - from)
    copyBytes(key, start, end, this.#open, at + CHANGE_HEADER_BYTES)
    if (value !== null) copyBytes(value, from, to, this.#open, at + CHANGE_HEADER_BYTES + end - start)
    this.#openBytes = at + size
  }

  /** Records that the executing instance has changed keys without reporting them. */
  addGap(gap: ChangeGap): void {
    this.#openGaps = [...this.#openGaps.filter(({ name }) => latin1(name) !== latin1(gap.name)), gap]
  }

  /** Whether the executing instance may have changed a key with the prefix. */
  isChanging(prefix: Uint8Array): boolean {
    for (let at = 0; at < this.#openBytes; at = endOf(this.#open, at))
      if (hasPrefix(this.#open, at, prefix)) return true
    return this.#isLost || this.#openGaps.length > 0
  }

  /** Closes the block of an executed instance. Returns false if it had too many changes: the log then has a gap. */
  executed(row: number, slot: number): boolean {
    const changes = this.#openBytes === 0 ? NOTHING : this.#slab.copy(this.#open.subarray(0, this.#openBytes))
    this.#openBytes = 0
    this.#blocks.push({ row, slot, changes, gaps: this.#openGaps })
    this.#openGaps = NO_GAPS
    this.end++
    this.#bytes += BLOCK_BYTES + changes.length
    if (this.#bytes > this.#limitBytes) this.#evict()
    return !this.#isLost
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
   * Keeps only the last change of each key: repeated appends to a large value would otherwise take unbounded memory.
   */
  #compact(size: number): void {
    const last = new Map<string, Uint8Array>()
    for (const { key, change } of changesIn(this.#open.subarray(0, this.#openBytes))) {
      const name = latin1(key)
      last.delete(name)
      last.set(name, change.slice())
    }
    this.#openBytes = 0
    for (const change of last.values()) {
      this.#open.set(change, this.#openBytes)
      this.#openBytes += change.length
    }
    // Require half of the space to be free, so that the compaction is not repeated for each following change.
    if (this.#openBytes + size <= MAX_BLOCK_BYTES / 2) return
    this.#isLost = true
    this.#openBytes = 0
  }
}

/** Yields views of the changes of a block, each with its key. */
function* changesIn(block: Uint8Array): Iterable<{ readonly key: Uint8Array; readonly change: Uint8Array }> {
  for (let at = 0; at < block.length; at = endOf(block, at)) {
    const keyStart = at + CHANGE_HEADER_BYTES
    const keyEnd = keyStart + readU32(block, at + 1)
    yield { key: block.subarray(keyStart, keyEnd), change: block.subarray(at, endOf(block, at)) }
  }
}

/** Returns the end of the change that starts at `at`. */
function endOf(block: Uint8Array, at: number): number {
  return at + CHANGE_HEADER_BYTES + readU32(block, at + 1) + readU32(block, at + 5)
}

/** Whether the key of the change that starts at `at` has the prefix. */
function hasPrefix(block: Uint8Array, at: number, prefix: Uint8Array): boolean {
  const start = at + CHANGE_HEADER_BYTES
  return equalBytes(block, start, start + Math.min(readU32(block, at + 1), prefix.length), prefix, 0, prefix.length)
}

/** Copies the changes of a block whose keys have the prefix, except those that the state machine hides. */
export function copyChanges(
  block: Uint8Array,
  prefix: Uint8Array,
  out: ChunkWriter,
  keys: Pick<Watchable, 'hides'>,
): void {
  for (let at = 0; at < block.length; at = endOf(block, at)) {
    if (!hasPrefix(block, at, prefix)) continue
    const keyStart = at + CHANGE_HEADER_BYTES
    if (!keys.hides(prefix, block, keyStart, keyStart + readU32(block, at + 1))) out.bytes(block, at, endOf(block, at))
  }
}
