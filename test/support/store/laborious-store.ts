import type { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import type { CommandProfile } from '../../../src/store/base/profiler.ts'

/** Returns a key or an argument that adds this much work to its command. */
export function working(ms: number): string {
  return `work-${ms}-ms`
}

/**
 * A store in which a command first does the work that {@link working} has added, without using the CPU. As with real
 * work, an attempt that has too small an allowance spends all of it.
 */
export class LaboriousStore extends KeyValueStore {
  /** The added work that each attempt has done, in ms. */
  readonly attemptsMs: number[] = []
  readonly #slowdown: number
  readonly #block: (ms: number) => void

  /** @param slowdown the ms for which `block` is called per ms of work */
  constructor(slowdown = 0, block: (ms: number) => void = () => {}) {
    super()
    this.#slowdown = slowdown
    this.#block = block
  }

  override apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const [, ms = 0] = /work-(\d+)-ms/.exec(Buffer.from(bytes.subarray(start, end)).toString('latin1')) ?? []
    const { allowance } = result
    const work = Math.min(1e6 * Number(ms), allowance.work)
    if (work === 0) return super.apply(bytes, start, end, result)
    const tookMs = (this.#slowdown * work) / 1e6
    this.attemptsMs.push(work / 1e6)
    this.#block(tookMs)
    result.addWork(work)
    result.allowance = { ...allowance, work: allowance.work - work }
    super.apply(bytes, start, end, result)
    const profile = result.profile as CommandProfile | null
    if (profile === null) return
    profile.ms += tookMs
    profile.workPercent += (100 * work) / result.maxWork
  }
}
