import { type ChunkReader, ChunkWriter } from '../../core/base/chunks.ts'
import { EVERYTHING, FootprintBuilder } from '../../core/engine/footprint.ts'
import { meter } from '../base/meter.ts'

/** The cost of looking up and storing the times of one hash of a footprint, in ns. */
const HASH_WORK = 400

/** Times in µs since 1970, by the two lanes of a hash as four UTF-16 code units. */
type Times = Map<string, number>

/** A command that asks for the time. */
export interface TimedCommand {
  /** The time that its replica has written into it, in µs since 1970. */
  readonly stampUs: number
  /** By how much its time must exceed those before it: 1 if it shows microseconds, and otherwise 0. */
  readonly stepUs: 0 | 1
  /** Adds all that it may access to a footprint. A command that writes nothing leaves no time behind. */
  readonly declare: (keys: FootprintBuilder) => void
}

const builder = new FootprintBuilder()

/**
 * Keeps the time from going back along commands that interfere, although they may execute in another order than they
 * were stamped in.
 *
 * It stores the latest times of the writers and of the readers of each hash of a footprint. So all that a command looks
 * up was stored by commands that are ordered with it; readers only raise a maximum, which commutes. A floor stands for
 * the entries that were folded. Only a command that is ordered with all that draw a time changes it.
 */
export class KeyTimes {
  /** The latest of all times, in µs. Only a read, or a command that may change the floor, may depend on it. */
  latestUs = 0
  /** The last result of {@link drawLocally}. It is not part of the state. */
  localUs = 0
  #floorUs = 0
  #written: Times = new Map()
  #read: Times = new Map()

  get size(): number {
    return this.#written.size + this.#read.size
  }

  /** Returns the time of a command in µs since 1970: its stamp, or that of an earlier command if that is later. */
  draw({ stampUs, stepUs, declare }: TimedCommand): number {
    declare(builder)
    const footprint = builder.take()
    const writes = footprint[0] as number
    if (writes >= EVERYTHING) {
      this.latestUs = Math.max(stampUs, this.latestUs + stepUs)
      this.fold()
      return this.latestUs
    }
    meter.spend(HASH_WORK * (footprint.length >>> 1))
    const written: string[] = []
    const read: string[] = []
    let afterUs = this.#floorUs
    for (let at = 1; at < footprint.length; at += 2) {
      // The keys of one hash tag have one hash.
      if (at > 1 && footprint[at] === footprint[at - 2] && footprint[at + 1] === footprint[at - 1]) continue
      const name = nameOf(footprint[at] as number, footprint[at + 1] as number)
      const isWritten = at < 2 * writes
      afterUs = Math.max(afterUs, this.#written.get(name) ?? 0, isWritten ? (this.#read.get(name) ?? 0) : 0)
      if (isWritten) written.push(name)
      else read.push(name)
    }
    const us = Math.max(stampUs, afterUs + stepUs)
    if (writes === 0) return us
    for (const name of written) this.#written.set(name, us)
    for (const name of read) this.#read.set(name, Math.max(us, this.#read.get(name) ?? 0))
    this.latestUs = Math.max(us, this.latestUs)
    return us
  }

  /** Returns the time of a script that only this replica runs, in µs since 1970. It is later than all before it. */
  drawLocally(stampUs: number): number {
    this.localUs = Math.max(stampUs, this.latestUs + 1, this.localUs + 1)
    return this.localUs
  }

  /**
   * Replaces all entries by the floor.
   *
   * @param maxUs later times are discarded, because the clocks were set back
   */
  fold(maxUs = Number.POSITIVE_INFINITY): void {
    this.#floorUs = this.latestUs = Math.min(this.latestUs, maxUs)
    this.localUs = Math.min(this.localUs, maxUs)
    this.#written = new Map()
    this.#read = new Map()
  }

  /** Later commands do not change the chunks. */
  snapshot(): Iterable<Uint8Array> {
    const copies = [this.#written, this.#read].map((times) => ({ names: [...times.keys()], us: [...times.values()] }))
    return chunksOf(this.#floorUs, this.latestUs, copies)
  }

  /** Reads a {@link snapshot} into an empty object, in steps. */
  *read(source: ChunkReader): Iterable<void> {
    this.#floorUs = source.u64()
    this.latestUs = source.u64()
    for (const times of [this.#written, this.#read]) {
      for (let left = source.u32(); left > 0; left--) {
        times.set(nameOf(source.u32(), source.u32()), source.u64())
        if (left % 1024 === 0) yield
      }
    }
  }

  replaceWith(other: KeyTimes): void {
    this.#floorUs = other.#floorUs
    this.latestUs = other.latestUs
    this.localUs = other.localUs
    this.#written = other.#written
    this.#read = other.#read
  }
}

/** A number cannot hold both lanes, and commands whose hashes differ in any bit may not be ordered. */
function nameOf(lo: number, hi: number): string {
  return String.fromCharCode(lo, lo >>> 16, hi, hi >>> 16)
}

function* chunksOf(
  floorUs: number,
  latestUs: number,
  copies: readonly { readonly names: readonly string[]; readonly us: readonly number[] }[],
): Iterable<Uint8Array> {
  const out = new ChunkWriter()
  out.u64(floorUs)
  out.u64(latestUs)
  for (const { names, us } of copies) {
    out.u32(names.length)
    for (const [at, name] of names.entries()) {
      out.u32(name.charCodeAt(0) + 0x1_0000 * name.charCodeAt(1))
      out.u32(name.charCodeAt(2) + 0x1_0000 * name.charCodeAt(3))
      out.u64(us[at] as number)
      if (out.full) yield out.take()
    }
  }
  yield out.take()
}
