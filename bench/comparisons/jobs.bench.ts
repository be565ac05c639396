/** Measures what a BullMQ job costs on three replicas, and on Redis with two replicas: `npm run bench -- jobs`. */
import { on } from 'node:events'
import { cpuMicros } from '../../src/cli/bench/run.ts'
import { hasPackages } from '../../test/support/npm.ts'
import { type Run, runPart } from '../harness/part.ts'
import { MedianRows, type Row, type Tables } from '../harness/result.ts'
import { load } from './drivers/packages.ts'
import { APPLICATIONS, REDIS_SERVER, REDIS_SYSTEMS, type RedisServers } from './drivers/redis.ts'
import { installedOf, withServers } from './drivers/server.ts'

const CONCURRENCY = 50
const JOB_BYTES = 200
const KEPT_JOBS = 1000

const FULL = { runs: 3, jobs: 3000 }
const SMOKE = { runs: 1, jobs: 100 }

await runPart('jobs', measure, [
  `A run adds ${FULL.jobs.toLocaleString('en')} jobs of ${JOB_BYTES} bytes, and then one worker completes them ` +
    `without doing any work. Both have ${CONCURRENCY} jobs in flight at one server, and the queue keeps the last ` +
    `${KEPT_JOBS.toLocaleString('en')}. Each figure is the median of ${FULL.runs} runs, after one for warm-up.`,
  'All servers sync every write. BullMQ does not send `WAIT`, so Redis replies before its two replicas have a job; ' +
    'epaxos replies when a majority has it on disk.',
])

async function measure({ smoke, steps }: Run): Promise<Tables> {
  if (!hasPackages(APPLICATIONS)) {
    return { missing: [{ system: 'BullMQ', install: `npm ci --ignore-scripts --prefix ${APPLICATIONS}` }] }
  }
  const { runs, jobs } = smoke ? SMOKE : FULL
  const table = new MedianRows()
  const runOn = (system: keyof typeof REDIS_SYSTEMS) =>
    withServers(REDIS_SYSTEMS[system], async (servers) => {
      await runQueue(servers, 'warm-up', jobs)
      for (let i = 0; i < runs; i++) table.add({ system }, await runQueue(servers, `queue-${i}`, jobs))
    })
  const { installed, missing } = installedOf('jobs', {
    epaxos: { needs: null, seconds: 35, run: () => runOn('epaxos') },
    redis: { needs: REDIS_SERVER, seconds: 15, run: () => runOn('redis') },
  })
  await steps(installed.map(([name, step]) => ({ name, ...step })))
  return { jobs: table.rows, missing }
}

/** Fills a new queue, and then empties it. The CPU time covers both phases, on all servers. */
async function runQueue({ ports, pids }: RedisServers, name: string, jobs: number): Promise<Row> {
  const { Queue, Worker } = load('bullmq')
  const connection = { host: '127.0.0.1', port: ports[0] }
  const cpuBefore = cpuMicros(pids)
  const startedAt = performance.now()

  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: KEPT_JOBS } })
  let added = 0
  const add = async () => {
    while (added++ < jobs) await queue.add('mail', { to: added, text: 'x'.repeat(JOB_BYTES) })
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, add))
  const filledAt = performance.now()

  const worker = new Worker(name, async () => 'sent', { connection, concurrency: CONCURRENCY })
  let completed = 0
  for await (const _ of on(worker, 'completed')) if (++completed === jobs) break
  const figures = {
    addedPerSecond: (1000 * jobs) / (filledAt - startedAt),
    completedPerSecond: (1000 * jobs) / (performance.now() - filledAt),
    cpuMicrosPerJob: (cpuMicros(pids) - cpuBefore) / jobs,
  }
  await Promise.all([worker.close(), queue.close()])
  return figures
}
