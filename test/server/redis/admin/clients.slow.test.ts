import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { until } from '../../../support/until.ts'
import type { Client } from '../compatibility/conversation.ts'
import { RedisPorts } from '../ports.ts'

const test = suite('the clients of all replicas')

let ports: RedisPorts

test.before(async () => {
  ports = await RedisPorts.open({ proxies: true })
})
test.after.each(() => ports.closeClients())
test.after(() => ports.close())

async function named(replica: number, name: string): Promise<{ readonly client: Client; readonly id: string }> {
  const client = ports.client(replica)
  await client.ask(`client setname ${name}`)
  return { client, id: (await client.ask('client id')).slice(1) }
}

/** The count may omit the other replica only if its 500 ms have passed, which happens on a busy machine. */
async function assertAffectsOne(admin: Client, command: string): Promise<void> {
  const startMs = performance.now()
  const reply = await admin.ask(command)
  assert.match(reply, performance.now() - startMs < 490 ? /^:1$/ : /^:[01]$/)
}

test('every replica lists all clients, under distinct IDs', async () => {
  const workers = await Promise.all([0, 1, 2].map((replica) => named(replica, `worker${replica}`)))
  assert.is(new Set(workers.map(({ id }) => id)).size, 3)
  const lines = workers.map(({ id }, at) => `(?=.*id=${id} \\S+ name=worker${at} [^\\\\]* replica=${at})`)
  await Promise.all(workers.map(({ client }) => client.untilReply('client list', new RegExp(lines.join('')))))
  const listed = await ports.client(0).untilReply(`client list id ${workers[2]?.id}`, /worker2/)
  assert.is(listed.match(/name=worker/g)?.length, 1)
})

test('CLIENT UNBLOCK and CLIENT KILL reach the owning replica, and affect no other client', async () => {
  const [worker, bystander, admin] = [await named(2, 'worker'), await named(1, 'bystander'), ports.client(0)]
  assert.is(await admin.ask(`client unblock ${worker.id}`), ':0')
  worker.client.write('blpop nothing 0\r\n')
  await admin.untilReply(`client list id ${worker.id}`, /flags=b/)
  await assertAffectsOne(admin, `client unblock ${worker.id} error`)
  assert.equal(await worker.client.replies(1), ['-UNBLOCKED client unblocked via CLIENT UNBLOCK'])
  await assertAffectsOne(admin, `client kill id ${worker.id}`)
  await until(() => worker.client.isClosed, 'the end of the connection')
  assert.match(await admin.ask('client kill'), /^-ERR wrong number of arguments/)
  assert.is(await bystander.client.ask('ping'), '+PONG')
  await admin.ask('client kill type normal')
  await until(() => bystander.client.isClosed, 'the end of the other connection')
  assert.is(await admin.ask('ping'), '+PONG')
})

test('a replica that does not respond is omitted', async () => {
  await Promise.all([named(1, 'near'), named(2, 'far')])
  ports.replicas.cutOff(2)
  assert.not.match(await ports.client(0).untilReply('client list', /name=near/), /name=far/)
})

test.run()
