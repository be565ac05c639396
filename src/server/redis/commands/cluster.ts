import { HASH_SLOTS, hashSlotOf, slotsText } from '../../../store/encoding/hash-slots.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { Shard, ShardMap } from '../../shards.ts'
import type { CommandGroup, CommandHandler, RedisCall } from '../planning/call.ts'
import { replying } from '../planning/plan.ts'
import { container, define } from '../planning/table.ts'
import { RedisError } from '../resp/errors.ts'

/** To a Redis Cluster client, each shard is one primary that has no replicas and never fails over. */
export const CLUSTER: CommandGroup = {
  name: 'cluster',
  commands: [
    container('cluster', 'Describes the shards of --redis-shards.', [
      define(['slots', 1, 'any_user'], ['', 'Returns the address of each range of hash slots.'], describing(slots)),
      define(['shards', 1, 'any_user'], ['', 'Returns the slots and the address of each shard.'], describing(shards)),
      define(['nodes', 1, 'any_user'], ['', 'Describes each shard in one line.'], describing(nodes)),
      define(['info', 1, 'any_user'], ['', 'Counts the shards. It does not check their health.'], describing(info)),
      define(['keyslot', 2, 'any_user'], ['key', 'Returns the hash slot of a key.'], describing(keySlot)),
    ]),
  ],
}

function describing(write: (out: RespWriter, map: ShardMap, call: RedisCall) => void): CommandHandler {
  return (call) => {
    const map = call.port.shards
    // Clients that detect the mode of a server match this text.
    if (map === null) throw new RedisError('ERR This instance has cluster support disabled')
    return replying((out) => write(out, map, call))
  }
}

/** The node ID depends only on the slots, so that all replicas of all shards report the same one. */
function idOf({ first, last }: Shard): string {
  return (first * HASH_SLOTS + last).toString(16).padStart(8, '0').repeat(5)
}

function slots(out: RespWriter, { all }: ShardMap): void {
  const ranges = all.map((shard) => [shard.first, shard.last, [shard.host, shard.port, idOf(shard), {}]])
  writeValue(out, ranges)
}

function shards(out: RespWriter, { all }: ShardMap): void {
  const state = { role: 'master', 'replication-offset': 0, health: 'online' }
  const described = all.map((shard) => ({
    slots: [shard.first, shard.last],
    nodes: [{ id: idOf(shard), port: shard.port, ip: shard.host, endpoint: shard.host, ...state }],
  }))
  writeValue(out, described)
}

function nodes(out: RespWriter, { all, own }: ShardMap): void {
  const lines = all.map((shard) => {
    const flags = shard === own ? 'myself,master' : 'master'
    return `${idOf(shard)} ${shard.host}:${shard.port}@0 ${flags} - 0 0 1 connected ${slotsText(shard)}\n`
  })
  out.verbatim(lines.join(''))
}

function info(out: RespWriter, { all: { length } }: ShardMap): void {
  const counts = { slots_assigned: HASH_SLOTS, slots_ok: HASH_SLOTS, slots_pfail: 0, slots_fail: 0 }
  const fields = { state: 'ok', ...counts, known_nodes: length, size: length, current_epoch: 1, my_epoch: 1 }
  const lines = Object.entries(fields).map(([name, value]) => `cluster_${name}:${value}\r\n`)
  out.verbatim(lines.join(''))
}

function keySlot(out: RespWriter, _: ShardMap, call: RedisCall): void {
  out.integer(hashSlotOf(call.bytes(1)))
}

/** Writes integers, strings, arrays, and other objects as maps. */
function writeValue(out: RespWriter, value: number | string | object): void {
  if (typeof value === 'number') return out.integer(value)
  if (typeof value === 'string') return out.text(value)
  const items = Array.isArray(value) ? value : Object.entries(value).flat()
  if (Array.isArray(value)) out.array(items.length)
  else out.map(items.length / 2)
  for (const item of items) writeValue(out, item)
}
