/** The program that count.ts runs: puts loads on three replicas in virtual time, and prints V8's counts for each. */
import type { Session } from 'node:inspector/promises'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { CallQueue } from '../../../src/consensus/node/call-queue.ts'
import { getCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { Random } from '../../support/random.ts'
import { type Site, withSites } from '../../support/sites/sites.ts'
import { Failure } from '../simulator/applications/redis-client.ts'
import type { Sample } from './count.ts'

const ROUND_TRIP_MS = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 0.4)))
const VALUE = 'v'.repeat(100)
const KEYS = 100_000
const PIPELINE = 25
const IDLE_SECONDS = 4

/** Each port has this many connections that send nothing, so that any work per connection stands out. */
const IDLE_CONNECTIONS = 100

type Request = () => Promise<unknown>

const { coverage } = globalThis as unknown as { coverage: Session }
const random = new Random(1)
const randomKey = () => `k${random.below(KEYS)}`

function redis(site: Site, writes: boolean, depth = 1): Request {
  const connection = site.redis()
  const command = () => (writes ? ['SET', randomKey(), VALUE] : ['GET', randomKey()])
  return async () => {
    for (const reply of await connection.pipeline(Array.from({ length: depth }, command))) {
      if (reply instanceof Failure) throw reply
    }
  }
}

async function library(site: Site, writes: boolean): Promise<Request> {
  const client = await site.library()
  return () => (writes ? client.put(randomKey(), VALUE) : client.get(randomKey()))
}

function embedded({ servers: { replica }, process: clock }: Site, writes: boolean): Request {
  const queue = new CallQueue({ replica, clock, requestTimeoutMs: 5000, isOrdered: false, hasEnded: () => false })
  if (writes) return () => queue.call(encodeGroup([putCommand(randomKey(), VALUE)]))
  return () => queue.call(encodeGroup([getCommand(randomKey())]), { read: { mode: 'linearizable', token: '' } })
}

async function sample(load: string, units: number, action: () => Promise<unknown>): Promise<void> {
  await coverage.post('Profiler.takePreciseCoverage')
  await action()
  const { result } = await coverage.post('Profiler.takePreciseCoverage')
  const functions = result.find(({ url }) => url.endsWith('/loads.mjs'))?.functions ?? []
  console.log(JSON.stringify({ load, units, functions } satisfies Sample))
}

await withSites(
  async ({ sites, sleep }) => {
    const run = async (
      load: string,
      clients: number,
      connect: (site: Site) => Request | Promise<Request>,
      depth = 1,
    ) => {
      const requests = await Promise.all(Array.from({ length: clients }, (_, i) => connect(sites[i % 3] as Site)))
      const repeat = (times: number) =>
        Promise.all(
          requests.map(async (request) => {
            for (let left = times; left > 0; left--) await sleep(0.1 + random.next()).then(request)
          }),
        )
      await repeat(1)
      const times = clients === 1 ? 200 : 20
      await sample(load, clients * times * depth, () => repeat(times))
    }
    for (const site of sites) for (let i = 0; i < IDLE_CONNECTIONS; i++) site.redis()
    await sample('an idle second', IDLE_SECONDS, () => sleep(1000 * IDLE_SECONDS))
    await Promise.all(sites.flatMap((site) => Array.from({ length: IDLE_CONNECTIONS }, () => site.library())))
    for (const [name, connect] of Object.entries({ redis, library, embedded })) {
      await run(`${name}: writes of 1 client`, 1, (site) => connect(site, true))
      await run(`${name}: writes of 50 clients`, 50, (site) => connect(site, true))
      await run(`${name}: reads of 50 clients`, 50, (site) => connect(site, false))
    }
    await run(`redis: pipelines of ${PIPELINE} writes`, 6, (site) => redis(site, true, PIPELINE), PIPELINE)
  },
  { roundTripMs: ROUND_TRIP_MS },
)
