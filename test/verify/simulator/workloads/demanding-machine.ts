import type * as Contract from '../../../../src/consensus/execution/machine.ts'
import type { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import type { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import type { Random } from '../../../support/random.ts'
import { ListMachine, wordsOf } from './list-machine.ts'

/** All capabilities but `keyspace`, with which a machine promises to behave like the store. */
export const CAPABILITIES = [
  'versioning',
  'incremental',
  'releasing',
  'checksums',
  'sizes',
  'timestamps',
  'watches',
  'lifecycle',
] as const

export type Capability = (typeof CAPABILITIES)[number]

export interface Demands {
  readonly absent: readonly Capability[]
  /** Whether a snapshot is one chunk. Otherwise it has many small ones, which share one buffer. */
  readonly isOneChunk: boolean
}

/** The process in which a machine runs. */
export interface Host {
  readonly random: Random
  /** Whether faults are still injected. */
  isFaulty(): boolean
  works(ms: number): void
  count(what: string): void
  /** The replica has broken the contract. An exception could be taken for a failure of the machine. */
  violated(what: string): void
}

/** More than the time limit of a turn. */
const SLOW_MS = 25

const PIECE_BYTES = 24
const GARBAGE = 0xee
const encoder = new TextEncoder()

/**
 * The list machine with everything that the contract of `StateMachine` permits and the store does not do. It also
 * checks the promises that the contract makes to a machine.
 *
 * It is slow and throws only while faults are injected. Its state is small, nothing in it expires, no client watches
 * it, `close` is never called, and its initial state is not on the simulated disk: test/consensus/node covers these.
 */
export class DemandingMachine implements Contract.StateMachine {
  readonly versioning: Contract.Versioning | undefined
  readonly incremental: Contract.Incremental | undefined
  readonly releasing: Contract.Releasing | undefined
  readonly checksums: Contract.Checksums | undefined
  readonly sizes: Contract.Sizes | undefined
  readonly timestamps: Contract.Timestamps | undefined
  readonly watches: Contract.Watchable | undefined
  readonly lifecycle: Contract.Lifecycle | undefined
  /** Null if no replica runs the machine. It then neither fails nor checks anything. */
  host: Host | null = null
  readonly #state = new ListMachine()
  readonly #isOneChunk: boolean
  /** Holds every key, result and small chunk in turn. */
  #buffer = new Uint8Array(256)
  #isRestored = false
  #isInBatch = false
  #isCapturing = false

  constructor({ absent, isOneChunk }: Demands) {
    this.#isOneChunk = isOneChunk
    const state = this.#state
    const unless = <Members>(name: Capability, members: Members) => (absent.includes(name) ? undefined : members)
    this.versioning = unless('versioning', state)
    this.checksums = unless('checksums', state)
    this.sizes = unless('sizes', sizesOf(state))
    this.watches = unless('watches', watchesOf(state))
    this.timestamps = unless<Contract.Timestamps>('timestamps', {
      stamp: (_bytes, _start, _end, now) => void now(),
      expiries: null,
    })
    this.incremental = unless<Contract.Incremental>('incremental', {
      capture: () => this.#capture(),
      beginRestore: (chunks) => this.#beginRestore(chunks),
    })
    this.releasing = unless('releasing', { releaseState: () => this.#releaseState() })
    const endBatch = (): void => {
      if (this.#isInBatch) this.host?.count('demanding machine: batches ended')
      this.#isInBatch = false
    }
    this.lifecycle = unless('lifecycle', { endBatch, close: () => {} })
  }

  footprint(bytes: Uint8Array, start: number, end: number, keys: FootprintBuilder): void {
    const lending = (access: 'read' | 'write') => (key: Uint8Array) => this.#lend(key, (lent) => keys[access](lent))
    this.#state.footprint(bytes, start, end, { read: lending('read'), write: lending('write') })
  }

  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    // A machine that keeps its state in a file has that of its last process until then.
    if (!this.#isRestored) this.host?.violated('a command is applied before the first restore')
    const text = (value: string) => this.#lend(encoder.encode(value), (lent) => result.bytes(lent))
    this.#state.apply(bytes, start, end, { text })
    if (this.#happens('slow commands', 0.01)) this.host?.works(SLOW_MS)
    const [verb, key] = wordsOf(bytes.subarray(start, end)) as [string, string]
    if (verb === 'r') return
    this.#isInBatch = this.lifecycle !== undefined
    const value = valueAt(this.#state, key)
    this.#lend(encoder.encode(key), (lent) => this.watches?.changed?.(lent, 0, lent.length, value))
  }

  snapshot(): Iterable<Uint8Array> {
    this.checkNoBatch('a snapshot')
    // Without checksums, the checks of the simulator hash this snapshot.
    return this.#chunksOf(this.#state.snapshot(), this.checksums !== undefined)
  }

  restore(chunks: Iterable<Uint8Array>): void {
    const { steps, finish } = this.#beginRestore(chunks)
    for (const _ of steps);
    finish()
  }

  /** Reports a violation if the replica has not ended the batch before `event`. */
  checkNoBatch(event: string): void {
    if (this.#isInBatch) this.host?.violated(`a batch is open at ${event}`)
  }

  #releaseState(): Iterable<unknown> {
    this.checkNoBatch('a release')
    if (this.#isCapturing) this.host?.violated('the state is released while a capture is open')
    return this.#state.releaseState()
  }

  #capture(): Contract.IncrementalSnapshot {
    this.checkNoBatch('a capture')
    if (this.#isCapturing) this.host?.violated('two captures are open')
    this.#mayThrow('captures that throw')
    this.#isCapturing = true
    let isReleased = false
    return {
      chunks: this.#chunksOf(this.#state.snapshot(), true),
      waitingBytes: 0,
      release: () => {
        if (isReleased) return
        isReleased = true
        this.#isCapturing = false
        this.#mayThrow('releases that throw')
      },
    }
  }

  /** Copies the state at once. A small chunk starts with its length, and is overwritten by the next step or command. */
  #chunksOf(state: Iterable<Uint8Array>, mayThrow: boolean): Iterable<Uint8Array> {
    const whole = new Uint8Array(Buffer.concat([...state]))
    return function* (this: DemandingMachine) {
      if (this.#isOneChunk) yield whole
      else {
        for (let at = 0; at < whole.length; at += PIECE_BYTES) {
          const piece = whole.subarray(at, at + PIECE_BYTES)
          this.#buffer[0] = piece.length
          this.#buffer.set(piece, 1)
          yield this.#buffer.subarray(0, 1 + piece.length)
          this.#buffer.fill(GARBAGE)
          yield new Uint8Array(0)
        }
      }
      whole.fill(GARBAGE)
      if (mayThrow) this.#mayThrow('snapshots that throw at their end')
    }.call(this)
  }

  #beginRestore(chunks: Iterable<Uint8Array>): Contract.IncrementalRestore {
    this.checkNoBatch('the start of a restore')
    const pieces: Uint8Array[] = []
    function* steps(this: DemandingMachine): Iterable<unknown> {
      // The chunks belong to the machine, and may be iterated again.
      for (const chunk of chunks) yield chunk.fill(GARBAGE)
      for (const chunk of chunks) {
        if (this.#isOneChunk) return pieces.push(chunk)
        if (chunk.length > 0 && chunk[0] !== chunk.length - 1) this.host?.violated('a chunk differs from its original')
        yield pieces.push(chunk.subarray(1))
      }
    }
    const finish = (): void => {
      this.checkNoBatch('the end of a restore')
      this.#state.restore(pieces)
      for (const piece of pieces) piece.fill(GARBAGE)
      this.#isRestored = true
      if (this.#state.lists.size > 0) this.host?.count('demanding machine: states restored')
    }
    return { steps: steps.call(this), finish }
  }

  /** Passes a copy of `bytes` in the shared buffer, and overwrites it afterwards. */
  #lend(bytes: Uint8Array, borrow: (lent: Uint8Array) => void): void {
    if (bytes.length > this.#buffer.length) this.#buffer = new Uint8Array(2 * bytes.length)
    this.#buffer.set(bytes)
    borrow(this.#buffer.subarray(0, bytes.length))
    this.#buffer.fill(GARBAGE)
  }

  /** Throws a value that is not an `Error`, and that `String` cannot convert. */
  #mayThrow(what: string): void {
    if (this.#happens(what, 0.1)) throw Object.create(null)
  }

  #happens(what: string, odds: number): boolean {
    const { host } = this
    if (host === null || !host.isFaulty() || !host.random.chance(odds)) return false
    host.count(`demanding machine: ${what}`)
    return true
  }
}

function valueAt({ lists }: ListMachine, key: string): Uint8Array {
  return encoder.encode(lists.get(key)?.join(',') ?? '')
}

function sizesOf(state: ListMachine): Contract.Sizes {
  return {
    get liveBytes() {
      let bytes = 0
      for (const list of state.lists.values()) for (const value of list) bytes += value.length
      return bytes
    },
    resultBytes: (bytes, start, end) => valueAt(state, wordsOf(bytes.subarray(start, end))[1] as string).length,
  }
}

function watchesOf(state: ListMachine): Contract.Watchable {
  return {
    changed: null,
    order: () => null,
    hides: () => false,
    each(prefix, after, visit) {
      const [start, last] = [Buffer.from(prefix).toString(), Buffer.from(after).toString()]
      const keys = [...state.lists.keys()].filter((key) => key.startsWith(start) && key > last).sort()
      return keys.every((key) => {
        const value = valueAt(state, key)
        return visit(encoder.encode(key), 0, key.length, value, 0, value.length)
      })
    },
  }
}
