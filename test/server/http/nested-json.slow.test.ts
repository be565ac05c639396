import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { jsonMachine, type Tx } from '../../../src/index.ts'
import { TEXT_AT } from '../../../src/store/json/call.ts'
import { timerCall } from '../../../src/store/json/timer-commands.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { addUser } from '../../support/store/users.ts'
import { rejects } from '../../support/throws.ts'
import { ask, codeOf } from './ask.ts'

const test = suite('JSON with many arrays and objects')
const SECRET = 'open sesame'
const LIMIT = 262_144
const TOO_MANY = ['too_large', /too many arrays and objects in the JSON \(limit 262144\)/] as const
const machine = jsonMachine({ size: { keys: () => ['k'], update: (_: Tx, list: unknown[] | string) => list.length } })
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ count: 1, secret: SECRET, machine: machine.create })
  await addUser(replicas.replica(0), 'ann', 'horse', 'write')
})
test.after(() => replicas.close())

const post = (path: string, body: string) =>
  ask(replicas.url(0), 'POST', path, body, { authorization: `Bearer ${SECRET}` })

/** An argument that gives the list of arguments this many arrays, with itself. */
const lists = (count: number) => Array.from({ length: count - 2 }, () => [])

function callOf(text: string): Uint8Array {
  return Buffer.concat([new Uint8Array(TEXT_AT), Buffer.from(text)])
}

test('HTTP refuses a body before it is parsed, whether it is deep or wide', async () => {
  for (const path of ['/transaction', '/call/size', '/call/size?consistency=stale']) {
    for (const body of ['['.repeat(4e6), '{"":'.repeat(1e6), `[${'{},'.repeat(1e6)}0]`, `["\\\\",${'['.repeat(1e6)}`]) {
      const response = await post(path, body)
      assert.equal([response.status, codeOf(response)], [413, TOO_MANY[0]], `${path} ${body.slice(0, 9)}`)
      assert.match(response.text, TOO_MANY[1])
    }
  }
})

test('the limit is the same on both ports, and brackets in strings do not count', async () => {
  await using client = await connect<ReturnType<typeof machine.create>>(replicas.url(0), { secret: SECRET })
  for (const argument of [lists(LIMIT), '"[{'.repeat(LIMIT)]) {
    assert.is((await post('/call/size', JSON.stringify([argument]))).text, String(argument.length))
    assert.is(await client.call('size', argument), argument.length)
  }
  assert.is((await post('/call/size', JSON.stringify([lists(LIMIT + 1)]))).status, 413)
  const [before, refused, after] = [[1], lists(LIMIT + 1), [1, 2]].map((list) => client.call('size', list))
  await rejects(refused as Promise<number>, TOO_MANY)
  assert.equal([await before, await after], [1, 2])
})

test('the port of the library checks before it authorizes, and also the call of a timer', async () => {
  for (const login of [{ secret: SECRET }, { user: 'ann', password: 'horse' }]) {
    await using client = await connect(replicas.url(0), login)
    for (const command of [callOf('['.repeat(4e6)), timerCall('fire', 'name', '['.repeat(4e6)).command])
      await rejects(client.execute(command), TOO_MANY)
  }
})

test('a call that did not come through a port executes, as do those in the journals of earlier releases', async () => {
  const result = await replicas.replica(0).propose(callOf(JSON.stringify(['size', [lists(LIMIT + 10)]])))
  assert.is(Buffer.from(result.subarray(1)).toString(), String(LIMIT + 8))
})

test.run()
