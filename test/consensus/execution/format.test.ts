// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { suite } from 'uvu'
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
import { meter } from '../../../src/store/base/meter.ts'
import * as commands from '../../../src/store/encoding/commands.ts'
import { Code } from '../../../src/store/encoding/commands.ts'
import { parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import * as strings from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { deleteUserCommand, putUserCommand } from '../../../src/store/users/users.ts'
import { assertSameInFormat, type Entry, type Samples } from '../../support/formats/format-digest.ts'
import { applyMetered } from '../../support/machines/metered.ts'
import { Random } from '../../support/random.ts'
import {
  appendCommand,
  copyCommand,
  existsCommand,
  getAndDeleteCommand,
  getAndExpireCommand,
  incrementFloatCommand,
  renameCommand,
  setBitCommand,
  setRangeCommand,
  wideDeleteCommand,
} from '../../support/store/data-commands.ts'
import { Replica } from './support.ts'

const test = suite('the effect of commands')

const EXPIRE_CONDITIONS = ['always', 'none', 'some', 'later', 'earlier', 'someEarlier'] as const
/** So small that sweeps have something to do. */
const LIMITS = { bytes: 4000, numbers: 60, sessions: 12, tombstones: 40 }
const KEYS = ['a', 'b', 'c', 'ab', 'lease/1', 'lease/2', '\u00ff']
const VALUES = ['', '0', '1', '-7', '1.5', '9223372036854775807', 'hello', 'x'.repeat(300)]
const CREDENTIALS = {
  salt: new Uint8Array(16).fill(1),
  iterations: 600_000,
  storedKey: new Uint8Array(32).fill(2),
  serverKey: new Uint8Array(32).fill(3),
}

/** Draws commands of all kinds but scripts, which have a test of their own. */
class Commands {
  nowMs = 1_700_000_000_000
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  next(): Uint8Array {
    const random = this.#random
    const many = <T>(make: () => T) => Array.from({ length: random.below(4) }, make)
    const kind = random.below(20)
    if (kind === 0) return commands.compareAndSetCommand(this.#key(), random.pick([null, ...VALUES]), this.#value())
    if (kind === 1) return this.#user()
    const conditions = () => many(() => this.#condition())
    if (kind === 2)
      return commands.sequenceCommand(
        many(() => this.#operation()),
        conditions(),
      )
    if (kind > 3) return this.#operation()
    const plain = () => many(() => this.#plain())
    return commands.transactionCommand({ if: conditions(), then: plain(), else: plain() })
  }

  readonly #key = () => this.#random.pick(KEYS)
  readonly #value = () => this.#random.pick(VALUES)

  #randomTtl(): strings.Ttl {
    const ms = 1 + this.#random.below(300)
    return this.#random.chance(0.5) ? { inMs: ms } : { atMs: this.nowMs + ms - 20 }
  }

  #condition(): commands.Condition {
    const key = this.#key()
    const unchanged = new Uint8Array(commands.TAG_BYTES)
    return this.#random.pick([
      { key, equals: this.#value() },
      { key, absent: true },
      { key, present: true },
      { key, unchanged },
    ])
  }

  #plain(): commands.Operation {
    const [random, key] = [this.#random, this.#key()]
    const ttlMs = random.chance(0.3) ? 1 + random.below(300) : undefined
    return random.pick([
      { put: key, value: this.#value(), ttlMs },
      { get: key },
      { delete: key },
      { increment: key, by: random.below(9) - 4 },
      { ttl: key },
    ])
  }

  #operation(): Uint8Array {
    const [random, key, value] = [this.#random, this.#key(), this.#value()]
    const onlyIf = random.pick(['absent', 'present'] as const)
    const ttl = this.#randomTtl()
    const makers = [
      () => commands.putCommand(key, value),
      () => commands.getCommand(key),
      () => commands.deleteCommand(key),
      () => commands.statCommand(key, { value: random.chance(0.5) }),
      () => commands.incrementCommand(key, random.below(9) - 4),
      () => commands.incrementCommand(key, random.pick([1n, -1n, 2n ** 63n - 1n])),
      () => strings.setCommand(key, value, { ttl, returnOld: random.chance(0.5) }),
      () => strings.setCommand(key, value, { ttl: random.pick([ttl, 'keep' as const]), onlyIf }),
      () => strings.expireCommand(key, random.pick([ttl, 'persist' as const]), random.pick(EXPIRE_CONDITIONS)),
      () => getAndExpireCommand(key, random.pick([ttl, 'persist' as const])),
      () => getAndDeleteCommand(key),
      () => existsCommand(key),
      () => incrementFloatCommand(key, random.pick(['0.1', '-2.5e3', '1e300'])),
      () => appendCommand(key, value),
      () => setRangeCommand(key, random.below(20), value),
      () => setBitCommand(key, random.below(99), random.chance(0.5) ? 1 : 0),
      () => renameCommand(key, this.#key(), random.chance(0.5)),
      () => copyCommand(key, this.#key(), random.chance(0.5)),
      () => wideDeleteCommand([key, this.#key()]),
    ]
    return random.pick(makers)()
  }

  #user(): Uint8Array {
    const name = this.#random.pick(['ann', 'bob', 'carl'])
    if (this.#random.chance(0.3)) return deleteUserCommand(name)
    const roles = new Roles([parseGrant(this.#random.pick(['admin', 'read:a', 'write:lease/']))])
    const credentials = this.#random.chance(0.8) ? CREDENTIALS : null
    return putUserCommand(name, credentials, roles, undefined, new Uint8Array(16).fill(name.length))
  }
}

test('is the same in all binaries with this format version', () =>
  assertSameInFormat('execution', (version) => [
    ...numbersOf('opcode', Code),
    ...numbersOf('group kind', GroupKind),
    ['sessions and effects', () => effectsAt(version)],
    ['charges', () => chargesAt(version)],
    ['allowances', () => allowancesAt(version)],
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
