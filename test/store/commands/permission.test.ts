// biome-ignore-all lint/suspicious/noThenProperty: the branch of a transaction is named so

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import type { Lanes } from '../../../src/core/base/chunks.ts'
import { LATEST_FORMAT } from '../../../src/store/base/format.ts'
import { isCommand } from '../../../src/store/commands/operations.ts'
import { mayDo } from '../../../src/store/commands/permission.ts'
import * as commands from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { publishCommand } from '../../../src/store/encoding/message-command.ts'
import { pageCommand, scanCommand, sizesCommand } from '../../../src/store/encoding/queries.ts'
import { ALL_ROLES, grantText, NO_ROLES, parseGrant, Role, Roles } from '../../../src/store/encoding/roles.ts'
import { scriptCommand } from '../../../src/store/encoding/script-command.ts'
import * as strings from '../../../src/store/encoding/string-commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { ITERATIONS } from '../../../src/store/users/credentials.ts'
import { deleteUserCommand, putUserCommand, Users } from '../../../src/store/users/users.ts'
import { WatchedKeyspace } from '../../support/machines/checked-machine.ts'
import { freshSeed, Random } from '../../support/random.ts'
import {
  appendCommand,
  copyCommand,
  existsCommand,
  flushAllCommand,
  getAndDeleteCommand,
  getAndExpireCommand,
  incrementFloatCommand,
  renameCommand,
  setBitCommand,
  setRangeCommand,
} from '../../support/store/data-commands.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { encodeStep, randomStep } from '../support.ts'
import { randomAction } from './string-model.ts'

const test = suite('authorization')

const rolesOf = (...texts: string[]) => new Roles(texts.map(parseGrant))
const may = (roles: Roles, command: Uint8Array, users = new Users()) => mayDo(roles, command, 0, command.length, users)

const READS: readonly ((key: string) => Uint8Array)[] = [
  commands.getCommand,
  existsCommand,
  (key) => dataCommand('llen', [key], []),
  (key) => commands.statCommand(key),
  (prefix) => pageCommand({ prefix }),
  (prefix) => pageCommand({ prefix }, true),
  (prefix) => scanCommand(0, 10, prefix),
  (key) => commands.transactionCommand({ if: [{ key, absent: true }] }),
  (key) => commands.transactionCommand({ if: [{ key, equals: '1' }], then: [{ get: 'r/1' }] }),
  (key) => commands.transactionCommand({ if: [{ key, unchanged: new Uint8Array(0) } as never] }),
  (key) => commands.transactionCommand({ else: [{ get: key }] }),
  (key) => copyCommand(key, 'w/copy'),
]

const WRITES: readonly ((key: string) => Uint8Array)[] = [
  (key) => commands.putCommand(key, 'v'),
  (key) => commands.putCommand(key, 'v', 1000),
  commands.deleteCommand,
  (key) => commands.incrementCommand(key),
  (key) => commands.incrementCommand(key, 1n),
  (key) => commands.compareAndSetCommand(key, null, 'v'),
  (key) => commands.transactionCommand({ then: [{ get: 'r/1' }], else: [{ put: key, value: 'v' }] }),
  (key) => commands.sequenceCommand([commands.getCommand('r/1'), commands.deleteCommand(key)]),
  (key) => appendCommand(key, 'v'),
  (key) => setRangeCommand(key, 0, 'v'),
  (key) => setBitCommand(key, 0, 1),
  (key) => incrementFloatCommand(key, '1'),
  getAndDeleteCommand,
  (key) => dataCommand('rpush', [key], ['v']),
  (key) => getAndExpireCommand(key, 'persist'),
  (key) => strings.expireCommand(key, 'persist'),
  (key) => strings.deleteExpiredCommand(key, 1),
  (key) => renameCommand(key, 'w/new'),
  (key) => renameCommand('w/old', key),
  (key) => copyCommand('r/1', key),
  (key) => dataCommand('mset', ['w/1', key], ['1', '2']),
  (key) => publishCommand({ kind: 'channels', channel: Buffer.from(key), payload: Buffer.of(1), lane: 1, after: null }),
]

test('a role is for the keys with its prefix, and includes the roles below it', () => {
  const roles = rolesOf('read:r/', 'write:w/', 'admin:a/')
  for (const [at, command] of READS.entries()) {
    for (const key of ['r/', 'r/1', 'w/1', 'a/1']) assert.ok(may(roles, command(key)), `read ${at} ${key}`)
    for (const key of ['r', 'R/1', 'x', 'ar/1', '\u00ff']) assert.not.ok(may(roles, command(key)), `read ${at} ${key}`)
  }
  for (const [at, command] of WRITES.entries()) {
    for (const key of ['w/1', 'a/1']) assert.ok(may(roles, command(key)), `write ${at} ${key}`)
    for (const key of ['r/1', 'w', 'x/w/1']) assert.not.ok(may(roles, command(key)), `write ${at} ${key}`)
  }
})

test('operations on all keys need an unrestricted role', () => {
  for (const command of [sizesCommand(), pageCommand(), scanCommand(0, 1)]) {
    assert.not.ok(may(rolesOf('admin:a/'), command))
    assert.ok(may(rolesOf('read'), command))
  }
  assert.not.ok(may(rolesOf('admin:a/', 'read'), flushAllCommand()))
  assert.ok(may(rolesOf('write'), flushAllCommand()))
})

test('every command is covered, and unlisted ones are for administrators', () => {
  const listed = new Set([...READS, ...WRITES].map((command) => command('w/1')[0]))
  const others = [commands.Code.transaction, commands.Code.sequence, commands.Code.script, ...[23, 24]]
  const conditions = [7, 8, 9, 10, 13]
  const ofReplicas = [commands.Code.forgetWrites, commands.Code.foldTimes]
  for (const code of Object.values(commands.Code)) {
    assert.ok(listed.has(code) || [...others, ...conditions, ...ofReplicas].includes(code), `command ${code}`)
  }
  for (const code of ofReplicas) {
    const command = commands.item(code, 'key', new Uint8Array(8))
    assert.not.ok(isCommand(command, 0, command.length, LATEST_FORMAT), `a client can send command ${code}`)
  }
  for (const command of [...READS, ...WRITES]) {
    assert.ok(may(ALL_ROLES, command('x')))
    assert.not.ok(may(NO_ROLES, command('x')))
  }
})

test('an allowed command accesses only keys that the roles cover', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const counts = { allowed: 0, refused: 0, reads: 0, writes: 0 }
  let roles = NO_ROLES
  const check = (role: Role) => (bytes: Uint8Array, start: number, end: number) => {
    const key = Buffer.from(bytes.subarray(start, end)).toString('latin1')
    assert.ok(roles.has(role, bytes, start, end), `${key} with ${roles.grants.map(grantText)}, seed ${seed}`)
    counts[role === Role.read ? 'reads' : 'writes']++
  }
  const store = new KeyValueMachine(() => new WatchedKeyspace({ read: check(Role.read), write: check(Role.write) }))
  const result = new ResultBuffer()
  const total = reduced(20_000, 3000)
  for (let i = 0; i < total; i++) {
    const [command, prefixes] = random.chance(0.5)
      ? [randomAction(random, 1000).command, ['', 'a', 'ab', 'b', 'x', 'abcd']]
      : [encodeStep(randomStep(random, 9)), ['', 'key', 'key 1', 'key 2', 'key 3', 'key 4', 'key 5']]
    const grants = Array.from({ length: random.below(6) }, () => {
      const text = `${random.pick(['read', 'write', 'admin'])}:"${random.pick(prefixes.slice(random.below(2)))}"`
      return parseGrant(text.replace(/:""$/, ''))
    })
    roles = new Roles(grants)
    const isAllowed = may(roles, command)
    counts[isAllowed ? 'allowed' : 'refused']++
    if (!isAllowed) continue
    result.clear()
    result.begin()
    store.apply(command, 0, command.length, result)
  }
  for (const [name, count] of Object.entries(counts)) assert.ok(count > total / 20, `${name}: ${count}`)
  volume('commands under random roles', counts.allowed + counts.refused)
})

test('a script carries roles that its user has', () => {
  const script = {
    text: new Uint8Array(1),
    keys: [],
    args: [],
    database: 0,
    seed: 1,
    version: 2,
    isReadOnly: false,
  } as const
  const roles = rolesOf('write:w/', 'read:r/')
  assert.ok(may(roles, scriptCommand({ ...script, roles })))
  assert.ok(may(roles, scriptCommand({ ...script, roles: rolesOf('read:w/1') })))
  for (const more of [null, ALL_ROLES, rolesOf('write:r/'), rolesOf('read')]) {
    assert.not.ok(may(roles, scriptCommand({ ...script, roles: more })))
  }
  assert.ok(may(rolesOf('write'), scriptCommand({ ...script, roles: null })))
  assert.not.ok(may(rolesOf('read'), scriptCommand({ ...script, roles: null })))
})

test('an administrator of a prefix manages only the users of that prefix', () => {
  const users = new Users()
  const credentials = {
    salt: new Uint8Array(16),
    iterations: ITERATIONS,
    storedKey: new Uint8Array(32),
    serverKey: new Uint8Array(32),
  }
  let expected: Lanes | undefined
  const put = (name: string, ...texts: string[]) => putUserCommand(name, credentials, rolesOf(...texts), expected)
  for (const command of [put('root', 'admin'), put('ann', 'write:a/1')]) {
    users.apply(command, 0, command.length, new ResultBuffer())
  }
  expected = users.hash
  const roles = rolesOf('admin:a/', 'write:b/')
  for (const command of [put('new', 'admin:a/b'), put('ann', 'read:a/'), deleteUserCommand('ann', expected)]) {
    assert.ok(may(roles, command, users))
    assert.not.ok(may(rolesOf('write'), command, users))
  }
  for (const command of [
    put('new', 'read:b/'),
    put('new', 'read'),
    put('root', 'read:a/'),
    deleteUserCommand('root', expected),
    // The command has no hash of the users against which it was authorized, or a stale one.
    deleteUserCommand('ann'),
    deleteUserCommand('ann', { lo: 0, hi: 0 }),
  ]) {
    assert.not.ok(may(roles, command, users))
    assert.ok(may(ALL_ROLES, command, users))
  }
})

test.run()
