import { suite } from 'uvu'
import { TTL_TICKS } from '../../../src/consensus/execution/age.ts'
import { ALLOWANCE_BYTES, appendAllowance } from '../../../src/consensus/execution/group-allowance.ts'
import {
  encodeExpire,
  encodeGroup,
  encodeSweep,
  encodeTick,
  GroupKind,
} from '../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { encodeSubscription } from '../../../src/server/redis/pubsub/audience.ts'
import { KINDS } from '../../../src/server/redis/pubsub/channels.ts'
import { prepareLua } from '../../../src/server/redis/scripting/lua.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { Code, incrementCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { type LoggedMessage, NOTICE_ID_BYTES, publishCommand } from '../../../src/store/encoding/message-command.ts'
import { NO_ROLES, parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import { orderOf, scriptCommand } from '../../../src/store/encoding/script-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { assertSameInFormat, type Entry, type Samples } from '../../support/formats/format-digest.ts'
import { applyMetered } from '../../support/machines/metered.ts'
import { Random } from '../../support/random.ts'
import { checkedBatches } from './checked-batches.ts'
import { Commands } from './drawn-commands.ts'
import { Replica } from './support.ts'

const test = suite('the effect of commands')

/** So small that sweeps have something to do. */
const LIMITS = { bytes: 4000, numbers: 60, sessions: 12, tombstones: 40 }

test.before(prepareLua)

test('is the same in all binaries with this format version', () =>
  assertSameInFormat('execution', (version) => [
    ...numbersOf('opcode', Code),
    ...numbersOf('group kind', GroupKind),
    ['sessions and effects', () => effectsAt(version)],
    ['charges', () => chargesAt(version)],
    ['allowances', () => allowancesAt(version)],
    ['expiry checks', () => checksAt(version)],
    ['messages', () => messagesAt(version)],
    ['named sessions', () => namedSessionsAt(version)],
  ]))

function numbersOf(what: string, numbers: Readonly<Record<string, number>>): Entry[] {
  return Object.entries(numbers).map(([name, number]) => [`${what} ${name}`, () => [String(number)]])
}

function machineAt(version: ClusterVersion): KeyValueMachine {
  const machine: StateMachine & KeyValueMachine = new KeyValueMachine(undefined, undefined, () => 0.5)
  machine.versioning?.useVersion(version)
  return machine
}

function* chargesAt(version: ClusterVersion): Samples {
  const drawn = new Commands(new Random(1))
  const machine = machineAt(version)
  for (let i = 0; i < 1000; i++) {
    const command = drawn.next()
    machine.stamp(command, 0, command.length, () => drawn.nowMs++)
    yield* [command, `${applyMetered(machine, command).work} ${meter.peakMemory} ${machine.liveBytes}`]
  }
}

/** The allowances are so small that many groups halt or fail, with and without the work credit. */
function* allowancesAt(version: ClusterVersion): Samples {
  const random = new Random(1)
  const drawn = new Commands(random)
  const replica = new Replica(machineAt(version))
  const keys = new FootprintBuilder()
  const size = () => random.pick([random.below(400), 1 << 20, 1 << 20])
  const flag = () => random.chance(0.5)
  for (let i = 0; i < 1000; i++) {
    const group = encodeGroup([drawn.next(), drawn.next()])
    prepareGroup(group, replica.machine, keys, () => drawn.nowMs++)
    const limits = { work: random.pick([1000, 4000, 1e6]), memory: size(), reply: size(), growth: size(), room: size() }
    const flags = { isReplyFinal: flag(), isTrial: flag(), hasWorkCredit: flag(), hasMoveRoom: flag() }
    const bytes = Buffer.concat([group], group.length + ALLOWANCE_BYTES)
    appendAllowance(bytes, 0, group.length, { ...limits, ...flags, stream: undefined })
    const results = replica.resultsOf({ footprint: keys.take(), commands: bytes }) as Uint8Array
    yield* [bytes, results, replica.executor.stateHash()]
  }
}

function* checksAt(version: ClusterVersion): Samples {
  const machine = new KeyValueStore({}, () => 0.5)
  machine.versioning.useVersion(version)
  const replica = new Replica(machine)
  for (const batch of checkedBatches(new Random(1), machine, 2000))
    yield* [batch.commands, batch.footprint, JSON.stringify(replica.execute(batch))]
  yield* machine.bookkeeping.capture()
}

/** A request is retried after the TTL of its session, and then after a sweep that has no room for its name. */
function* namedSessionsAt(version: ClusterVersion): Samples {
  const replica = new Replica(machineAt(version))
  const keys = new FootprintBuilder()
  const request = encodeGroup([incrementCommand('n')], { session: 'named', first: 1, acknowledged: 0 })
  prepareGroup(request, replica.machine, keys)
  const footprint = keys.take()
  yield replica.resultsOf({ footprint, commands: request }) as Uint8Array
  const { sessions } = replica.executor
  for (const shareBytes of [0, 4096]) {
    for (let i = 0; i <= TTL_TICKS; i++) {
      const commands = encodeTick(sessions.ticks, 0, version.format >= 17)
      for (const row of [0, 1]) replica.execute({ footprint, commands }, row)
    }
    replica.execute({ footprint, commands: encodeSweep(sessions.generation, shareBytes) })
    yield* [replica.resultsOf({ footprint, commands: request }) as Uint8Array, replica.executor.stateHash()]
  }
}

function* messagesAt(version: ClusterVersion): Samples {
  const machine = new KeyValueStore({}, () => 0.5)
  machine.versioning.useVersion(version)
  const published: string[] = []
  const heard = ({ channel, payload, ...rest }: LoggedMessage) =>
    published.push(JSON.stringify([[...channel], [...payload], rest]))
  machine.messages.listeners.add({ published: heard, skipped: () => {} })
  const [channel, after] = [Buffer.from('news'), { origin: 1, start: 2, number: 3 }]
  const publish = publishCommand({ kind: 'shardChannels', channel, payload: channel, lane: 7, after })
  const text = Buffer.from("redis.call('publish', 'unused', '') return redis.call('publish', 'news', 'm')")
  const script = { text, keys: [], args: [], namespaces: [orderOf(7)], database: 0, seed: 0, version: 2 } as const
  const listeners = [null, new Roles([parseGrant('read:n')]), NO_ROLES].map((roles) => ({ count: 2, roles }))
  const tables = [0, 1].flatMap((isComplete) =>
    KINDS.map((kind) => {
      const subscription = encodeSubscription({ kind, name: kind === 'patterns' ? 'n*' : 'news', listeners })
      return Buffer.concat([Buffer.alloc(NOTICE_ID_BYTES, 1), Buffer.of(isComplete), subscription])
    }),
  )
  const scripts = tables.map((receivers) => scriptCommand({ ...script, isReadOnly: false, delivers: true, receivers }))
  const keys = new FootprintBuilder()
  for (const command of [publish, ...scripts, ...scripts.map((one) => sequenceCommand([publish, one]))]) {
    machine.footprint(command, 0, command.length, keys)
    const { work, result } = applyMetered(machine, command)
    yield* [command, keys.take(), result, `${work} ${meter.peakMemory} ${published.splice(0)}`]
  }
}

function* effectsAt(version: ClusterVersion): Samples {
  const random = new Random(1)
  const drawn = new Commands(random)
  const machine = machineAt(version)
  const replica = new Replica(machine, 0, LIMITS)
  const keys = new FootprintBuilder()
  const requests = new Map<string, number>()
  const run = (group: Uint8Array, row = 0): Samples => {
    const footprint = keys.take()
    const results = replica.execute({ footprint, commands: group }, row)
    return [group, footprint, JSON.stringify(results), replica.executor.stateHash()]
  }
  const propose = (group: Uint8Array) => {
    prepareGroup(group, machine, keys, () => drawn.nowMs)
    return run(group)
  }
  for (let i = 0, ticks = 0; i < 2000; i++) {
    drawn.nowMs += random.below(20)
    const due = [...machine.expiries.due(drawn.nowMs, () => true)].slice(0, 3) as Uint8Array[]
    if (due.length > 0) yield* propose(encodeGroup(due))
    const made = Array.from({ length: 1 + random.below(3) }, () => drawn.next())
    const session = `s${random.below(30)}`
    const first = (requests.get(session) ?? 0) + 1
    // Some requests are retried.
    if (random.chance(0.9)) requests.set(session, first + made.length - 1)
    const acknowledged = Math.max(0, first - 1 - random.below(9))
    yield* propose(encodeGroup(made, random.chance(0.5) ? { session, first, acknowledged } : undefined))
    if (random.chance(0.01)) yield* propose(encodeExpire(session))
    if (i % 50 === 0) yield* run(encodeSweep(replica.executor.sessions.generation, i % 100 === 0 ? 0 : 20_000))
    if (i % 100 === 0) for (const row of [0, 1]) yield* run(encodeTick(ticks, 0), row)
    if (i % 100 === 0) ticks++
  }
  yield* machine.snapshot()
}

test.run()
