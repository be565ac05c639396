import { GroupReader } from '../consensus/execution/group-reader.ts'
import { GroupKind } from '../consensus/execution/groups.ts'
import { decodeWatch, isWatch } from '../consensus/execution/watch.ts'
import type { Requests } from '../consensus/node/base/requests.ts'
import { type Address, formatAddress, parseAddress } from '../consensus/transport/links.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { checkCommand, itemsOf, keysOf } from '../store/commands/operations.ts'
import { Code, isCall, isUserCommand } from '../store/encoding/commands.ts'
import {
  ALL_SLOTS,
  covers,
  HASH_SLOTS,
  hasSlot,
  parseSlots,
  type SlotRange,
  slotsOfCluster,
  slotsText,
  storedSlotOf,
} from '../store/encoding/hash-slots.ts'
import { Query } from '../store/encoding/queries.ts'
import { isReserved } from '../store/encoding/reserved-keys.ts'
import type { JsonCalls } from '../store/json/json-calls.ts'
import { localKeys } from '../store/requests.ts'

/** A cluster that owns some hash slots, and the address at which Redis clients reach it. */
export interface Shard extends SlotRange, Address {}

const reader = new GroupReader()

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

  ownerOf(slot: number): Shard {
    return this.all.find((shard) => hasSlot(shard, slot)) as Shard
  }

  /**
   * Checks a request of the client port. Throws an `EpaxosError` with code `wrong_shard` if it names a key of another
   * shard, or with another code if it is invalid.
   */
  checkRequest(group: Uint8Array, replica: Requests): void {
    const calls = localKeys(replica)?.calls
    for (const key of calls === undefined ? [] : keysIn(group, calls)) {
      const slot = storedSlotOf(key)
      if (hasSlot(this.own, slot)) continue
      const owner = this.ownerOf(slot)
      const what = isReserved(key) ? 'locks and elections belong' : `the key has hash slot ${slot}, which belongs`
      const where = `the shard ${slotsText(owner)}, whose Redis address is ${formatAddress(owner)}`
      throw new EpaxosError(ErrorCode.wrongShard, `${what} to ${where}`)
    }
  }
}

/** The keys of a request. Listings and watches cover one shard, so they name none, except the watch of a lock. */
function* keysIn(group: Uint8Array, calls: JsonCalls): Iterable<Uint8Array> {
  if (isWatch(group)) return yield* [decodeWatch(group).prefix].filter((prefix) => isReserved(prefix))
  reader.open(group, 0)
  while (reader.kind === GroupKind.commands && reader.next()) {
    const { commandStart: start, commandEnd: end } = reader
    if (isCall(group, start, end)) for (const { key } of calls.keysOf(group, start, end)) yield key
    else if ((group[start] as number) < Query.page) yield* keysOfCommand(group, start, end)
  }
}

function* keysOfCommand(bytes: Uint8Array, start: number, end: number): Iterable<Uint8Array> {
  checkCommand(bytes, start, end, null)
  for (const item of itemsOf(bytes, start, end)) {
    if (item.code === Code.script)
      throw new EpaxosError(ErrorCode.badCommand, 'a shard accepts scripts only on its Redis port')
    if (!isUserCommand(item.code)) for (const { key } of keysOf(item)) yield key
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
