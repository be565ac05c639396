import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Client } from '../../src/client/client.ts'
import { putCommand } from '../../src/store/encoding/commands.ts'
import { apply } from '../support/machines/apply.ts'
import { type Sites, withSites } from '../support/sites/sites.ts'

const test = suite('locks in a store whose keys take long to sort')

const LAN = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 1)))
const KEYS = 6400

/** Each step of an index takes 5 ms, so all keys take a second. */
function withLargeStore(body: (db: Client, cluster: Sites) => Promise<void>): Promise<void> {
  const run = async (cluster: Sites) => {
    for (const { machine } of cluster.sites) for (let i = 0; i < KEYS; i++) apply(machine, putCommand(`k${i}`, ''))
    const [{ machine, process }] = cluster.sites
    const order = machine.watches.order.bind(machine.watches)
    function* slowly(steps: Iterable<unknown>) {
      for (const _ of steps) yield process.works(5)
    }
    machine.watches.order = (prefix) => {
      const steps = order(prefix)
      return steps && slowly(steps)
    }
    await body(await cluster.sites[0].library(), cluster)
  }
  return withSites(run, { roundTripMs: LAN })
}

async function assertPrompt({ sites: [{ process }] }: Sites, action: () => Promise<unknown>): Promise<void> {
  const startMs = process.now()
  await action()
  assert.ok(process.now() - startMs < 300, `${process.now() - startMs} ms`)
}

for (const kind of ['lock', 'elect'] as const) {
  for (const isSorting of [false, true]) {
    test(`${kind} passes a waiter that gave up at once${isSorting ? ', during a listing of all keys' : ''}`, () =>
      withLargeStore(async (db, cluster) => {
        const [holder, quitter] = [await db[kind]('job'), new AbortController()]
        const second = db[kind]('job', { signal: quitter.signal }).catch(() => {})
        await cluster.sleep(50)
        const third = db[kind]('job')
        await cluster.sleep(50)
        const listing = isSorting ? db.keys({ limit: 1 }) : null
        await cluster.sleep(10)
        await assertPrompt(cluster, async () => {
          quitter.abort()
          await second
          await cluster.sleep(20)
          await holder.release()
          await third
        })
        assert.equal((await listing)?.keys, isSorting ? ['k0'] : undefined)
      }))
  }
}

test('a listing of locks sorts no other keys, and a later listing of those is complete', () =>
  withLargeStore(async (db, cluster) => {
    await db.lock('job')
    await assertPrompt(cluster, async () => assert.ok((await db.keys({ prefix: 'locks/' })).keys.length > 0))
    assert.equal((await db.keys({ prefix: 'k639' })).keys.length, 11)
  }))

test.run()
