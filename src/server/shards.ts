import type { Requests } from '../consensus/node/base/requests.ts'
import { type Address, formatAddress, parseAddress } from '../consensus/transport/links.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import {
  ALL_SLOTS,
  covers,
  HASH_SLOTS,
  hasSlot,
  parseSlots,
  type SlotRange,
  slotsOfCluster,
  slotsText,
} from '../store/encoding/hash-slots.ts'
import { checkOwnKeys } from '../store/key-value/own-keys.ts'
import { localKeys } from '../store/requests.ts'

/** A cluster that owns some hash slots, and the address at which Redis clients reach it. */
export interface Shard extends SlotRange, Address {}

/** The fixed assignment of all hash slots to clusters (docs/shards.md). */
export class ShardMap {
  /** Ascending by slot. */
  readonly all: readonly Shard[]
  readonly own: Shard
  /** There are other shards. Otherwise the map only lets cluster clients connect, and nothing is refused. */
  readonly isSplit: boolean

  private constructor(all: readonly Shard[], own: Shard) {
    this.all = all
    this.own = own
    this.isSplit = all.length > 1
  }

  /**
   * Parses the entries `FIRST-LAST=HOST:PORT`; null if there are none. Throws an `EpaxosError` with code
   * `configuration` unless they assign each slot once, and one of them has exactly the slots of the named cluster.
   */
  static parse(cluster: string, entries: readonly string[] = []): ShardMap | null {
    const slots = slotsOfCluster(cluster)
    if (!Array.isArray(entries)) throw invalid(`must be an array, got ${typeof entries}`)
    if (entries.length === 0 && covers(slots, ALL_SLOTS)) return null
    const all = entries.map(parseShard).sort((a, b) => a.first - b.first)
    const own = all.find(({ first, last }) => first === slots.first && last === slots.last)
    if (own === undefined) {
      const rule = 'the name of a shard ends with .slots-FIRST-LAST, and only a restore changes it'
      throw invalid(`must have an entry for ${slotsText(slots)}, the slots of cluster ${cluster}: ${rule}`)
    }
    if (all[0]?.first !== 0 || all.some(({ last }, at) => last + 1 !== (all[at + 1]?.first ?? HASH_SLOTS)))
      throw invalid(`must assign each of the slots ${slotsText(ALL_SLOTS)} once, got ${all.map(slotsText).join(', ')}`)
    if (new Set(all.map(formatAddress)).size < all.length) throw invalid('each shard must have its own address')
    return new ShardMap(all, own)
  }

  /** The entries as {@link parse} accepts them, ascending by slot. */
  get entries(): string[] {
    return this.all.map((shard) => `${slotsText(shard)}=${formatAddress(shard)}`)
  }

  ownerOf(slot: number): Shard {
    return this.all.find((shard) => hasSlot(shard, slot)) as Shard
  }

  /** Checks a request of the client port like {@link checkOwnKeys}, and names the owner of a refused key. */
  checkRequest(group: Uint8Array, replica: Requests): void {
    const calls = localKeys(replica)?.calls
    const describe = (owner: Shard) => `the shard ${slotsText(owner)}, whose Redis address is ${formatAddress(owner)}`
    if (calls !== undefined) checkOwnKeys(group, this.own, calls, (slot) => describe(this.ownerOf(slot)))
  }
}

function parseShard(entry: string): Shard {
  const [, slots, address = ''] = /^([^=]+)=([^=]+:[1-9]\d*)$/.exec(entry) ?? []
  if (slots === undefined) throw invalid(`each entry must be FIRST-LAST=HOST:PORT, got ${entry}`)
  return { ...parseSlots(slots), ...parseAddress(address) }
}

function invalid(why: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, `invalid shards (--redis-shards): ${why}`)
}
