import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { rounds } from '../../support/volumes.ts'
import { ask, bootstrapped, type Replica } from './steps.ts'

const test = suite('a replica that comes back with a slow disk')

const WRITE_MS = 4000
const LONGEST_MS = 500
/** The duration of three writes to the slow disk. */
const SLOW_MS = rounds(12_000)

test('does not delay the clients of the others', async () => {
  const world = await bootstrapped(3)
  const [slow, ...others] = world.replicas as [Replica, ...Replica[]]
  let [longestMs, acknowledged] = [0, 0]
  const endMs = world.time.now + 2000 + SLOW_MS
  const write = async (replica: Replica, id: number) => {
    while (world.time.now < endMs) {
      const sinceMs = world.time.now
      if (/^\d+$/.test(await ask(replica, `a key-${id} x`))) acknowledged++
      longestMs = Math.max(longestMs, world.time.now - sinceMs)
      await new Promise<void>((resolve) => world.time.after(20, resolve, true))
    }
  }
  for (const [id, replica] of others.entries()) void write(replica, id)
  await world.run(1000)
  slow.crash()
  await world.run(1000)
  slow.addedDiskMs = WRITE_MS
  longestMs = 0
  slow.start()
  await world.run(SLOW_MS)
  assert.ok(acknowledged > SLOW_MS / 28, `${acknowledged} acknowledged writes`)
  assert.ok(longestMs < LONGEST_MS, `a client waited for ${Math.round(longestMs)} ms`)
})

test.run()
