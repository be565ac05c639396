import { hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import type { ReferenceEngine } from '../../../src/core/engine/reference.ts'
import type { Core } from '../../../src/core/protocol/core.ts'
import { type Message, MessageType } from '../../../src/core/protocol/messages.ts'
import type { Read } from '../../../src/core/protocol/open-reads.ts'
import { textOf } from './inputs.ts'

/** The only key. */
const KEY = new TextEncoder().encode('a')

interface TrackedRead extends Read {
  /** What had executed anywhere when it began. */
  readonly mustSee: readonly string[]
  /** The read's probe, and everything else that its progress depends on besides the state of the instances. */
  readonly began: string
  /** The first response of each peer. */
  readonly responses: Map<number, string>
  done: boolean
}

/** The quorum reads of one run of a replica: what they must see, and their part in its state. */
export class TrackedReads {
  #reads: TrackedRead[] = []

  begin(core: Core, engine: ReferenceEngine, mustSee: readonly string[]): void {
    hashKey(KEY)
    const { lo, hi } = hashed
    const began = `own=[${engine.writers(lo, hi)}] frontier=[${core.executed.frontier}] must=${mustSee}`
    const read: TrackedRead = {
      lo,
      hi,
      namespace: null,
      everything: false,
      wanted: true,
      mustSee,
      began,
      responses: new Map(),
      done: false,
    }
    this.#reads.push(read)
    core.read([read])
  }

  hear(from: number, message: Message): void {
    if (message.type !== MessageType.probeOk) return
    // Numbers count from 1 in each run.
    const read = this.#reads[message.number - 1]
    if (read !== undefined && !read.done && !read.responses.has(from)) read.responses.set(from, textOf(message))
  }

  /**
   * Throws if the state lacks what the read must see. This is stricter than linearizability, and holds (protocol.md
   * §7).
   */
  completed(read: Read, executed: readonly string[]): void {
    const tracked = read as TrackedRead
    tracked.done = true
    const missing = tracked.mustSee.filter((name) => !executed.includes(name))
    if (missing.length > 0) throw new Error(`Linearizability: a read misses ${missing}, which had executed before`)
  }

  text(): string {
    return this.#reads
      .map(({ done, began, responses }) => (done ? '\nread' : `\nread ${began} ${[...responses].sort().join()}`))
      .join('')
  }
}
