// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import { encodeExpire, encodeGroup, encodeSweep, encodeTick } from '../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import * as commands from '../../../src/store/encoding/commands.ts'
import { Code } from '../../../src/store/encoding/commands.ts'
import { parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import * as strings from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { deleteUserCommand, putUserCommand } from '../../../src/store/users/users.ts'
import { assertSameInFormat } from '../../support/formats/format-digest.ts'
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

/** For each format version, a digest of the effects of a few thousand commands. */
const KNOWN: Readonly<Record<number, string>> = { 12: '9af6635cc45b014a1c1ee71fb034a578' }

const CHANGED =
  'Commands do something else than before (a result, a state, a footprint, a sweep of sessions), or one is new'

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

test('is the same in all binaries with this format version', () => assertSameInFormat(digestAt, KNOWN, CHANGED))

function digestAt(clusterVersion: ClusterVersion): string {
  const random = new Random(1)
  const drawn = new Commands(random)
  const machine: StateMachine & KeyValueMachine = new KeyValueMachine()
  machine.versioning?.useVersion(clusterVersion)
  const replica = new Replica(machine, 0, LIMITS)
  const digest = createHash('sha256').update(JSON.stringify(Code))
  const keys = new FootprintBuilder()
  const requests = new Map<string, number>()
  const run = (group: Uint8Array, row = 0) => {
    const footprint = keys.take()
    digest.update(footprint).update(JSON.stringify(replica.execute({ footprint, commands: group }, row)))
    digest.update(replica.executor.stateHash())
  }
  const propose = (group: Uint8Array) => {
    prepareGroup(group, machine, keys, () => drawn.nowMs)
    run(group)
  }
  for (let i = 0, ticks = 0; i < 2000; i++) {
    drawn.nowMs += random.below(20)
    const due = [...machine.expiries.due(drawn.nowMs, () => true)].slice(0, 3) as Uint8Array[]
    if (due.length > 0) propose(encodeGroup(due))
    const made = Array.from({ length: 1 + random.below(3) }, () => drawn.next())
    const session = `s${random.below(30)}`
    const first = (requests.get(session) ?? 0) + 1
    // Some requests are retried.
    if (random.chance(0.9)) requests.set(session, first + made.length - 1)
    const acknowledged = Math.max(0, first - 1 - random.below(9))
    propose(encodeGroup(made, random.chance(0.5) ? { session, first, acknowledged } : undefined))
    if (random.chance(0.01)) propose(encodeExpire(session))
    if (i % 50 === 0) run(encodeSweep(replica.executor.sessions.generation, i % 100 === 0 ? 0 : 20_000))
    if (i % 100 === 0) for (const row of [0, 1]) run(encodeTick(ticks, 0), row)
    if (i % 100 === 0) ticks++
  }
  for (const chunk of machine.snapshot()) digest.update(chunk)
  return digest.digest('hex').slice(0, 32)
}

test.run()
