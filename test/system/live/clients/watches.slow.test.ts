import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect, type Watch } from '../../../../src/client/index.ts'
import { SeenCounters } from '../../../support/clusters/seen-counters.ts'
import { Random } from '../../../support/random.ts'
import { until } from '../../../support/until.ts'
import { volume } from '../../../support/volumes.ts'
import { LiveCluster } from '../cluster.ts'

const test = suite('live cluster, watches')

/** How often each replica is restarted, one after the other. */
const ROUNDS = Number(process.env.EPAXOS_ROLLING_RESTARTS ?? 1)
const WRITERS = 20
const COUNTERS = 50
/** The time between two restarts. */
const LOAD_MS = 500
/** How long a watch stays at a replica, and how long it is then disconnected. */
const STAY_MS = 1000
const DOWN_MS = 300

test('rolling restarts under load: watches that move get each change of each key, in its order', () =>
  LiveCluster.use({}, async (cluster) => {
    const db = await connect(cluster.urls())
    const random = new Random(1)
    const counts = new Map<string, number>()
    let done = false
    const watchers = cluster.ids.map((id) => new Watcher(cluster, id))
    const watching = Promise.all(watchers.map((watcher) => watcher.run()))
    await until(() => watchers.every(({ token }) => token !== ''), 'the first responses')
    const writing = Array.from({ length: WRITERS }, async () => {
      while (!done) {
        const key = `n/${random.below(COUNTERS)}`
        const number = await db.increment(key)
        counts.set(key, Math.max(number, counts.get(key) ?? 0))
      }
    })
    for (let round = 0; round < ROUNDS; round++) {
      for (const id of cluster.ids) {
        await pause(LOAD_MS)
        await cluster.stop(id, 'SIGTERM')
        cluster.start(id)
        await cluster.allReady()
      }
      for (const { seen } of watchers) assert.equal([seen.wrong, seen.compactions], ['', 0], `round ${round}`)
      volume('rolling restarts under load', 1)
    }
    done = true
    await Promise.all(writing)
    await until(() => watchers.every(({ seen }) => seen.hasAll(counts)), 'the last changes')
    for (const watcher of watchers) {
      const { wrong, compactions, changes } = watcher.seen
      assert.equal([wrong, compactions], ['', 0])
      volume('changes seen through restarts', changes)
      watcher.end()
    }
    await watching
    await db.close()
  }))

/** A watcher that periodically disconnects, and resumes at the next replica a moment later, as a browser does. */
class Watcher {
  readonly seen = new SeenCounters()
  token = ''
  readonly #cluster: LiveCluster
  #at: number
  #watch: Watch | null = null
  #ended = false

  constructor(cluster: LiveCluster, at: number) {
    this.#cluster = cluster
    this.#at = at
  }

  async run(): Promise<void> {
    for (; !this.#ended; this.#at = (this.#at + 1) % this.#cluster.ids.length) {
      const client = await connect(this.#cluster.urls(this.#at)).catch(() => null)
      if (client === null) continue
      this.#watch = client.watch('n/', { token: this.token })
      const timer = setTimeout(() => this.#watch?.close(), STAY_MS)
      for await (const { changes, token } of this.#watch.batches()) {
        for (const change of changes) this.seen.take(change)
        this.token = token
      }
      clearTimeout(timer)
      await client.close()
      await pause(DOWN_MS)
    }
  }

  end(): void {
    this.#ended = true
    this.#watch?.close()
  }
}

test.run()
