import type { InstanceId } from '../../../core/engine/engine.ts'
import type { InstanceEvent, InstanceReport, KeyCoverage } from '../../trace/events.ts'
import type { Instances } from '../base/requests.ts'

/** The maximum number of new instances sampled per {@link WINDOW_MS}: 1,000 a second. The others are only counted. */
const MAX_SAMPLED = 100
const WINDOW_MS = 100

/** The maximum number of tracked unexecuted instances; beyond it the oldest are dropped. */
const MAX_OPEN = 16_384

/** An upper bound on the number of members. */
const MAX_ROWS = 32

type InstanceObserver = (event: InstanceEvent) => void

interface RecordingNode {
  readonly member: { readonly recorder: Pick<Instances, 'account' | 'touching' | 'reach'> } | null
}

/**
 * The observers of a replica's instances, across epochs. They get either all steps (phase changes) of an instance or
 * none. No events are created while there is no observer.
 */
export class InstanceObservers implements Instances {
  /** The number of instances that executed while there was an observer, but exceeded the sampling rate. */
  skipped = 0
  readonly #node: RecordingNode
  readonly #callbacks = new Set<InstanceObserver>()
  /** The unexecuted instances, and whether each is sampled. */
  readonly #open = new Map<number, boolean>()
  #begun = 0
  #windowMs = 0

  isObserved = false

  constructor(node: RecordingNode) {
    this.#node = node
  }

  account(row: number, slot: number): InstanceReport | null {
    return this.#node.member?.recorder.account(row, slot) ?? null
  }

  touching(key: Uint8Array, max: number): readonly InstanceId[] {
    return this.#node.member?.recorder.touching(key, max) ?? []
  }

  get reach(): KeyCoverage {
    return this.#node.member?.recorder.reach ?? { lastMs: 0, isTruncated: false }
  }

  observe(observer: InstanceObserver): () => void {
    this.#callbacks.add(observer)
    this.isObserved = true
    return () => {
      this.#callbacks.delete(observer)
      this.isObserved = this.#callbacks.size > 0
      if (!this.isObserved) this.#open.clear()
    }
  }

  /** Whether a step of the instance is sampled; `isLast` marks its final step. */
  samples(row: number, slot: number, isLast: boolean, nowMs: number): boolean {
    const id = slot * MAX_ROWS + row
    // An instance that is first seen at its final step started before the observer subscribed, and is skipped.
    const isSampled = this.#open.get(id) ?? (!isLast && this.#begin(id, nowMs))
    if (isLast && this.#open.delete(id) && !isSampled) this.skipped++
    return isSampled
  }

  emit(event: InstanceEvent): void {
    for (const observer of this.#callbacks) observer(event)
  }

  #begin(id: number, nowMs: number): boolean {
    if (nowMs - this.#windowMs >= WINDOW_MS) {
      this.#windowMs = nowMs
      this.#begun = 0
    }
    const isSampled = ++this.#begun <= MAX_SAMPLED
    this.#open.set(id, isSampled)
    if (this.#open.size > MAX_OPEN) this.#open.delete(this.#open.keys().next().value as number)
    return isSampled
  }
}
