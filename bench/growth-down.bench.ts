/**
 * Measures what a member that stays down costs the others. Three processes with fsync and a state of `BENCH_MIB` MiB
 * (64) have a backlog limit of 16 MiB. One is killed, and the others handle `BENCH_RATE` puts of 16 KB per second (100)
 * until the epoch has rolled over `BENCH_ROLLOVERS` times (20); then it restarts. Two library clients put sequentially
 * throughout.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { connect } from '../src/client/index.ts'
import type { Members, Status } from '../src/consensus/node/base/requests.ts'
import { startReplicas } from './replicas.ts'
import { SteadyLoad } from './steady-load.ts'

const STATE_MIB = Number(process.env.BENCH_MIB ?? 64)
const RATE = Number(process.env.BENCH_RATE ?? 100)
const ROLLOVERS = Number(process.env.BENCH_ROLLOVERS ?? 20)
const LIMIT_MIB = 16
const MIB = 2 ** 20
const KEYS = 500
const VALUE_BYTES = 16_000
const DOWN = 2
const POLL_MS = 200

const subject = await startReplicas({ backlogLimitBytes: LIMIT_MIB * MIB })
const staying = subject.urls.slice(0, DOWN)
let longestMs = 0
let puts = 0
let isOver = false
try {
  const clients = await Promise.all(staying.map((url) => connect([url])))
  for (let i = 0; i < STATE_MIB; i++) await clients[0]?.put(`large ${i}`, Buffer.alloc(MIB, i))
  const quiet = clients.map((client, i) => putOn(client, `small ${i}`))
  const loads = staying.map(
    (url) => new SteadyLoad(url, RATE / staying.length, { keys: KEYS, valueBytes: VALUE_BYTES }),
  )
  await pause(2000)
  console.log('                     s  rollovers  backlog MiB  memory MiB  longest put ms  puts')
  await phase('all are up', async () => await pause(10_000))
  await subject.kill(DOWN)
  for (let rollovers = 0; rollovers < ROLLOVERS; ) {
    const next = Math.min(rollovers + 5, ROLLOVERS)
    await phase('one is down', async () => {
      while (rollovers < next) {
        await pause(POLL_MS)
        rollovers = (await statusAt(staying[0] as string)).rollovers
      }
    })
  }
  await phase('it comes back', async () => void (await subject.start(DOWN)))
  await phase('all are up', async () => await pause(10_000))
  isOver = true
  await Promise.all([...quiet, ...loads.map((load) => load.stop())])
  const { members } = (await (await fetch(`${subject.urls[DOWN]}/members`)).json()) as Members
  const { id, epoch } = await statusAt(subject.urls[DOWN] as string)
  console.log(`members ${members.map((member) => member.id)} in epoch ${epoch}; the one that was down is ${id}`)
  await Promise.all(clients.map((client) => client.close()))
} finally {
  await subject.end()
}
process.exit(0)

/** Prints the figures of a phase, with the maximum seen on any replica. */
async function phase(name: string, what: () => Promise<void>): Promise<void> {
  let [backlog, memory, isLast] = [0, 0, false]
  ;[longestMs, puts] = [0, 0]
  const startedAt = performance.now()
  const looks = (async () => {
    while (!isLast) {
      await pause(POLL_MS)
      const sizes = await Promise.all(staying.map(backlogAt))
      backlog = Math.max(backlog, ...sizes)
      memory = Math.max(memory, ...subject.pids().slice(0, DOWN).map(memoryOf))
    }
  })()
  await what()
  isLast = true
  await looks
  const { rollovers } = await statusAt(staying[0] as string)
  const seconds = (performance.now() - startedAt) / 1000
  const figures = [seconds, rollovers, backlog / MIB, memory / MIB, longestMs, puts]
  console.log(name.padEnd(16), ...figures.map((number) => number.toFixed(number < 100 ? 1 : 0).padStart(8)))
}

async function putOn(client: Awaited<ReturnType<typeof connect>>, key: string): Promise<void> {
  while (!isOver) {
    const startedAt = performance.now()
    // A put that fails counts with the time until it failed.
    await client.put(key, `${startedAt}`).catch(() => {})
    longestMs = Math.max(longestMs, performance.now() - startedAt)
    puts++
    await pause(5)
  }
}

async function statusAt(url: string): Promise<Status> {
  return (await (await fetch(`${url}/status`)).json()) as Status
}

async function backlogAt(url: string): Promise<number> {
  return Number(/^epaxos_backlog_bytes (.*)$/m.exec(await (await fetch(`${url}/metrics`)).text())?.[1])
}

function memoryOf(pid: number): number {
  const [, kib = '0'] = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? []
  return Number(kib) * 1024
}
