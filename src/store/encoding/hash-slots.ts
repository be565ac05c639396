/** The hash slots of Redis Cluster, by which clients shard keys over several clusters (docs/shards.md). */
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { databaseOf } from './databases.ts'
import { hashTagOf } from './namespaces.ts'
import { isReserved } from './reserved-keys.ts'

export const HASH_SLOTS = 16_384

/** Consecutive hash slots, including both ends. */
export interface SlotRange {
  readonly first: number
  readonly last: number
}

export const ALL_SLOTS: SlotRange = { first: 0, last: HASH_SLOTS - 1 }

export function hasSlot({ first, last }: SlotRange, slot: number): boolean {
  return slot >= first && slot <= last
}

export function covers(outer: SlotRange, { first, last }: SlotRange): boolean {
  return hasSlot(outer, first) && hasSlot(outer, last)
}

/** The hash slot of a key as a Redis client names it: the CRC-16/XMODEM of its hash tag, or else of the whole key. */
export function hashSlotOf(name: Uint8Array): number {
  let crc = 0
  for (const byte of hashTagOf(name) ?? name) {
    let top = (crc >> 8) ^ byte
    top ^= top >> 4
    crc = ((crc << 8) ^ (top << 12) ^ (top << 5) ^ top) & 0xffff
  }
  return crc % HASH_SLOTS
}

/** The hash slot of a key of the store, in any database. A lock has several keys, so all reserved keys have slot 0. */
export function storedSlotOf(key: Uint8Array): number {
  return isReserved(key) ? 0 : hashSlotOf(databaseOf(key)[1])
}

/** Parses `FIRST-LAST`. Throws an `EpaxosError` with code `configuration`. */
export function parseSlots(text: string): SlotRange {
  const [first = 0, last = -1] = /^\d+-\d+$/.test(text) ? text.split('-').map(Number) : []
  if (first <= last && last < HASH_SLOTS) return { first, last }
  const message = `invalid hash slots: must be FIRST-LAST within ${slotsText(ALL_SLOTS)}, got ${text}`
  throw new EpaxosError(ErrorCode.configuration, message)
}

export function slotsText({ first, last }: SlotRange): string {
  return `${first}-${last}`
}

/**
 * The hash slots that a cluster owns: all, unless its name ends with `.slots-FIRST-LAST`. The name is stored in each
 * data directory and compared on each link, so the members agree on them, and only a restore can change them. Throws
 * like {@link parseSlots}.
 */
export function slotsOfCluster(name: string): SlotRange {
  const [, text] = /\.slots-([\d-]+)$/.exec(name) ?? []
  return text === undefined ? ALL_SLOTS : parseSlots(text)
}
