import { ReusedAllowance } from '../../../src/consensus/execution/group-allowance.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { BatchBuilder } from '../../../src/consensus/node/clients/writes/batches/batching.ts'
import { writeU64 } from '../../../src/core/base/bytes.ts'
import { FootprintBuilder, hashed, hashNamespace } from '../../../src/core/engine/footprint.ts'
import type { Batch } from '../../../src/core/protocol/messages.ts'
import { Code, item, sequenceCommand, statCommand, TIMES_KEY } from '../../../src/store/encoding/commands.ts'
import { namespaceOf } from '../../../src/store/encoding/namespaces.ts'
import { scriptCommand, wideScript } from '../../../src/store/encoding/script-command.ts'
import { deleteExpiredCommand, setCommand } from '../../../src/store/encoding/string-commands.ts'
import type { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import type { Random } from '../../support/random.ts'
import { renameCommand } from '../../support/store/data-commands.ts'

const KEYS = ['a:1', 'a:2', 'a:3', 'b:1', 'b:2', 'c:1', '{a:1}x', '{t}x', '{t}y']
const SCRIPT = "local ttls = {} for i, key in ipairs(ARGV) do ttls[i] = redis.call('pttl', key) end return ttls"
const bytes = (text: string) => new TextEncoder().encode(text)

/**
 * Draws batches with expiries, folds and checked groups, as coordinators whose messages are delayed would send them.
 * Pinned digests depend on what it draws.
 */
export function* checkedBatches(random: Random, machine: KeyValueMachine, count: number): Iterable<Batch> {
  let [nowMs, stampMs] = [1_700_000_000_000, 0]
  const builder = new BatchBuilder({
    options: { machine, startNonce: new Uint8Array(16) },
    epoch: 0,
    core: { id: 0, slot: 0 },
    incarnations: { clusterId: null },
    expiries: { stampTime: () => stampMs },
  })
  const key = () => random.pick(KEYS)
  const script = () => {
    const args = [key(), key()].map(bytes)
    const keys = args.filter(() => random.chance(0.4))
    const namespaces = args.filter(() => random.chance(0.8)).map((arg) => namespaceOf(arg))
    const options = { database: 0, seed: 0, version: 2, isReadOnly: false } as const
    return scriptCommand({ ...options, text: bytes(SCRIPT), keys, args, namespaces })
  }
  const set = () => setCommand(key(), 'v', { ttl: { atMs: nowMs - (nowMs % 10) + 10 * random.below(4) } })
  const stats = () => sequenceCommand([statCommand(key()), statCommand(key())])
  const rare = () => (random.chance(0.3) ? wideScript(script()) : renameCommand(key(), key(), false))
  for (let left = count; left > 0; left--) {
    nowMs += random.below(3)
    stampMs = nowMs - random.below(30)
    if (random.chance(0.03)) yield fold(nowMs - random.below(40))
    const isExpiry = random.chance(0.25)
    const command = isExpiry ? deleteExpiredCommand(key(), nowMs) : random.pick([set, set, set, script, stats, rare])()
    const group = encodeGroup([command])
    const prepared = builder.prepare(group)
    const lateMs = random.pick([0, 0, 10])
    const leadMs = prepared.seenEntries > 1 ? random.pick([0, 5, 2000, 2000]) : 0
    const check = {
      passedMs: stampMs + lateMs,
      leadMs,
      isRepeated: lateMs > 0,
      expires: lateMs > 0 && random.chance(0.7),
    }
    builder.add(prepared, group.length, isExpiry ? null : Object.assign(new ReusedAllowance(), { check }))
    yield builder.take().batch
  }
}

function fold(untilMs: number): Batch {
  const [keys, payload] = [new FootprintBuilder(), new Uint8Array(8)]
  writeU64(payload, 0, 1000 * untilMs)
  hashNamespace(TIMES_KEY, 0, TIMES_KEY.length)
  keys.writeNamespace(hashed)
  return { footprint: keys.take(), commands: encodeGroup([item(Code.foldTimes, TIMES_KEY, payload)]) }
}
