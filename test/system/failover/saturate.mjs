/**
 * Runs a BullMQ producer and worker flat out: `[PASSWORD=…] node saturate.mjs HOST PORT SECONDS`. After that time, or
 * on SIGTERM, it stops adding jobs and waits for the rest. It prints its totals as a line of JSON every five seconds
 * and at the end, and exits with 1 if an acknowledged job has not run. It works with any Redis port, after `npm ci` in
 * test/server/redis/applications.
 */
import { randomUUID } from 'node:crypto'
import { createRequire } from 'node:module'
import { setTimeout as pause } from 'node:timers/promises'

const require = createRequire(new URL('../../server/redis/applications/', import.meta.url))
const { Queue, Worker } = require('bullmq')
const { Redis } = require('ioredis')

/** The number of concurrent calls of the producer, and of concurrent jobs of the worker. */
const CONCURRENCY = 50
/** The calls start one after the other, because scripts are slow while the replicas are cold. */
const RAMP_UP_MS = 5000
const MAX_BACKLOG = 1000
/** BullMQ retries a job that never reached its worker after its lock and one check for stalled jobs, of 30 s each. */
const STALLED_MS = 70_000

const [host, port, seconds] = process.argv.slice(2)
if (!(Number(seconds) > 0))
  throw new Error(`invalid arguments: must be HOST PORT SECONDS, got ${process.argv.slice(2)}`)

const totals = { added: 0, failed: 0, done: 0, twice: 0, reconnects: 0, longestPauseMs: 0 }
/** The ids of the jobs that have not run: those that are acknowledged or being added, and those whose call failed. */
const [backlog, uncertain] = [new Set(), new Set()]
const startMs = performance.now()
let endMs = startMs + seconds * 1000
let doneMs = startMs
let lastId = 0

function connect() {
  const redis = new Redis({ host, port: Number(port), password: process.env.PASSWORD, maxRetriesPerRequest: null })
  return redis.on('reconnecting', () => totals.reconnects++)
}

async function perform({ data: { id } }) {
  if (backlog.delete(id) || uncertain.delete(id)) totals.done++
  else totals.twice++
  totals.longestPauseMs = Math.max(totals.longestPauseMs, Math.round(performance.now() - doneMs))
  doneMs = performance.now()
}

async function addJob(queue) {
  const id = ++lastId
  backlog.add(id)
  try {
    await queue.add('job', { id }, { removeOnComplete: true })
    totals.added++
  } catch (error) {
    console.error(`failed to add job ${id}: ${error}`)
    totals.failed++
    if (backlog.delete(id)) uncertain.add(id)
  }
}

async function produce(queue, delayMs) {
  await pause(delayMs)
  while (performance.now() < endMs) await (backlog.size < MAX_BACKLOG ? addJob(queue) : pause(10))
}

function report() {
  const jobsPerSecond = Math.round((1000 * totals.done) / (Math.min(performance.now(), endMs) - startMs))
  console.log(JSON.stringify({ ...totals, backlog: backlog.size, jobsPerSecond }))
}

process.on('SIGTERM', () => {
  endMs = Math.min(endMs, performance.now())
})
setInterval(report, 5000)
const name = `saturated-${randomUUID()}`
const logError = (error) => console.error(`${error}`)
new Worker(name, perform, { connection: connect(), concurrency: CONCURRENCY }).on('error', logError)
const queue = new Queue(name, { connection: connect() }).on('error', logError)
for (let i = 0; i < CONCURRENCY; i++) void produce(queue, (i * RAMP_UP_MS) / CONCURRENCY)
while (performance.now() < endMs + (backlog.size > 0 ? STALLED_MS : 0)) await pause(100)
report()
process.exit(backlog.size > 0 || totals.done === 0 ? 1 : 0)
