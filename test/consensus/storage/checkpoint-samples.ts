import * as assert from 'uvu/assert'
import type { CheckpointHeader, CheckpointReader, CheckpointStore } from '../../../src/consensus/storage/checkpoints.ts'
import type { Random } from '../../support/random.ts'
import { text } from './compliance.ts'

/** What tests write into a checkpoint: the bytes of each section. */
export type Sample = Record<string, Uint8Array>

export function header(journal: number): CheckpointHeader {
  return { formatVersion: 3, cluster: 'test', id: 1, epoch: 0, journal, executed: [1, 2, 3], beyond: [[], [4], []] }
}

export async function take(store: CheckpointStore, sample: Sample, of = header(1)): Promise<void> {
  const writer = store.begin(of)
  for (const [name, content] of Object.entries(sample)) await writer.append(name, content)
  await writer.finish()
}

export async function fill(writer: ReturnType<CheckpointStore['begin']>, size: number): Promise<void> {
  for (let at = 0; at < size; at += 100_000) await writer.append('machine', new Uint8Array(Math.min(100_000, size)))
  await writer.finish()
}

export function sampleOf(reader: CheckpointReader): Sample {
  return Object.fromEntries(reader.sections.map(({ name }) => [name, join([...reader.chunks(name)])]))
}

export function expectLatest(store: CheckpointStore, journal: number, content?: string): void {
  const reader = store.latest()
  assert.is(reader?.header.journal, journal)
  if (content !== undefined) assert.equal(sampleOf(reader as CheckpointReader).machine, text(content))
  reader?.close()
}

export function randomSample(random: Random): Sample {
  const sizes = [0, 10, 1000, 200_000, 1_200_000]
  const names = ['machine', 'sessions', 'core', 'members'].slice(0, random.below(5))
  return Object.fromEntries(names.map((name) => [name, new Uint8Array(random.pick(sizes)).fill(random.below(256))]))
}

export function same(sample: Sample, expected: Sample, message: string): void {
  assert.equal(Object.keys(sample), Object.keys(expected), message)
  for (const [name, content] of Object.entries(sample)) {
    assert.ok(sameBytes(content, expected[name] as Uint8Array), `${name}: ${message}`)
  }
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0
}

export function bytes(random: Random, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random.below(256))
}

export function join(pieces: Uint8Array[]): Uint8Array {
  return new Uint8Array(Buffer.concat(pieces))
}
