import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { assertWithin, references } from '../../../support/time-limits.ts'
import { until } from '../../../support/until.ts'
import { type Client, encodeCommand } from '../compatibility/conversation.ts'
import { client, times, useCluster } from './flooded-cluster.ts'

/** The meter does not see what the Redis port does outside the state machine, so the port must yield by itself. */
const test = suite('turns of the Redis port under a flood')
useCluster(test)

/** This is about a second on a slow machine. A longer turn would be taken for a process pause. */
const MAX_TURN_CPU_MS = references(65)

async function send(to: Client, words: readonly string[], replies = 1): Promise<void> {
  to.write(encodeCommand(words))
  assert.not.match((await to.replies(replies))[0] as string, /^-/)
}

/** Asserts that no turn of the event loop takes long while `body` runs. */
async function assertYields(body: () => Promise<unknown>): Promise<void> {
  let [last, longestMs] = [process.cpuUsage(), 0]
  const measure = () => {
    longestMs = Math.max(longestMs, process.cpuUsage(last).user / 1000)
    last = process.cpuUsage()
  }
  const timer = setInterval(measure, 1)
  await body().finally(() => clearInterval(timer))
  measure()
  assertWithin(longestMs, MAX_TURN_CPU_MS, 'CPU time of the longest turn')
}

/** Subscribes to patterns that take tens of ms to compare with a long channel of `a`s, and do not match it. */
async function subscribeToCostly(subscriber: Client): Promise<void> {
  await send(subscriber, ['psubscribe', ...times(100, (at) => `*${'a'.repeat(120)}${at}*`)], 100)
}

for (const [what, input] of [
  ['empty lines', '\n'.repeat(8 << 20)],
  ['commands that need no replica', 'hello\r\n'.repeat(1 << 17)],
] as const) {
  test(`yields while it parses the ${what} that a blocked client has sent`, async () => {
    const blocked = client()
    blocked.write(`blpop none 0.5\r\n${input}quit\r\n`)
    await assertYields(() => until(() => blocked.isClosed, 'the end of the input'))
  })
}

test('yields while it delivers messages from another replica to costly patterns', async () => {
  const [subscriber, publisher] = [client(1), client(0)]
  await subscribeToCostly(subscriber)
  await send(subscriber, ['subscribe', 'last'])
  publisher.write(`${`publish ${'a'.repeat(1000)} m\r\n`.repeat(20)}publish last m\r\n`)
  await assertYields(() => subscriber.replies(1))
})

test('yields while it delivers keyspace notifications to costly patterns', async () => {
  const subscriber = client()
  await subscribeToCostly(subscriber)
  await send(subscriber, ['subscribe', '__keyevent@0__:set'])
  await pause(100)
  client().write(encodeCommand(['mset', ...times(20, (at) => `${'a'.repeat(1000)}${at}`).flatMap((key) => [key, 'v'])]))
  await assertYields(() => subscriber.replies(20))
})

test('stops copying a large message for a subscriber that it has disconnected', async () => {
  const subscriber = client()
  await send(subscriber, ['psubscribe', ...times(10_000, (at) => `[c${at}]`)], 10_000)
  subscriber.pause()
  await assertYields(() => send(client(), ['publish', 'c', 'm'.repeat(1_000_000)]))
})

test('looks only at the changed key of a reader that is blocked on many', async () => {
  const keys = times(4000, (at) => `stream${at}`)
  const writer = client()
  client().write(encodeCommand(['xread', 'block', '0', 'streams', ...keys, ...keys.map(() => '0')]))
  await writer.untilReply('info clients', /blocked_clients:1/)
  await assertYields(async () => {
    await send(writer, ['mset', ...keys.flatMap((key) => [key, 'v'])])
    await send(writer, ['ping'])
  })
})

test.run()
