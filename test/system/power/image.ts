/** The contents of a disk, and what a power cut leaves of them. */
import type { Random } from '../../support/random.ts'

export const BLOCK_BYTES = 4096
export const ZEROS = Buffer.alloc(BLOCK_BYTES)
const SECTOR_BYTES = 512

/** Blocks by number; a missing one holds zeros. Blocks are immutable, so copies of an image share them. */
export type Image = Map<number, Buffer>

export interface Write {
  readonly kind: 'write'
  readonly offset: number
  readonly data: Buffer
}

export interface Flush {
  readonly kind: 'flush'
  /** How many writes had completed when the flush began. Only those are durable after it. */
  readonly writes: number
}

export type DiskRequest = Write | Flush

/** What survives of the writes that were not flushed: the size of the pieces, and the probability of each. */
export const TEARS = {
  nothing: { bytes: Number.POSITIVE_INFINITY, probability: 0 },
  'some requests': { bytes: Number.POSITIVE_INFINITY, probability: 0.5 },
  'some sectors': { bytes: SECTOR_BYTES, probability: 0.5 },
  everything: { bytes: Number.POSITIVE_INFINITY, probability: 1 },
  'some blocks': { bytes: BLOCK_BYTES, probability: 0.7 },
  'most sectors': { bytes: SECTOR_BYTES, probability: 0.95 },
}

export type Tear = keyof typeof TEARS

export function read(image: Image, offset: number, length: number): Buffer {
  const [first, end] = [Math.floor(offset / BLOCK_BYTES), Math.ceil((offset + length) / BLOCK_BYTES)]
  const blocks = Array.from({ length: end - first }, (_, i) => image.get(first + i) ?? ZEROS)
  return Buffer.concat(blocks).subarray(offset % BLOCK_BYTES, (offset % BLOCK_BYTES) + length)
}

export function write(image: Image, offset: number, data: Buffer): void {
  for (let at = 0; at < data.length;) {
    const [number, start] = [Math.floor((offset + at) / BLOCK_BYTES), (offset + at) % BLOCK_BYTES]
    const piece = data.subarray(at, at + BLOCK_BYTES - start)
    const block = piece.length === BLOCK_BYTES ? piece : Buffer.from(image.get(number) ?? ZEROS)
    if (block !== piece) piece.copy(block, start)
    image.set(number, block)
    at += piece.length
  }
}

/** Returns the image of a disk that began as `base`, completed the requests, and then lost its power. */
export function afterCut(base: Image, requests: readonly DiskRequest[], tear: Tear, random: Random): Image {
  const image = new Map(base)
  const writes = requests.filter((request) => request.kind === 'write')
  const flushed = requests.findLast((request) => request.kind === 'flush')?.writes ?? 0
  for (const { offset, data } of writes.slice(0, flushed)) write(image, offset, data)
  const { bytes, probability } = TEARS[tear]
  for (const { offset, data } of writes.slice(flushed)) {
    for (let at = 0; at < data.length; at += bytes) {
      if (random.chance(probability)) write(image, offset + at, data.subarray(at, at + bytes))
    }
  }
  return image
}
