import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../../src/client/index.ts'
import { assertWithin, LONGEST_CALL_MS, timeoutFor } from '../../../support/time-limits.ts'
import { volume } from '../../../support/volumes.ts'
import { Links } from '../../chaos/links.ts'
import { LiveCluster, until } from '../cluster.ts'
import { load, type Tally } from '../load.ts'

const test = suite('live cluster, crashes')

/**
 * Clients at each replica, and the calls that each has in flight: enough for some instance to be in flight at any
 * moment.
 */
const CLIENTS = 6
const OUTSTANDING = 3

/** How long an instance of the victim is open at the survivors before the victim is killed. */
const OPEN_MS = 200

/** After this time without the victim, an instance that has been open for as long must be the victim's. */
const OPEN_LIMIT_MS = 2500

test('one of three is killed under load: the others continue, its commands end, it comes back (scenario 19)', () =>
  withLinks(async (cluster, links) => {
    const clients = await connectAll(cluster)
    let ended = false
    const loads = clients.map((client) =>
      load(
        client,
        OUTSTANDING,
        (c, n) => c.put('hot', `${n}`),
        () => ended,
      ),
    )
    const busy = async () => ((await cluster.status(2)).committed[2] as number) > 50
    await until('the victim coordinates under load', busy)
    await leaveOpen(cluster, links)
    await cluster.stop(2, 'SIGKILL')
    links.heal()
    await pause(OPEN_LIMIT_MS)
    const survivors = () => Promise.all([cluster.status(0), cluster.status(1)])
    const isOver = async () => (await survivors()).every((s) => s.oldestUncommittedMs < OPEN_LIMIT_MS)
    await until('what the victim left open is committed without it', isOver)
    const recovered = sum((await survivors()).map((s) => s.counts.recovered))
    cluster.start(2)
    await until('the victim is ready again', () => cluster.isReady(2))
    await pause(500)
    ended = true
    const tallies = await Promise.all(loads)
    await cluster.converged()
    const longest = (of: readonly Tally[]) => Math.max(...of.map((t) => t.longestMs))
    const waits = [longest(tallies.slice(0, 2 * CLIENTS)), longest(tallies.slice(2 * CLIENTS))]
    console.log(`longest waits: ${waits.map((ms) => ms.toFixed(0)).join(' ms; of the clients of the victim: ')} ms`)
    for (const tally of tallies) assert.ok(tally.acknowledged > 0, 'every client got responses')
    for (const wait of waits) assertWithin(wait, LONGEST_CALL_MS, 'the longest call')
    assert.ok(recovered >= 1, 'what the victim left open was recovered')
    volume('live commands', sum(tallies.map((t) => t.acknowledged)))
    await closeAll(clients)
  }))

test('all three are killed at once: every acknowledged write survives (scenario 14)', () =>
  LiveCluster.use({}, async (cluster) => {
    const clients = await connectAll(cluster)
    const acknowledged: string[] = []
    let ended = false
    const loads = clients.map((client, c) =>
      load(
        client,
        OUTSTANDING,
        async (_, n) => {
          await client.put(`${c}:${n}`, `${n}`)
          acknowledged.push(`${c}:${n}`)
        },
        () => ended,
      ),
    )
    await pause(1500)
    ended = true
    await Promise.all(cluster.ids.map((id) => cluster.stop(id, 'SIGKILL')))
    for (const id of cluster.ids) cluster.start(id)
    await cluster.allReady()
    // Without a cluster, the calls in flight would end only at their timeout.
    await Promise.all(loads)
    await closeAll(clients)
    await cluster.converged()
    const reader = await connect(cluster.urls())
    const values = await Promise.all(acknowledged.map((key) => reader.get(key)))
    const lost = acknowledged.filter((key, i) => values[i] !== key.split(':')[1])
    assert.ok(acknowledged.length > 0)
    assert.equal(lost, [])
    volume('live commands', acknowledged.length)
    await reader.close()
  }))

async function withLinks(body: (cluster: LiveCluster, links: Links) => Promise<void>): Promise<void> {
  const links = new Links()
  try {
    await LiveCluster.use({ via: links.via }, (cluster) => body(cluster, links))
  } finally {
    await links.close()
  }
}

/**
 * Resolves when both survivors know an uncommitted instance of the victim that cannot commit while the victim lives,
 * because it receives no responses. So both have to recover it.
 */
function leaveOpen(cluster: LiveCluster, links: Links): Promise<void> {
  return until('the survivors know an open instance of the victim', async () => {
    for (const id of [0, 1]) links.cut(id, 2)
    // Under load the victim proposes anyway; this write makes it certain. Its outcome is unknown to the client.
    void fetch(`${cluster.url(2)}/kv/open`, { method: 'PUT', body: '' }).catch(() => {})
    for (let looks = 0; looks < 20; looks++) if (await isLeftOpen(cluster)) return true
    // On a slow machine the survivors may recover it before that is seen.
    links.heal()
    await cluster.allReady()
    return false
  })
}

async function isLeftOpen(cluster: LiveCluster): Promise<boolean> {
  const before = performance.now()
  for (const id of [0, 1]) if (!(await isServed(`${cluster.url(id)}/kv/aside`))) return false
  const elapsedMs = performance.now() - before
  const survivors = [await cluster.status(0), await cluster.status(1)]
  // The survivors keep committing, so an instance that has been open for longer than a commit takes is not theirs.
  return survivors.every(({ oldestUncommittedMs }) => oldestUncommittedMs > elapsedMs + OPEN_MS)
}

/** Whether a put that conflicts with nothing else is acknowledged promptly. */
async function isServed(url: string): Promise<boolean> {
  try {
    return (await fetch(url, { method: 'PUT', body: '', signal: AbortSignal.timeout(500) })).ok
  } catch {
    return false
  }
}

function connectAll(cluster: LiveCluster): Promise<Client[]> {
  const urls = cluster.ids.flatMap((id) => Array.from({ length: CLIENTS }, () => cluster.urls(id)))
  return Promise.all(urls.map((list) => connect(list, { requestTimeoutMs: timeoutFor(LONGEST_CALL_MS) })))
}

async function closeAll(clients: readonly Client[]): Promise<void> {
  await Promise.all(clients.map((client) => client.close()))
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, n) => total + n, 0)
}

test.run()
