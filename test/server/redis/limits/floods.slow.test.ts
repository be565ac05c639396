import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { until } from '../../../support/until.ts'
import { encodeCommand } from '../compatibility/conversation.ts'
import { client, times, useCluster } from './flooded-cluster.ts'

/** The meter does not see what the Redis port does outside the state machine, so the port must bound that itself. */
const test = suite('the Redis port under a flood')
useCluster(test)

test('limits the patterns of all clients together, because each message is compared with all of them', async () => {
  const replies: string[] = []
  for (let i = 0; i < 4; i++) {
    const subscriber = client()
    subscriber.write(encodeCommand(['psubscribe', ...times(100, (at) => `*${'a'.repeat(120)}${i}${at}*`)]))
    replies.push((await subscriber.replies(1))[0] as string)
  }
  assert.match(replies[0] as string, /psubscribe/)
  assert.match(replies[3] as string, /^-ERR subscription limit reached/)
})

const LARGE = 'v'.repeat(1_000_000)

for (const [what, count, input] of [
  ['queued commands', 20, `multi\r\n${encodeCommand(['set', 'k', LARGE]).repeat(15)}`],
  ['incomplete commands', 24, `*130000\r\n${'$0\r\n\r\n'.repeat(129_999)}`],
  ['replies to a transaction', 1, `multi\r\n${'command\r\n'.repeat(20_000)}exec\r\n`],
] as const) {
  test(`counts ${what} towards the memory limit for all clients`, async () => {
    const greedy = Array.from({ length: count }, () => client())
    for (const one of greedy) one.write(input)
    await until(() => greedy.some(({ isClosed }) => isClosed), 'a client to be disconnected')
    assert.is(await client().ask('ping'), '+PONG')
  })
}

test.run()
