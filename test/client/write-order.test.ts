import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../src/client/index.ts'
import type { ErrorCode } from '../../src/core/base/errors.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { FakeRequests } from '../support/clusters/fake-requests.ts'
import { until } from '../support/until.ts'

const test = suite('the order of writes of one client across refusals')

/** A write that has reached the first replica, which waits for the test to decide about it. */
interface Arrived {
  apply(): void
  refuse(code: ErrorCode): void
}

interface Scene {
  readonly client: Client
  /** The names of the writes that either replica has applied, in that order. */
  readonly applied: readonly string[]
  /** What the first replica does with the next writes; it applies them once this is empty. */
  readonly plan: ((write: Arrived) => void)[]
  /** Resolves when the client is connected to the second replica and has had a response from it. */
  failedOver(): Promise<void>
}

async function withTwoReplicas(session: string | false, run: (scene: Scene) => Promise<void>): Promise<void> {
  const applied: string[] = []
  const plan: Scene['plan'] = []
  const fakes = [new FakeRequests(0), new FakeRequests(1)]
  let readsAtSecond = 0
  for (const fake of fakes) {
    const submit = fake.submit.bind(fake)
    fake.read = (group, _, respond) => {
      if (fake.id === 1) readsAtSecond++
      submit(group, respond)
    }
    fake.submit = (view, respond) => {
      const group = Buffer.from(view)
      const write: Arrived = {
        apply() {
          applied.push(...(group.toString('latin1').match(/write-\d/g) ?? []))
          submit(group, respond)
        },
        refuse(code) {
          respond({ outcome: 'refused', code, message: 'refused by the test' })
          fake.turn()
        },
      }
      const decide = fake.id === 0 ? plan.shift() : undefined
      if (decide === undefined) write.apply()
      else decide(write)
    }
  }
  const servers = await Promise.all(fakes.map((fake) => serveClients(fake, { host: '127.0.0.1', port: 0 })))
  const urls = servers.map(({ port }) => `http://127.0.0.1:${port}`)
  const client = await connect(urls, { session, requestTimeoutMs: 60_000, silenceMs: 60_000 })
  const failedOver = async () => {
    while (readsAtSecond === 0) await client.get('k')
  }
  try {
    await run({ client, applied, plan, failedOver })
  } finally {
    await Promise.all(servers.map((server) => server.close()))
    await client.close()
  }
}

/** So large that each write is a group of its own. */
const LARGE = 'x'.repeat(200 << 10)

test('without a session, a later write does not overtake one that was refused', async () => {
  for (const code of ['not_ready', 'clock'] as const) {
    await withTwoReplicas(false, async ({ client, applied, plan }) => {
      plan.push((write) => write.refuse(code))
      await Promise.all([1, 2, 3].map((i) => client.put(`write-${i}`, LARGE)))
      assert.equal(applied, ['write-1', 'write-2', 'write-3'], code)
    })
  }
})

test('writes wait at the next replica until the previous one has responded to earlier writes', async () => {
  await withTwoReplicas('named', async ({ client, applied, plan, failedOver }) => {
    const slow: Arrived[] = []
    plan.push(
      (write) => slow.push(write),
      (write) => write.refuse('not_ready'),
    )
    const writes = [1, 2].map((i) => client.put(`write-${i}`, LARGE))
    await until(() => plan.length === 0, 'both writes at the first replica')
    await failedOver()
    slow[0]?.refuse('not_ready')
    await Promise.all(writes)
    assert.equal(applied, ['write-1', 'write-2'])
  })
})

test('without a session, writes wait for the response to the one in flight, and reads do not', async () => {
  await withTwoReplicas(false, async ({ client, applied, plan }) => {
    const slow: Arrived[] = []
    plan.push((write) => slow.push(write))
    const writes = [client.put('write-1', LARGE), client.put('write-2', LARGE)]
    await until(() => slow.length === 1, 'the first write')
    for (const i of [3, 4]) {
      writes.push(client.put(`write-${i}`, 'v'))
      await client.get('k')
    }
    assert.equal(applied, [])
    slow[0]?.apply()
    await Promise.all(writes)
    assert.equal(applied, ['write-1', 'write-2', 'write-3', 'write-4'])
  })
})

test.run()
