import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { ResultOutcome } from '../../../src/store/encoding/command-results.ts'
import { getCommand, putCommand, sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { ALL_ROLES, grantText, parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import {
  credentialsOf,
  ITERATIONS,
  isPassword,
  proveUser,
  saltedPassword,
  verifyProof,
} from '../../../src/store/users/credentials.ts'
import { deleteUserCommand, MAX_USERS, putUserCommand } from '../../../src/store/users/users.ts'
import { apply } from '../../support/machines/apply.ts'
import { throws } from '../../support/throws.ts'

const test = suite('users in the state')

const CREDENTIALS = {
  salt: new Uint8Array(16).fill(1),
  iterations: ITERATIONS,
  storedKey: new Uint8Array(32).fill(2),
  serverKey: new Uint8Array(32).fill(3),
}
const rolesOf = (...texts: string[]) => new Roles(texts.map(parseGrant))
const put = (name: string, ...roles: string[]) => putUserCommand(name, CREDENTIALS, rolesOf(...roles))

function restored(chunks: Iterable<Uint8Array>): KeyValueMachine {
  const copy = new KeyValueMachine()
  copy.restore(chunks)
  return copy
}

test('a user is created, changed and deleted, and is not reachable through any key', () => {
  const store = new KeyValueMachine()
  const empty = store.stateHash()
  assert.is(apply(store, put('ann', 'read:a/', 'write:b/'))[0], ResultOutcome.done)
  assert.is(store.size, 0)
  for (const key of ['ann', 'users', 'user:ann']) assert.is(apply(store, getCommand(key))[0], ResultOutcome.absent)
  const ann = store.users.find('ann')
  assert.is.not(store.stateHash(), empty)
  assert.is(apply(store, putUserCommand('ann', null, rolesOf('admin')))[0], ResultOutcome.done)
  const changed = store.users.find('ann')
  assert.equal([changed?.id, changed?.credentials], [ann?.id, ann?.credentials], 'the user keeps its id and password')
  assert.equal(changed?.roles.grants, ALL_ROLES.grants)
  assert.is(
    apply(store, putUserCommand('bob', null, ALL_ROLES))[0],
    ResultOutcome.absent,
    'the user has no password to keep',
  )
  assert.is(apply(store, deleteUserCommand('ann'))[0], ResultOutcome.done)
  assert.is(apply(store, deleteUserCommand('ann'))[0], ResultOutcome.absent)
  assert.is(store.stateHash(), empty)
})

test('a change applies only if the users are those against which it was authorized', () => {
  const store = new KeyValueMachine()
  const none = store.users.hash
  assert.is(apply(store, putUserCommand('ann', CREDENTIALS, ALL_ROLES, none))[0], ResultOutcome.done)
  assert.is(apply(store, putUserCommand('bob', CREDENTIALS, ALL_ROLES, none))[0], ResultOutcome.unmet)
  assert.is(apply(store, put('bob', 'admin'))[0], ResultOutcome.done)
  const both = store.users.hash
  assert.is(apply(store, deleteUserCommand('bob', both))[0], ResultOutcome.done)
  const hash = store.stateHash()
  assert.is(apply(store, deleteUserCommand('ann', both))[0], ResultOutcome.unmet, 'they remove each other at once')
  assert.is(store.stateHash(), hash)
})

test('snapshots contain the users at their start, and snapshots without users have no section for them', () => {
  const store = new KeyValueMachine()
  apply(store, putCommand('k', 'v'))
  const before = Buffer.concat([...store.snapshot()])
  const incremental = store.capture()
  apply(store, put('ann', 'read'))
  assert.equal(Buffer.concat([...incremental.chunks]), before)
  apply(store, put('bob', 'write:b/'))
  const hash = store.stateHash()
  const later = store.capture()
  const snapshot = [...store.snapshot()]
  apply(store, deleteUserCommand('ann'))
  for (const chunks of [later.chunks, snapshot]) {
    const copy = restored(chunks)
    assert.is(copy.stateHash(), hash)
    assert.equal([...copy.users.all.keys()], ['ann', 'bob'])
    assert.equal(copy.users.seed, store.users.seed)
    assert.equal(Buffer.concat([...copy.snapshot()]), Buffer.concat(snapshot))
  }
  const bob = store.users.find('bob')
  store.restore(snapshot)
  assert.is(store.users.find('bob'), bob, 'the user stays the same object, so its connections stay open')
  const whole = Buffer.concat(snapshot)
  for (const length of [whole.length - 1, before.length + 1]) {
    throws(() => restored([whole.subarray(0, length)]), 'corrupt')
  }
})

test('all changes of users have one order, and their number has a limit', () => {
  const store = new KeyValueMachine()
  const keys = new FootprintBuilder()
  const footprint = (command: Uint8Array) => {
    store.footprint(command, 0, command.length, keys)
    return [...keys.take()]
  }
  assert.equal(footprint(put('ann', 'read')), footprint(deleteUserCommand('bob')))
  for (let i = 0; i < MAX_USERS; i++) assert.is(apply(store, put(`u${i}`, 'read'))[0], ResultOutcome.done)
  assert.is(apply(store, put('more', 'read'))[0], ResultOutcome.tooLarge)
  assert.is(apply(store, put('u7', 'admin'))[0], ResultOutcome.done)
})

test('invalid names, roles and command positions are refused before they are proposed', () => {
  const store = new KeyValueMachine()
  for (const name of ['', 'a b', 'a:b', 'default', 'ä', 'x'.repeat(65)]) throws(() => put(name, 'read'), 'bad_command')
  for (const text of ['', 'root', 'readx', 'read/a', 'Read']) throws(() => parseGrant(text), 'malformed')
  throws(() => rolesOf(`read:${'x'.repeat(257)}`), 'too_large')
  throws(() => new Roles(Array.from({ length: 33 }, () => parseGrant('read'))), 'too_large')
  const check = (command: Uint8Array) => () => store.footprint(command, 0, command.length, new FootprintBuilder())
  throws(check(sequenceCommand([put('ann', 'read'), getCommand('k')])), 'bad_command')
  const whole = put('ann', 'read:a/')
  for (let length = 1; length < whole.length; length++) throws(check(whole.subarray(0, length)), 'bad_command')
  const few = putUserCommand('ann', { ...CREDENTIALS, iterations: 1000 }, ALL_ROLES)
  throws(check(few), 'bad_command')
  few.fill(0, 5)
  assert.is(apply(store, few)[0], ResultOutcome.invalid, 'a faulty replica may pass on anything')
})

test('a prefix that looks like a mistake must be quoted, and is listed so', () => {
  const quotes = ["'shop/'", '“shop/”', '‘shop/’', '`shop/`', 'shop/"']
  // biome-ignore lint/suspicious/noTemplateCurlyInString: a variable that no shell has expanded
  const variables = ['${PREFIX}', 'app/$PREFIX/', '$(PREFIX)', '%PREFIX%', '{{prefix}}']
  const lists = ['shop/ cart/', 'shop/,cart/', 'shop/;cart/', 'shop/\u00a0cart/', 'shop\u200b/']
  for (const prefix of [...quotes, ...variables, ...lists]) {
    throws(() => parseGrant(`write:${prefix}`), ['malformed', /if it is meant literally, write write:"/], prefix)
    const grant = parseGrant(`write:${JSON.stringify(prefix)}`)
    assert.is(new TextDecoder().decode(grant.prefix), prefix)
    assert.equal(parseGrant(grantText(grant)), grant)
  }
  for (const text of ['write:{cart7}:', "read:o'brien/", 'read:usd$/', 'read:100%/', 'write:läden/'])
    assert.is(grantText(parseGrant(text)), text)
})

test('passwords in commands must have the standard iteration count; those in a snapshot may differ', () => {
  const store = new KeyValueMachine()
  for (const iterations of [100_000, ITERATIONS - 1, ITERATIONS + 1, 10_000_000]) {
    const command = putUserCommand('ann', { ...CREDENTIALS, iterations }, ALL_ROLES)
    throws(() => store.footprint(command, 0, command.length, new FootprintBuilder()), 'bad_command')
    assert.is(apply(store, command)[0], ResultOutcome.invalid)
  }
  apply(store, put('ann', 'read'))
  const incremental = Buffer.concat([...store.snapshot()])
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32LE(ITERATIONS)
  incremental.writeUInt32LE(100_000, incremental.indexOf(bytes))
  assert.is(restored([incremental]).users.find('ann')?.credentials.iterations, 100_000)
})

test('the client proof and the server signature show knowledge of the password, for one exchange', async () => {
  const credentials = await credentialsOf('correct horse', 100_000)
  assert.ok(await isPassword('correct horse', credentials))
  assert.not.ok(await isPassword('correct horsf', credentials))
  const exchange = {
    user: 'ann',
    clientNonce: new Uint8Array(32).fill(1),
    serverNonce: new Uint8Array(32).fill(2),
    salt: credentials.salt,
    iterations: credentials.iterations,
  }
  const { proof, signature } = await proveUser(
    await saltedPassword('correct horse', credentials.salt, 100_000),
    exchange,
  )
  assert.equal(await verifyProof(credentials, exchange, proof), signature)
  const others = [
    { ...exchange, serverNonce: new Uint8Array(32).fill(3) },
    { ...exchange, clientNonce: new Uint8Array(32).fill(3) },
    { ...exchange, user: 'bob' },
  ]
  for (const other of others) assert.is(await verifyProof(credentials, other, proof), null, 'it is not replayed')
  for (const wrong of [new Uint8Array(0), proof.subarray(1), new Uint8Array(32), new Uint8Array(64)]) {
    assert.is(await verifyProof(credentials, exchange, wrong), null)
  }
})

test.run()
