import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import type { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { ChunkReader, ChunkWriter, hashChunks, lanesOf } from '../../../../src/core/base/chunks.ts'
import { EpaxosError } from '../../../../src/core/base/errors.ts'
import type { ClusterVersion } from '../../../../src/core/protocol/cluster-version.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/**
 * Lists by key: `a KEY VALUE` appends and returns the length, `r KEY` returns the values, separated by commas. Every
 * lost, repeated or reordered write shows in every later read.
 *
 * From version 1 on, footprints name other keys, and snapshots have another order and thus another hash. So replicas
 * that ignore the cluster version of their epoch miss conflicts, or report a divergence. Only that version has a
 * `stateSum`.
 */
export class ListMachine implements StateMachine {
  readonly versioning = this
  readonly checksums = this
  readonly releasing = this
  readonly version: number = 1
  readonly names = {}
  #lists = new Map<string, string[]>()
  #isLater = false
  #sum = 0
  /** Null after a change. Every heartbeat asks for the hash, which reads the whole state. */
  #hash: string | null = null

  get lists(): ReadonlyMap<string, readonly string[]> {
    return this.#lists
  }

  useVersion({ machine }: ClusterVersion): void {
    this.#isLater = machine > 0
    this.#hash = null
  }

  footprint(
    bytes: Uint8Array,
    start: number,
    end: number,
    keys: Record<'read' | 'write', (key: Uint8Array) => void>,
  ): void {
    const [verb, key, value] = wordsOf(bytes.subarray(start, end))
    if (key === undefined || (verb !== 'r' && (verb !== 'a' || value === undefined))) {
      throw new EpaxosError('bad_command', 'a command of the list machine is "a KEY VALUE" or "r KEY"')
    }
    const name = encoder.encode(this.#isLater ? `later ${key}` : key)
    if (verb === 'r') keys.read(name)
    else keys.write(name)
  }

  apply(bytes: Uint8Array, start: number, end: number, result: Pick<ResultBuffer, 'text'>): void {
    const [verb, key, value] = wordsOf(bytes.subarray(start, end)) as [string, string, string]
    const list = this.#lists.get(key) ?? []
    if (verb === 'r') return result.text(list.join(','))
    this.#lists.set(key, list)
    this.#hash = null
    this.#addToSum(key, list.length, value)
    result.text(String(list.push(value)))
  }

  stateHash(): string {
    this.#hash ??= hashChunks(this.snapshot())
    return this.#hash
  }

  stateSum(): number {
    return this.#isLater ? this.#sum : 0
  }

  #addToSum(key: string, index: number, value: string): void {
    this.#sum = (this.#sum + lanesOf([encoder.encode(`${key} ${index} ${value}`)]).lo) | 0
  }

  *snapshot(): Iterable<Uint8Array> {
    const out = new ChunkWriter()
    const lines = [...this.#lists].map(([key, list]) => `${key} ${list.join(' ')}`).sort()
    if (this.#isLater) lines.reverse().push('')
    const bytes = encoder.encode(lines.join('\n'))
    out.u32(bytes.length)
    out.bytes(bytes)
    yield out.take()
  }

  releaseState(): Iterable<unknown> {
    this.#lists = new Map()
    this.#sum = 0
    this.#hash = null
    return []
  }

  restore(chunks: Iterable<Uint8Array>): void {
    const source = new ChunkReader(chunks)
    const text = decoder.decode(source.bytes(source.u32()))
    source.end()
    const lines = text
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => line.split(' '))
    this.#lists = new Map(lines.map(([key, ...list]) => [key as string, list]))
    this.#sum = 0
    this.#hash = null
    for (const [key, list] of this.#lists)
      for (const [index, value] of list.entries()) this.#addToSum(key, index, value)
  }
}

export function wordsOf(command: Uint8Array): string[] {
  return decoder.decode(command).split(' ')
}
