/**
 * Checks that watchers miss no change. For `BENCH_MINUTES` minutes (3), counters on three replicas with disks are
 * incremented while the replicas are killed and restarted in turn. `BENCH_WATCHERS` clients (10) watch them; half of
 * them also disconnect periodically and resume at another replica with their last token. Each must see every value of
 * every counter in order, except where it received a full snapshot. Fails otherwise.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { type Client, connect } from '../src/client/index.ts'
import { SeenCounters } from '../test/support/clusters/seen-counters.ts'
import { Random } from '../test/support/random.ts'
import { startReplicas } from './replicas.ts'

const MINUTES = Number(process.env.BENCH_MINUTES ?? 3)
const WATCHERS = Number(process.env.BENCH_WATCHERS ?? 10)
const COUNTERS = 1000
/** The number of increments in flight. */
const OUTSTANDING = 100
const KILL_EVERY_MS = 8000
const MOVE_AFTER = 5000
/** How long to wait for the changes of the last writes. */
const REST_MS = 30_000

const random = new Random(Date.now() % 2 ** 31)
const subject = await startReplicas()
const { urls } = subject
const endMs = performance.now() + MINUTES * 60_000
const counts = new Map<string, number>()

/** One client, and what it has seen. */
class Watcher {
  readonly seen = new SeenCounters()
  moves = 0
  readonly #moves: boolean
  #token: string | undefined
  #ended = false

  constructor(moves: boolean) {
    this.#moves = moves
  }

  /** Watches until {@link end}; resolves then. */
  async run(): Promise<void> {
    for (let id = random.below(urls.length); !this.#ended; id = random.below(urls.length)) {
      const order = [...urls.slice(id), ...urls.slice(0, id)]
      const db = await connect(order, { learn: false }).catch(() => null)
      if (db === null) continue
      await this.#watch(db)
      await db.close()
      this.moves++
    }
  }

  end(): void {
    this.#ended = true
  }

  async #watch(db: Client): Promise<void> {
    let left = this.#moves ? MOVE_AFTER + random.below(MOVE_AFTER) : Number.POSITIVE_INFINITY
    const watch = db.watch('n/', this.#token === undefined ? {} : { token: this.#token })
    const closer = setInterval(() => this.#ended && watch.close(), 100)
    for await (const { changes, token } of watch.batches()) {
      for (const change of changes) this.seen.take(change)
      left -= changes.length
      this.#token = token
      if (left < 0) break
    }
    clearInterval(closer)
  }
}

const writer = await connect(urls)
const watchers = Array.from({ length: WATCHERS }, (_, i) => new Watcher(i % 2 === 1))
const running = Promise.all(watchers.map((watcher) => watcher.run()))
await pause(1000)
const writing = Promise.all(
  Array.from({ length: OUTSTANDING }, async () => {
    while (performance.now() < endMs) {
      const key = `n/${random.below(COUNTERS)}`
      const number = await writer.increment(key)
      counts.set(key, Math.max(number, counts.get(key) ?? 0))
    }
  }),
)
let kills = 0
for (; performance.now() < endMs - KILL_EVERY_MS; kills++) {
  await pause(KILL_EVERY_MS)
  await subject.kill(kills % urls.length)
  await pause(500)
  await subject.start(kills % urls.length)
}
await writing
const lacking = () => watchers.filter(({ seen }) => !seen.hasAll(counts))
for (const stopMs = performance.now() + REST_MS; lacking().length > 0 && performance.now() < stopMs; ) await pause(100)
const lost = lacking().length
for (const watcher of watchers) watcher.end()
await running
await writer.close()
await subject.end()
const total = [...counts.values()].reduce((sum, count) => sum + count, 0)
console.table(
  watchers.map(({ moves, seen: { changes, compactions, wrong } }) => ({ changes, moves, compactions, wrong })),
)
console.log(`${total} increments, ${kills} kills; ${lost} clients missed the last changes`)
process.exit(lost > 0 || watchers.some(({ seen }) => seen.wrong !== '') ? 1 : 0)
