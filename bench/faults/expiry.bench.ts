/**
 * Checks that keys expire on time and that a lock never has two holders, while the clock of one of three replicas jumps
 * by an hour every few seconds. It sets 10,000 keys with a TTL, and clients contend for locks with `SET … NX PX`. One
 * watcher per replica sees the keys expire. Fails if a key expires more than 200 ms early or more than 1 s late, or if
 * a client acquires a lock while another may still rely on it: until 200 ms before the end of its TTL, counted from
 * when the request was sent. Times are from this process's monotonic clock. Needs `faketime`.
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { connect } from '../../src/client/index.ts'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { Random } from '../../test/support/random.ts'
import { RedisClient } from '../comparisons/drivers/redis.ts'
import { isInstalled } from '../comparisons/drivers/server.ts'
import { sized } from '../harness/part.ts'
import { startReplicas } from '../harness/replicas.ts'

const KEYS = 10_000
const LANES = 60
/** The interval between the keys that each lane sets. */
const PACE_MS = 120
const MIN_TTL_MS = 300
const MORE_TTL_MS = 3000

const LOCKS = 5
const LOCK_TTL_MS = 500
const TRY_MS = 5

const JUMPS = ['+1h', '-1h', '+0', '-1h', '+0', '+1h']
const JUMP_EVERY_MS = 2500

const MAX_EARLY_MS = 200
/** This limit needs an idle machine, so a smoke run does not enforce it. */
const MAX_LATE_MS = sized(1000, Number.POSITIVE_INFINITY)
const MIN_TAKEN = 100
const REST_MS = 10_000

type Client = Pick<RedisClient, 'line' | 'close'>

/** A TTL, as seen by the client that set it. */
interface Lease {
  readonly sentMs: number
  readonly acknowledgedMs: number
  readonly ttlMs: number
}

if (!isInstalled('faketime')) {
  console.error('faketime is not installed: apt-get install faketime')
  process.exit(1)
}

const random = new Random(Date.now() % 2 ** 31)
const leases = new Map<string, Lease>()
const seen = new Map<string, number[]>()
/**
 * The acknowledged acquisitions, by lock. A client that got no reply does not rely on the lock, so it does not count.
 */
const holders: Lease[][] = Array.from({ length: LOCKS }, () => [])
let [nextKey, refused] = [0, 0]
/** The clock offsets reported by the replica whose clock jumps. */
const offsMs = new Set<number>()
let isOver = false

const replicas = await startReplicas(
  {},
  { redis: true, environment: (id, folder) => (id === 2 ? jumping(folder) : {}) },
)
// An error in any client ends this process, which must not leave the replicas running.
process.once('exit', () => void replicas.end())
const clients = await Promise.all(replicas.urls.map((url) => connect([url], { learn: false })))
// A watch that starts after a key has expired never sees that key.
const watches = clients.map((client) => client.watch('key', { present: true }))
await Promise.all(watches.map((changes) => new Promise<void>((resolve) => void watch(changes, resolve))))
const jumps = jump()
const contenders = Promise.all(Array.from({ length: 2 * replicas.urls.length }, contend))
await Promise.all(Array.from({ length: LANES }, setKeys))
const areGone = () => [...leases.keys()].every((key) => seen.get(key)?.length === clients.length)
for (const endMs = performance.now() + REST_MS; performance.now() < endMs && !areGone();) await pause(PACE_MS)
isOver = true
await Promise.all([contenders, jumps])
for (const client of clients) await client.close()
await replicas.end()

const gone = [...leases].flatMap(([key, lease]) => (seen.get(key) ?? []).map((atMs) => ({ atMs, life: lease })))
const early = Math.max(...gone.map(({ atMs, life: lease }) => endOf(lease) - atMs))
const late = gone
  .map(({ atMs, life: { acknowledgedMs, ttlMs } }) => atMs - acknowledgedMs - ttlMs)
  .sort((a, b) => a - b)
const latest = late.at(-1) ?? 0
const missed = clients.length * leases.size - gone.length
// A reply that arrives too late does not grant the lock.
const held = holders.map((leases) => leases.filter((lease) => lease.acknowledgedMs < endOf(lease) - MAX_EARLY_MS))
const taken = held.flatMap((leases) => {
  const inOrder = leases.sort((a, b) => a.acknowledgedMs - b.acknowledgedMs)
  return inOrder.slice(1).map(({ acknowledgedMs }, i) => acknowledgedMs - endOf(inOrder[i] as Lease))
})
const soonest = Math.min(...taken)
console.log(`its clock was off by ${[...offsMs].join(', ')} ms`)
console.log(`keys: ${leases.size}, each seen to expire at ${clients.length} replicas; not seen: ${missed}`)
console.log(`earliest: ${(-early).toFixed(0)} ms after the expiry time; latest: ${latest.toFixed(0)} ms`)
console.log(`late: half ${quantile(late, 0.5).toFixed(0)} ms, 99 % ${quantile(late, 0.99).toFixed(0)} ms`)
console.log(`locks taken: ${taken.length}, the soonest ${soonest.toFixed(0)} ms after the previous holder's TTL`)
console.log(`writes that were refused or whose outcome is unknown: ${refused}`)
const isRight = missed === 0 && early <= MAX_EARLY_MS && latest <= MAX_LATE_MS
// With too few acquisitions the run proves nothing.
const haveOneHolder = taken.length >= MIN_TAKEN && soonest >= -MAX_EARLY_MS
process.exit(isRight && haveOneHolder ? 0 : 1)

function endOf({ sentMs, ttlMs }: Lease): number {
  return sentMs + ttlMs
}

/** The wall clock offset is read from a file; the monotonic clock is unaffected. */
function jumping(folder: string): NodeJS.ProcessEnv {
  const file = join(folder, 'clock')
  writeFileSync(file, '+0\n')
  return {
    LD_PRELOAD: '/usr/$LIB/faketime/libfaketimeMT.so.1',
    FAKETIME_TIMESTAMP_FILE: file,
    FAKETIME_NO_CACHE: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  }
}

async function jump(): Promise<void> {
  for (let i = 0; !isOver; i++) {
    writeFileSync(join(replicas.folder, 'clock'), `${JUMPS[i % JUMPS.length]}\n`)
    await pause(JUMP_EVERY_MS)
    const { time } = (await (await fetch(`${replicas.urls[2]}/status`)).json()) as { time: { offsetMs: number } }
    offsMs.add(time.offsetMs)
  }
}

async function watch(changes: ReturnType<(typeof clients)[number]['watch']>, onCurrent: () => void): Promise<void> {
  for await (const { type, keyBytes } of changes) {
    if (type === 'current') onCurrent()
    if (type !== 'delete') continue
    const key = Buffer.from(keyBytes).toString()
    seen.set(key, [...(seen.get(key) ?? []), performance.now()])
  }
}

/** A replica takes a forward jump of its clock for a suspension, and disconnects its clients. So they reconnect. */
async function open(lane: number): Promise<Client> {
  const dial = () => RedisClient.open(replicas.redisPorts[lane % replicas.redisPorts.length] as number, false)
  let client = await dial()
  const reconnect = async () => {
    client = await dial()
    return '-UNKNOWN'
  }
  return { line: (command) => client.line(command).catch(reconnect), close: () => client.close() }
}

/** A key whose write failed is not used again, because the write may still be applied. */
async function setKeys(_: unknown, lane: number): Promise<void> {
  const client = await open(lane)
  while (leases.size < KEYS) {
    const key = `key${nextKey++}`
    const ttlMs = MIN_TTL_MS + random.below(MORE_TTL_MS)
    const { reply, lease } = await setFor(client, `SET ${key} v PX ${ttlMs}`, ttlMs)
    if (reply === '+OK\r\n') leases.set(key, lease)
    await pause(PACE_MS)
  }
  client.close()
}

/** Acquires any free lock, and never releases it. */
async function contend(_: unknown, lane: number): Promise<void> {
  const client = await open(lane)
  while (!isOver) {
    const lock = random.below(LOCKS)
    const { reply, lease } = await setFor(client, `SET lock${lock} ${lane} NX PX ${LOCK_TTL_MS}`, LOCK_TTL_MS)
    if (reply === '+OK\r\n') holders[lock]?.push(lease)
    await pause(TRY_MS)
  }
  client.close()
}

async function setFor(client: Client, command: string, ttlMs: number): Promise<{ reply: string; lease: Lease }> {
  const sentMs = performance.now()
  const reply = await client.line(`${command}\r\n`)
  if (/^-(TRYAGAIN|LOADING|UNKNOWN)/.test(reply)) refused++
  else if (reply.startsWith('-')) throw new Error(`unexpected reply: ${reply}`)
  return { reply, lease: { sentMs, acknowledgedMs: performance.now(), ttlMs } }
}
