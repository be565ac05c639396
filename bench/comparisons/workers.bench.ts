/**
 * Measures the cost of queue workers: `npm run bench -- workers`. The systems alternate, and the results are medians.
 *
 * - `idle`: 5,000 workers poll one replica with `BRPOP` and a 2 s timeout, compared with a bare Node.js server.
 * - `push`: the latency from a push to a worker blocked at another replica, and that of a push with no blocked client.
 * - `jobs`: the CPU time of all three servers per BullMQ and Sidekiq job, compared with Redis with two replicas.
 *
 * The bare server only replies after the timeout. `BENCH_TABLES=idle,push` measures only these tables. It needs
 * `redis-server`, and the requirements of `test/server/redis/applications`.
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { cpuMicros } from '../../src/cli/bench/run.ts'
import { languageOf } from '../../test/server/redis/applications/programs.ts'
import { installPackages } from '../../test/support/npm.ts'
import { isAvailable } from '../../test/support/requirements.ts'
import { runPart, type Step, WARM_SECONDS } from '../harness/part.ts'
import { MedianRows, median, ROOT } from '../harness/result.ts'
import { REDIS_SYSTEMS, RedisClient, type RedisServers } from './drivers/redis.ts'
import { endServers, pidsOf, startServers, withServers } from './drivers/server.ts'

const RUNS = 3
const WORKERS = 5000
const TIMEOUT_MS = 2000
const IDLE_SECONDS = 10
const PUSHES = 1000
const JOBS = 5000
const QUEUES = { BullMQ: 'bullmq.mjs', Sidekiq: 'sidekiq-jobs.rb' }

const BARE = `require('node:net').createServer({ noDelay: true }, (socket) => socket.on('error', () => {})
  .on('data', () => setTimeout(() => socket.write('*-1\\r\\n'), ${TIMEOUT_MS}))).listen(process.argv[1], '127.0.0.1')`

const tables = { idle: new MedianRows(), push: new MedianRows(), jobs: new MedianRows() }
const wanted = process.env.BENCH_TABLES?.split(',') ?? Object.keys(tables)

await runPart('workers', async ({ steps }) => {
  const step = (name: string, start: (folder: string) => Promise<RedisServers>, use: Use): Step => ({
    name,
    seconds: 20,
    run: () => withServers(start, use),
  })
  const round = [
    step('idle', REDIS_SYSTEMS.epaxos, (servers) => idle('epaxos', servers)),
    step('idle', startBare, (servers) => idle('bare server', servers)),
    step('push', REDIS_SYSTEMS.epaxos, push),
    step('jobs', REDIS_SYSTEMS.epaxos, (servers) => jobs('epaxos', servers)),
    step('jobs', startWithSentinel, (servers) => jobs('redis', servers)),
  ].filter(({ name }) => wanted.includes(name))
  await steps(Array.from({ length: RUNS }, () => round).flat())
  return { idle: tables.idle.rows, push: tables.push.rows, jobs: tables.jobs.rows }
})

type Use = (servers: RedisServers) => Promise<void>

async function startBare(): Promise<RedisServers> {
  const port = await freePortRange(1)
  const servers = startServers(process.execPath, [['-e', BARE, String(port)]])
  await listening(port)
  return { ports: [port], pids: pidsOf(servers), end: () => endServers(servers) }
}

/** The queue programs find the primary through a Sentinel, whose CPU time is not counted. */
async function startWithSentinel(folder: string): Promise<RedisServers> {
  const redis = await REDIS_SYSTEMS.redis(folder)
  const [port, settings] = [await freePortRange(1), join(folder, 'sentinel.conf')]
  const lines = [`port ${port}`, 'bind 127.0.0.1', `sentinel monitor mymaster 127.0.0.1 ${redis.ports[0]} 1`]
  writeFileSync(settings, `${lines.join('\n')}\n`)
  const sentinel = startServers('redis-server', [[settings, '--sentinel']])
  await listening(port)
  return { ports: [port], pids: redis.pids, end: () => endServers(sentinel).then(redis.end) }
}

async function listening(port: number): Promise<void> {
  const client = await RedisClient.open(port, false)
  client.close()
}

function open(port: number | undefined): Socket {
  return connect({ port: port as number, host: '127.0.0.1', noDelay: true })
}

async function idle(system: string, { ports, pids }: RedisServers): Promise<void> {
  const asked = `*3\r\n$5\r\nBRPOP\r\n$4\r\njobs\r\n$1\r\n${TIMEOUT_MS / 1000}\r\n`
  const sockets: Socket[] = []
  let replies = 0
  const startedAt = performance.now()
  while (sockets.length < WORKERS) {
    // The workers start staggered over one timeout.
    if (performance.now() - startedAt < (TIMEOUT_MS * sockets.length) / WORKERS) await pause(1)
    const socket = open(ports[0]).on('data', (reply) => {
      if (String(reply) !== '*-1\r\n') throw new Error(`unexpected reply from ${system}: ${reply}`)
      replies++
      socket.write(asked)
    })
    socket.write(asked)
    sockets.push(socket)
  }
  await pause(2 * WARM_SECONDS * 1000)
  const cpuOf = (some: readonly number[]) => cpuMicros(some) / IDLE_SECONDS / 10_000
  const before = { replies, own: cpuOf(pids.slice(0, 1)), all: cpuOf(pids) }
  await pause(IDLE_SECONDS * 1000)
  const figures = {
    repliesPerSecond: (replies - before.replies) / IDLE_SECONDS,
    percentOfCore: cpuOf(pids.slice(0, 1)) - before.own,
    withOtherReplicas: cpuOf(pids) - before.all,
  }
  tables.idle.add({ system, workers: WORKERS }, figures)
  for (const socket of sockets) socket.destroy()
}

async function push({ ports }: RedisServers): Promise<void> {
  const [producer, worker] = [open(ports[0]), open(ports[1])]
  const timeOf = async (key: string, hearers: readonly Socket[]) => {
    await pause(3)
    const sentAt = performance.now()
    producer.write(`LPUSH ${key} job\r\n`)
    await Promise.all(hearers.map((socket) => once(socket, 'data')))
    return performance.now() - sentAt
  }
  const [writes, wakes]: [number[], number[]] = [[], []]
  for (let i = 0; i < 2 * PUSHES; i++) {
    writes.push(await timeOf('other', [producer]))
    worker.write('BRPOP jobs 0\r\n')
    wakes.push(await timeOf('jobs', [producer, worker]))
  }
  tables.push.add({}, { writeMs: median(writes.slice(PUSHES)), untilWorkerMs: median(wakes.slice(PUSHES)) })
  for (const socket of [producer, worker]) socket.destroy()
}

async function jobs(system: string, { ports, pids }: RedisServers): Promise<void> {
  installPackages('test/server/redis/applications')
  for (const [queue, file] of Object.entries(QUEUES)) {
    const { interpreter, requirements } = languageOf(file)
    if (!requirements.every(isAvailable)) continue
    const args = [
      join(ROOT, 'test/server/redis/applications/queues', file),
      ...ports.map((port) => `127.0.0.1:${port}`),
    ]
    const child = spawn(interpreter, args, { stdio: ['ignore', 'pipe', 'inherit'] })
    let done = 0
    let before = { cpu: 0, ms: 0 }
    // The first half warms up.
    for await (const line of createInterface(child.stdout)) {
      if (!line.startsWith('done')) continue
      if (++done === JOBS) before = { cpu: cpuMicros(pids), ms: performance.now() }
      if (done === 2 * JOBS) break
    }
    if (done < 2 * JOBS) throw new Error(`${queue} exited unexpectedly on ${system}`)
    const jobsPerSecond = (1000 * JOBS) / (performance.now() - before.ms)
    tables.jobs.add({ queue, system }, { jobsPerSecond, cpuMicrosPerJob: (cpuMicros(pids) - before.cpu) / JOBS })
    await endServers([child])
  }
}
