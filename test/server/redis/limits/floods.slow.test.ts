import { suite } from 'uvu'
import * as assert from 'uvu/assert'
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

test.run()
