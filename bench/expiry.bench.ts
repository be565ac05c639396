/**
 * Whether keys live as long as they should, and whether a lock ever has two holders, while the clock of one of three
 * replicas jumps by an hour every few seconds: 10,000 keys with a deadline, and clients that take the same locks by
 * `SET … NX PX`. Three watchers see the keys go, one at each replica. Fails if a key goes more than 200 ms early or
 * more than 1 s late, or if somebody gets a lock while another one may rely on it: until 200 ms before the end of its
 * lifetime, counted from before he asked for it. The times are those of the monotonic clock of this process. Needs
 * `faketime`.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { connect } from '../src/client/index.ts'
import { Random } from '../test/support/random.ts'
import { RedisClient } from './peers/redis.ts'
import { isInstalled } from './peers/server.ts'
import { startReplicas } from './replicas.ts'

const KEYS = 10_000
const LANES = 60
/** Each lane sets its next key after so long. */
const PACE_MS = 120
const LEAST_TTL_MS = 300
const MORE_TTL_MS = 3000

const LOCKS = 5
const LOCK_TTL_MS = 500
const TRY_MS = 5

const JUMPS = ['+1h', '-1h', '+0', '-1h', '+0', '+1h']
const JUMP_EVERY_MS = 2500

const MOST_EARLY_MS = 200
const MOST_LATE_MS = 1000
const LEAST_TAKEN = 100
const REST_MS = 10_000

/** A lifetime, as the client that has set it knows it. */
interface Life {
  readonly sentMs: number
  readonly answeredMs: number
  readonly ttlMs: number
}

if (!isInstalled('faketime')) {
  console.error('faketime is not installed: apt-get install faketime')
  process.exit(1)
}

const random = new Random(Date.now() % 2 ** 31)
const lives = new Map<string, Life>()
const seen = new Map<string, number[]>()
/** Those who were told that they have the lock, by lock. Nobody else counts: who has no answer does not rely on it. */
const holders: Life[][] = Array.from({ length: LOCKS }, () => [])
let [nextKey, refused] = [0, 0]
/** What the replica whose clock jumps has said about it. */
const offsMs = new Set<number>()
let isOver = false

const replicas = await startReplicas(
  {},
  { redis: true, environment: (id, folder) => (id === 2 ? jumping(folder) : {}) },
)
const clients = await Promise.all(replicas.urls.map((url) => connect([url], { learn: false })))
for (const client of clients) void watch(client.watch('key'))
const jumps = jump()
const contenders = Promise.all(Array.from({ length: 2 * replicas.urls.length }, contend))
await Promise.all(Array.from({ length: LANES }, setKeys))
const areGone = () => [...lives.keys()].every((key) => seen.get(key)?.length === clients.length)
for (const endMs = performance.now() + REST_MS; performance.now() < endMs && !areGone(); ) await pause(PACE_MS)
isOver = true
await Promise.all([contenders, jumps])
for (const client of clients) await client.close()
await replicas.end()

const gone = [...lives].flatMap(([key, life]) => (seen.get(key) ?? []).map((atMs) => ({ atMs, life })))
const early = Math.max(...gone.map(({ atMs, life }) => endOf(life) - atMs))
const late = gone.map(({ atMs, life: { answeredMs, ttlMs } }) => atMs - answeredMs - ttlMs).sort((a, b) => a - b)
const latest = late.at(-1) ?? 0
const missed = clients.length * lives.size - gone.length
// An answer that comes too late gives nobody a lock.
const held = holders.map((lives) => lives.filter((life) => life.answeredMs < endOf(life) - MOST_EARLY_MS))
const taken = held.flatMap((lives) => {
  const inOrder = lives.sort((a, b) => a.answeredMs - b.answeredMs)
  return inOrder.slice(1).map(({ answeredMs }, i) => answeredMs - endOf(inOrder[i] as Life))
})
const soonest = Math.min(...taken)
console.log(`its clock was off by ${[...offsMs].join(', ')} ms`)
console.log(`keys: ${lives.size}, each seen to go at ${clients.length} replicas; not seen: ${missed}`)
console.log(`earliest: ${(-early).toFixed(0)} ms after the deadline; latest: ${latest.toFixed(0)} ms`)
console.log(
  `late: half ${late[late.length >> 1]?.toFixed(0)} ms, 99 % ${late[Math.floor(0.99 * late.length)]?.toFixed(0)} ms`,
)
console.log(`locks taken: ${taken.length}, the soonest ${soonest.toFixed(0)} ms after the lifetime of the last holder`)
console.log(`refused while a replica did not know the time: ${refused}`)
const isRight = missed === 0 && early <= MOST_EARLY_MS && latest <= MOST_LATE_MS
// Without enough of them nothing is shown.
const haveOneHolder = taken.length >= LEAST_TAKEN && soonest >= -MOST_EARLY_MS
process.exit(isRight && haveOneHolder ? 0 : 1)

function endOf({ sentMs, ttlMs }: Life): number {
  return sentMs + ttlMs
}

/** The wall clock is what a file says; the monotonic one stays right. */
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

async function watch(changes: ReturnType<(typeof clients)[number]['watch']>): Promise<void> {
  for await (const { type, keyBytes } of changes) {
    if (type !== 'delete') continue
    const key = Buffer.from(keyBytes).toString()
    seen.set(key, [...(seen.get(key) ?? []), performance.now()])
  }
}

async function open(lane: number): Promise<RedisClient> {
  return await RedisClient.open(replicas.redisPorts[lane % replicas.redisPorts.length] as number, false)
}

async function setKeys(_: unknown, lane: number): Promise<void> {
  const client = await open(lane)
  while (nextKey < KEYS) {
    const key = `key${nextKey++}`
    const ttlMs = LEAST_TTL_MS + random.below(MORE_TTL_MS)
    for (let isSet = false; !isSet; await pause(PACE_MS)) {
      const { answer, life } = await setFor(client, `SET ${key} v PX ${ttlMs}`, ttlMs)
      isSet = answer === '+OK\r\n'
      if (isSet) lives.set(key, life)
    }
  }
  client.close()
}

/** Takes any lock that is free, and never gives it back. */
async function contend(_: unknown, lane: number): Promise<void> {
  const client = await open(lane)
  while (!isOver) {
    const lock = random.below(LOCKS)
    const { answer, life } = await setFor(client, `SET lock${lock} ${lane} NX PX ${LOCK_TTL_MS}`, LOCK_TTL_MS)
    if (answer === '+OK\r\n') holders[lock]?.push(life)
    await pause(TRY_MS)
  }
  client.close()
}

async function setFor(client: RedisClient, command: string, ttlMs: number): Promise<{ answer: string; life: Life }> {
  const sentMs = performance.now()
  const answer = await client.line(`${command}\r\n`)
  if (answer.startsWith('-TRYAGAIN')) refused++
  else if (answer.startsWith('-')) throw new Error(`the server answers ${answer}`)
  return { answer, life: { sentMs, answeredMs: performance.now(), ttlMs } }
}
