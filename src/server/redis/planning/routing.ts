/** What one of several shards refuses. Scripts follow the same rules, so these are part of the format. */
import { Arguments, ReplyError } from '../../../store/commands/handler/arguments.ts'
import { sortPatternsOf } from '../../../store/commands/handler/key-specs.ts'
import { hashSlotOf, hasSlot } from '../../../store/encoding/hash-slots.ts'
import { hashTagOf } from '../../../store/encoding/namespaces.ts'
import type { ShardMap } from '../../shards.ts'
import { RedisError } from '../resp/errors.ts'
import type { RedisCommand } from './call.ts'

export const CROSS_SLOT = "CROSSSLOT Keys in request don't hash to the same slot"
const NO_BROADCAST = 'ERR PUBLISH and SUBSCRIBE would reach only one shard: use SPUBLISH and SSUBSCRIBE'
const FOREIGN_PATTERN = 'ERR a BY or GET pattern of SORT needs the hash tag of the sorted key before its star'

/** The channels and patterns of keyspace notifications and of Sentinel's events, which are about one server. */
const LOCAL_CHANNEL = /^(__key|\[?[-+]|switch-master$)/

/** Like {@link slotOfCall}, but also throws the redirection for a slot of another shard. */
export function route(command: RedisCommand, args: readonly Uint8Array[], shards: ShardMap): number | null {
  const slot = slotOfCall(command, args)
  if (slot === null || hasSlot(shards.own, slot)) return slot
  const { host, port } = shards.ownerOf(slot)
  throw new RedisError(`MOVED ${slot} ${host}:${port}`)
}

/**
 * The hash slot of the keys or shard channels of a call; null if it has none. Throws a `RedisError` if the call could
 * involve another slot.
 *
 * @param args as many as the command takes, starting with its name or that of its container
 * @param charge is called before a key or pattern is hashed
 */
export function slotOfCall(
  command: RedisCommand,
  args: readonly Uint8Array[],
  charge?: (key: Uint8Array) => void,
): number | null {
  const { name } = command
  const call = new Arguments(name, command.isSubcommand ? args.slice(1) : args)
  const subscribes = name === 'subscribe' || name === 'psubscribe'
  if (name === 'publish' || (subscribes && args.some((_, at) => at > 0 && !LOCAL_CHANNEL.test(call.text(at)))))
    throw new RedisError(NO_BROADCAST)
  let slot: number | null = null
  for (const at of keyPositions(command, call)) {
    const key = call.args[at] as Uint8Array
    charge?.(key)
    const next = hashSlotOf(key)
    if (slot !== null && next !== slot) throw new RedisError(CROSS_SLOT)
    slot = next
  }
  if (name !== 'sort' && name !== 'sort_ro') return slot
  for (const pattern of sortPatternsOf(call)) {
    charge?.(pattern)
    const prefix = pattern.subarray(0, pattern.indexOf('*'.charCodeAt(0)))
    if (hashTagOf(prefix) === null || hashSlotOf(prefix) !== slot) throw new RedisError(FOREIGN_PATTERN)
  }
  return slot
}

/** A call whose keys cannot be located has none: it fails with the same error when it runs. */
function keyPositions({ keys }: RedisCommand, call: Arguments): readonly number[] {
  try {
    return keys.find(call)
  } catch (error) {
    if (error instanceof ReplyError) return []
    throw error
  }
}
