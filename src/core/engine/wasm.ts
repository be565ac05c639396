import { EpaxosError, ErrorCode } from '../base/errors.ts'
import { BLOCKER_WORK, byInstance, type Engine, type InstanceId, type Vector } from './engine.ts'
import type { Footprint } from './footprint.ts'
import { checkFootprint, checkInstance, checkKey, checkKeys, checkReplicas, checkVector } from './ranges.ts'

/** What assembly/index.ts exports (docs/engine.md). A negative result is the code of a refusal. */
export interface EngineExports {
  readonly memory: WebAssembly.Memory
  readonly liveBytes: WebAssembly.Global
  abiVersion(): number
  open(replicas: number, seedLo: number, seedHi: number): number
  vectorArea(): number
  footprintArea(words: number): number
  outputAddress(): number
  dependencies(row: number, slot: number, words: number): number
  enter(row: number, slot: number, words: number): number
  conflicts(words: number): number
  writers(lo: number, hi: number): number
  writersBeyond(keys: number): number
  commit(row: number, slot: number): number
  commitNoop(row: number, slot: number): number
  execute(): number
  blockedSlot(row: number, slot: number, maxWork: number): number
  blockedRow(): number
  pending(): number
  truncate(): number
  begin(): number
  enterExecuted(row: number, slot: number, words: number): number
  footprint(row: number, slot: number): number
}

export const engineImports: WebAssembly.Imports = {
  host: {
    outOfMemory: () => {
      throw noMemory('the 4 GiB limit was reached, or the system is out of memory')
    },
  },
}

/** Returns the error for a failure to allocate the engine's memory. */
export function noMemory(why: string, options?: ErrorOptions): EpaxosError {
  return new EpaxosError(
    ErrorCode.resources,
    `failed to allocate memory for the WebAssembly engine (the reference engine reserves none): ${why}`,
    options,
  )
}

/** This class checks all ranges and keeps the order of calls, so the module has this code for one reason only. */
const WRONG_ORDER = -1

function exhausted(): EpaxosError {
  return noMemory('an earlier call ran out of memory')
}

function refusal(code: number, message: string): Error {
  return code === WRONG_ORDER ? exhausted() : new RangeError(message)
}

const NOTHING = new Float64Array(0)

/** Up to this many words, a loop copies faster than `set`. */
const FEW_WORDS = 32

/** The WebAssembly engine: writes arguments into the module's memory and reads results from it. See `loadEngine`. */
export class WasmEngine implements Engine {
  readonly replicas: number
  readonly #instantiate: () => EngineExports
  readonly #seed: Uint32Array
  #wasm!: EngineExports
  #vectorAt = 0
  /** The input area for footprints: the index of its first word, and its guaranteed size in words. */
  #inputAt = 0
  #inputWords = 0
  /** Views of the memory. They are detached when the memory grows, and are then recreated. */
  #numbers = NOTHING
  #words = new Uint32Array(0)
  /** What the last call of {@link execute} returned. */
  #order = NOTHING

  /**
   * @param instantiate creates a new instance of the module, for this engine only
   * @param seed two words that determine the layout of the hash tables; random if untrusted clients choose the keys
   */
  constructor(instantiate: () => EngineExports, replicas: number, seed: Uint32Array = new Uint32Array(2)) {
    checkReplicas(replicas)
    this.replicas = replicas
    this.#instantiate = instantiate
    this.#seed = seed
    this.#open()
  }

  #open(): void {
    this.#wasm = this.#instantiate()
    this.#wasm.open(this.replicas, this.#seed[0] as number, this.#seed[1] as number)
    this.#vectorAt = this.#wasm.vectorArea() >>> 3
    this.#inputWords = 0
    this.#numbers = NOTHING
    this.#order = NOTHING
  }

  dependencies(row: number, slot: number, footprint: Footprint): Vector {
    checkInstance(this.replicas, row, slot)
    this.#writeFootprint(footprint)
    if (this.#wasm.dependencies(row, slot, footprint.length) < 0) throw exhausted()
    return this.#readVector()
  }

  enter(row: number, slot: number, footprint: Footprint): void {
    checkInstance(this.replicas, row, slot)
    this.#writeFootprint(footprint)
    if (this.#wasm.enter(row, slot, footprint.length) < 0) throw exhausted()
  }

  conflicts(row: number, slot: number, footprint: Footprint, beyond: Vector): InstanceId[] {
    checkInstance(this.replicas, row, slot)
    checkVector(this.replicas, beyond)
    this.#writeFootprint(footprint)
    this.#writeVector(beyond)
    const count = this.#wasm.conflicts(footprint.length)
    if (count < 0) throw exhausted()
    if (this.#numbers.length === 0) this.#refresh()
    const found: InstanceId[] = []
    let at = this.#wasm.outputAddress() >>> 3
    for (let i = 0; i < count; i++, at += 2) {
      const id = { row: this.#numbers[at] as number, slot: this.#numbers[at + 1] as number }
      if (id.row !== row || id.slot !== slot) found.push(id)
    }
    return found.sort(byInstance)
  }

  writers(lo: number, hi: number): Vector {
    checkKey(lo, hi)
    if (this.#wasm.writers(lo, hi) < 0) throw exhausted()
    return this.#readVector()
  }

  writersBeyond(keys: Uint32Array, beyond: Vector): Float64Array {
    checkKeys(keys)
    checkVector(this.replicas, beyond)
    this.#writeWords(keys)
    this.#writeVector(beyond)
    const triples = this.#wasm.writersBeyond(keys.length >>> 1)
    if (triples < 0) throw exhausted()
    if (triples === 0) return NOTHING
    return new Float64Array(this.#wasm.memory.buffer, this.#wasm.outputAddress() >>> 0, 3 * triples)
  }

  commit(row: number, slot: number, deps: Vector | null): void {
    checkInstance(this.replicas, row, slot)
    if (deps === null) {
      if (this.#wasm.commitNoop(row, slot) < 0) throw exhausted()
      return
    }
    checkVector(this.replicas, deps)
    this.#writeVector(deps)
    const code = this.#wasm.commit(row, slot)
    if (code < 0) throw refusal(code, `cannot commit instance ${row}.${slot}: its payload is unknown`)
  }

  execute(): Float64Array {
    const count = this.#wasm.execute()
    if (count < 0) throw exhausted()
    if (count === 0) return NOTHING
    const at = this.#wasm.outputAddress() >>> 0
    // Creating a view takes longer than executing an instance.
    if (this.#order.length !== count || this.#order.byteOffset !== at) {
      this.#order = new Float64Array(this.#wasm.memory.buffer, at, count)
    }
    return this.#order
  }

  blocker(row: number, slot: number, maxWork = BLOCKER_WORK): InstanceId | null {
    checkInstance(this.replicas, row, slot)
    const blocked = this.#wasm.blockedSlot(row, slot, maxWork)
    if (blocked < 0) throw exhausted()
    return blocked === 0 ? null : { row: this.#wasm.blockedRow(), slot: blocked }
  }

  get pending(): number {
    return this.#wasm.pending() >>> 0
  }

  truncate(floor: Vector): void {
    checkVector(this.replicas, floor)
    this.#writeVector(floor)
    const code = this.#wasm.truncate()
    if (code < 0) throw refusal(code, `cannot truncate to [${floor}]: not all instances have executed`)
  }

  restart(floor: Vector): void {
    checkVector(this.replicas, floor)
    this.#open()
    this.#writeVector(floor)
    this.#wasm.begin()
  }

  enterExecuted(row: number, slot: number, footprint: Footprint | null): void {
    checkInstance(this.replicas, row, slot)
    if (footprint !== null) this.#writeFootprint(footprint)
    const code = this.#wasm.enterExecuted(row, slot, footprint?.length ?? 0)
    if (code < 0) throw refusal(code, `instance ${row}.${slot} is already known`)
  }

  footprint(row: number, slot: number): Footprint | null {
    checkInstance(this.replicas, row, slot)
    const words = this.#wasm.footprint(row, slot)
    if (words < 0) throw exhausted()
    if (words === 0) return null
    const at = this.#areaOf(words)
    return this.#words.slice(at, at + words)
  }

  get bytes(): number {
    return this.#wasm.liveBytes.value
  }

  #writeFootprint(footprint: Footprint): void {
    checkFootprint(footprint)
    this.#writeWords(footprint)
  }

  #writeWords(words: Uint32Array): void {
    const at = this.#areaOf(words.length)
    const memory = this.#words
    if (words.length > FEW_WORDS) memory.set(words, at)
    else for (let i = 0; i < words.length; i++) memory[at + i] = words[i] as number
  }

  /** Grows the input area for footprints to at least `words` words, and returns its index in {@link #words}. */
  #areaOf(words: number): number {
    if (words > this.#inputWords) {
      this.#inputAt = this.#wasm.footprintArea(words) >>> 2
      if (this.#inputAt === 0) throw exhausted()
      this.#inputWords = words
    }
    if (this.#numbers.length === 0) this.#refresh()
    return this.#inputAt
  }

  #writeVector(vector: Vector): void {
    if (this.#numbers.length === 0) this.#refresh()
    for (let row = 0; row < this.replicas; row++) this.#numbers[this.#vectorAt + row] = vector[row] as number
  }

  #readVector(): Vector {
    if (this.#numbers.length === 0) this.#refresh()
    // The array is preallocated, because one that grows takes three times the memory.
    const vector = new Array<number>(this.replicas)
    for (let row = 0; row < this.replicas; row++) vector[row] = this.#numbers[this.#vectorAt + row] as number
    return vector
  }

  #refresh(): void {
    this.#numbers = new Float64Array(this.#wasm.memory.buffer)
    this.#words = new Uint32Array(this.#wasm.memory.buffer)
  }
}
