import { EVERYTHING, type Footprint, FootprintBuilder } from '../../../../../core/engine/footprint.ts'
import { allKeysOf } from '../../../../../core/engine/key-counts.ts'
import type { WriteListener } from '../../../../execution/batch-execution.ts'
import { GroupReader } from '../../../../execution/group-reader.ts'
import type { StateMachine } from '../../../../execution/machine.ts'
import { addFootprint } from '../../../../execution/user-code.ts'
import type { PartOptions } from '../../../base/turn-part.ts'
import type { Entry } from './entry.ts'

/** Every write reads this pseudo-key, and one that interferes with everything writes it. */
const ALL = 2 ** 33

/** If `#newestMs` exceeds this many keys, about 10 MiB, it is replaced by one write of {@link ALL}. */
const MAX_KEYS = 1 << 18

type NewerWritesOptions = Pick<PartOptions, 'clock' | 'requestTimeoutMs'> & { readonly machine: StateMachine }

/**
 * Records when the newest write of each key arrived. A client may give up on a delayed write and write the key again,
 * and the delayed write must then be refused. Recording is on only while writes are delayed. A key is the lower 32 bits
 * of its hash, so a collision can only cause a needless refusal.
 */
export class NewerWrites implements WriteListener {
  isRecording = false
  readonly #options: NewerWritesOptions
  readonly #keys = Object.assign(new FootprintBuilder(), { onlyData: true })
  readonly #group = new GroupReader()
  #neededMs = 0
  /** For each access to a key (see {@link accessesOf}), when the newest write with that access arrived, in ms. */
  readonly #newestMs = new Map<number, number>()
  /** The writes of this replica's clients in the batch that is executing, each with the index of its request. */
  readonly #own: [Footprint, number][] = []

  constructor(options: NewerWritesOptions) {
    this.#options = options
  }

  /** Called repeatedly while a write has been waiting for long. */
  record(nowMs: number): void {
    this.isRecording = true
    this.#neededMs = nowMs
  }

  /** Stops recording one request timeout after the last {@link record}. Until then, a delayed write may be resent. */
  poll(nowMs: number): void {
    if (nowMs - this.#neededMs < this.#options.requestTimeoutMs) return
    this.isRecording = false
    this.#own.length = 0
    this.#newestMs.clear()
  }

  /** The footprint of the commands that may change data, in the valid group (request) at the start of `bytes`. */
  footprintOf(bytes: Uint8Array): Footprint {
    const group = this.#group
    for (group.reopen(bytes, 0); group.next();) this.#add(bytes, group.commandStart, group.commandEnd)
    return this.#keys.take()
  }

  #add(bytes: Uint8Array, start: number, end: number): void {
    const keys = this.#keys
    const [mark, { writes, unchanging }] = [keys.mark(), keys]
    try {
      addFootprint(this.#options.machine, bytes, start, end, keys)
      if (keys.writes - writes > keys.unchanging - unchanging) return
    } catch {
      // A command without a valid footprint comes from no client: it is bookkeeping of the state machine.
    }
    keys.rewind(mark)
  }

  /** Called for each executed write. `ownGroup` is null if another replica accepted it; it counts as arriving now. */
  wrote(bytes: Uint8Array, start: number, end: number, ownGroup: number | null): void {
    this.#add(bytes, start, end)
    if (ownGroup === null) this.#note(this.#keys.take(), null)
    else this.#own.push([this.#keys.take(), ownGroup])
  }

  /** Called when a batch of this replica has executed, with the entries of its groups. */
  executedOwn(entries: readonly Entry[]): void {
    for (const [footprint, group] of this.#own.splice(0)) this.#note(footprint, entries[group]?.arrivedMs ?? null)
  }

  #note(footprint: Footprint, arrivedMs: number | null): void {
    const [newest, nowMs] = [this.#newestMs, this.#options.clock.now()]
    const atMs = arrivedMs ?? nowMs
    for (const access of accessesOf(footprint)) newest.set(access, Math.max(newest.get(access) ?? atMs, atMs))
    if (newest.size <= MAX_KEYS) return
    newest.clear()
    newest.set(ALL, nowMs)
  }

  /** Whether a write has executed that interferes with this footprint, and arrived after this time, in ms. */
  hasAny(footprint: Footprint, afterMs: number): boolean {
    const isNewer = (access: number) => (this.#newestMs.get(access) ?? afterMs) > afterMs
    // Reads count too: a script that may write any key of a namespace has the namespace as a written key, and other
    // writes in that namespace have it as a read key.
    return accessesOf(footprint).some((access) => isNewer(-access) || (access > 0 && isNewer(access)))
  }
}

/** Returns each key plus 1, negated if it is only read; nothing if the footprint writes nothing. */
function accessesOf(footprint: Footprint): number[] {
  if (footprint[0] === 0) return []
  const accesses = [(footprint[0] as number) >= EVERYTHING ? ALL : -ALL]
  const [firstRead] = allKeysOf(footprint).read
  for (let at = 1; at < footprint.length; at += 2)
    accesses.push((at < firstRead ? 1 : -1) * ((footprint[at] as number) + 1))
  return accesses
}
