import { EVERYTHING, type Footprint, FootprintBuilder } from '../../../../../core/engine/footprint.ts'
import { allKeysOf } from '../../../../../core/engine/key-counts.ts'
import { withoutAllowance } from '../../../../execution/group-allowance.ts'
import type { StateMachine } from '../../../../execution/machine.ts'
import { prepareGroup } from '../../../../execution/prepare-group.ts'

/** Every write reads this pseudo-key, and one that interferes with everything writes it. */
const ALL = -1

/** With more keys than this, all keys count as written. The maps then have about 10 MiB. */
const MAX_KEYS = 1 << 18

/**
 * Knows when the newest write of each key arrived, so that a write which has waited overwrites nothing that its client
 * has written after giving up on it (architecture.md, Outages). It records only while writes wait. A key is the lower
 * lane of its hash, so a collision can only refuse a write.
 */
export class NewerWrites {
  /** Whether executed writes must be reported. Only this class changes it. */
  isRecording = false
  readonly #machine: StateMachine
  readonly #lingerMs: number
  #neededMs = 0
  /** When the newest write arrived that has written a key, and the newest one that has read it, in ms. */
  readonly #writtenMs = new Map<number, number>()
  readonly #readMs = new Map<number, number>()
  /** How often the groups of this replica write and read each key in the instance that is executing. */
  readonly #ownWrites = new Map<number, number>()
  readonly #ownReads = new Set<number>()

  /** @param lingerMs how long the record is kept after the last wait, since a port may send that write again */
  constructor(machine: StateMachine, lingerMs: number) {
    this.#machine = machine
    this.#lingerMs = lingerMs
  }

  /** Called repeatedly while a write has been waiting for long. */
  record(nowMs: number): void {
    this.isRecording = true
    this.#neededMs = nowMs
  }

  poll(nowMs: number): void {
    if (nowMs - this.#neededMs < this.#lingerMs) return
    this.isRecording = false
    this.#forget()
  }

  #forget(): void {
    for (const keys of [this.#writtenMs, this.#readMs]) keys.clear()
  }

  /** The footprint of a valid group, which may have an allowance. */
  footprintOf(group: Uint8Array): Footprint {
    const keys = new FootprintBuilder()
    prepareGroup(Uint8Array.from(withoutAllowance(group)), this.#machine, keys, null)
    return keys.take()
  }

  /**
   * Called when a group of a client has executed, before {@link executed} is called for its instance.
   *
   * @param arrivedMs when the group arrived; null if this attempt had no effect
   */
  executedOwn(group: Uint8Array, arrivedMs: number | null): void {
    const { written, read } = keysOf(this.footprintOf(group))
    for (const key of written) this.#ownWrites.set(key, (this.#ownWrites.get(key) ?? 0) + 1)
    for (const key of read) this.#ownReads.add(key)
    if (arrivedMs !== null) this.#note(written, read, arrivedMs)
  }

  /** Called when an instance has executed. The writes that other replicas have accepted count as arriving now. */
  executed(footprint: Footprint, nowMs: number): void {
    const { written, read } = keysOf(footprint)
    const isOtherWrite = (key: number) => {
      const own = this.#ownWrites.get(key) ?? 0
      if (own > 0) this.#ownWrites.set(key, own - 1)
      return own === 0
    }
    const otherReads = read.filter((key) => !this.#ownReads.has(key))
    this.#note(written.filter(isOtherWrite), otherReads, nowMs)
    this.#ownWrites.clear()
    this.#ownReads.clear()
    if (this.#writtenMs.size + this.#readMs.size <= MAX_KEYS) return
    this.#forget()
    this.#writtenMs.set(ALL, nowMs)
  }

  #note(written: readonly number[], read: readonly number[], arrivedMs: number): void {
    if (written.length === 0) return
    for (const key of written) this.#writtenMs.set(key, Math.max(this.#writtenMs.get(key) ?? arrivedMs, arrivedMs))
    for (const key of read) this.#readMs.set(key, Math.max(this.#readMs.get(key) ?? arrivedMs, arrivedMs))
  }

  /** Whether a write has executed that interferes with this footprint, and arrived after this time, in ms. */
  hasAny(footprint: Footprint, afterMs: number): boolean {
    const { written, read } = keysOf(footprint)
    const isIn = (times: ReadonlyMap<number, number>) => (key: number) => (times.get(key) ?? afterMs) > afterMs
    // A script may write any key of a namespace that it declares. Other writes of such a key read the namespace.
    return written.some(isIn(this.#writtenMs)) || written.some(isIn(this.#readMs)) || read.some(isIn(this.#writtenMs))
  }
}

function keysOf(footprint: Footprint): { readonly written: number[]; readonly read: number[] } {
  const keys = { written: (footprint[0] as number) >= EVERYTHING ? [ALL] : [], read: [ALL] }
  const [firstRead] = allKeysOf(footprint).read
  for (let at = 1; at < footprint.length; at += 2)
    keys[at < firstRead ? 'written' : 'read'].push(footprint[at] as number)
  return keys
}
