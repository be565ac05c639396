/**
 * Measures how membership changes affect clients: two clients put sequentially at the remaining replicas, while one
 * replica is added and another is removed. `BENCH_MIB` is the size of the state (128).
 */

import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { allReady } from '../../src/cli/cluster/cluster.ts'
import { sized } from '../harness/part.ts'
import { PROGRAM, startReplicas } from '../harness/replicas.ts'
import { printTable } from '../harness/table.ts'

const STATE_MIB = Number(process.env.BENCH_MIB ?? sized(128, 2))
const CLIENTS = 2
const PAUSE_MS = 5
/** A change is acknowledged before all replicas have applied it. */
const AFTERWARDS_MS = 1500
const JOIN_LIMIT_MS = 120_000

const subject = await startReplicas()
const staying = subject.urls.slice(0, 2)
const port = await freePortRange(2)
const [peer, client] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`]
const args = ['replica', '--join', peer, '--client', client, '--data', join(subject.folder, 'learner')]
const learner = spawn(process.execPath, [PROGRAM, ...args, '--log-level', 'error'], { stdio: 'ignore' })
let longestMs = 0
let isOver = false
try {
  for (let i = 0; i < STATE_MIB; i++) await put(`large ${i}`, Buffer.alloc(1 << 20, i))
  const clients = Array.from({ length: CLIENTS }, (_, i) => putOn(`small ${i}`))
  const quiet = await during(async () => await pause(AFTERWARDS_MS))
  const added = await during(() => change({ add: peer }))
  await allReady([{ url: `http://${client}` }], AbortSignal.timeout(JOIN_LIMIT_MS))
  const removed = await during(() => change({ remove: 2 }))
  isOver = true
  await Promise.all(clients)
  console.log(`a state of ${STATE_MIB} MiB`)
  printTable([
    { change: 'none', ...quiet },
    { change: 'a replica is added', ...added },
    { change: 'one is removed', ...removed },
  ])
} finally {
  learner.kill('SIGKILL')
  await subject.end()
}
process.exit(0)

async function during(what: () => Promise<void>) {
  longestMs = 0
  const startedAt = performance.now()
  await what()
  const ms = Math.round(performance.now() - startedAt)
  await pause(AFTERWARDS_MS)
  return { 'longest put, ms': Math.round(longestMs), 'until acknowledged, ms': ms }
}

async function change(body: object): Promise<void> {
  const response = await fetch(`${staying[0]}/members`, { method: 'POST', body: JSON.stringify(body) })
  if (response.status !== 200) throw new Error(`membership change failed: ${await response.text()}`)
}

async function putOn(key: string): Promise<void> {
  while (!isOver) {
    const startedAt = performance.now()
    await put(key, Buffer.from('x'))
    longestMs = Math.max(longestMs, performance.now() - startedAt)
    await pause(PAUSE_MS)
  }
}

/** Tries the replicas in turn, as the client library does. */
async function put(key: string, body: Buffer<ArrayBuffer>): Promise<void> {
  for (let i = 0; ; i++) {
    const url = `${staying[i % staying.length]}/kv/${encodeURIComponent(key)}`
    const response = await fetch(url, { method: 'PUT', body }).catch(() => null)
    if (response?.status === 204) return
    await pause(PAUSE_MS)
  }
}
