/**
 * Measures transactions and timers on three processes. It is a check too: it fails if a ratio exceeds its limit.
 *
 * - The CPU time of an `update` of two keys, beside the same `run` on release 0.6.0.
 * - That of one with two appends and a TTL, beside the same Lua script on this build.
 * - The p99 of other clients' writes while 100,000 timers with one deadline fire, beside that before the deadline.
 * - The time that they take, beside that on release 0.7.0.
 * - The lateness of the timers of other tags, if those 100,000 have one tag.
 *
 * CPU times are those of all replicas, in memory, with 100 calls in flight. The cases take turns, so that a busy
 * machine affects them alike. The timers run with journals. `BENCH_PROGRAM` names the `dist/cli/main.js` of a build of
 * the older release, and `CASES` is a regular expression for the titles.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createConnection } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { type Client, connect } from '../../src/client/index.ts'
import { quantile } from '../../src/tools/planner/quantile.ts'
import { withFolder } from '../../test/support/cli.ts'
import { freePorts } from '../../test/support/ports.ts'
import { programLine } from '../../test/support/program.ts'
import { buildOf, WORKING_TREE } from '../../test/system/upgrade/builds.ts'
import { RELEASE_COMMITS } from '../../test/system/upgrade/commits.ts'
import { sized } from '../harness/part.ts'
import { median, ROOT } from '../harness/result.ts'
import { printTable } from '../harness/table.ts'
import type { ReplicaSettings, Usage } from './transactions-replica.ts'

const ACCOUNTS = 1000
const IN_FLIGHT = 100
const CALLS_PER_ROUND = sized(10_000, 1000)
const WARM_ROUNDS = sized(3, 1)
const ROUNDS = sized(9, 1)

const TIMERS = sized(100_000, 3000)
const QUIET_MS = sized(8000, 500)
/** The other clients write at this interval, whether or not their earlier writes have ended. */
const WRITE_EVERY_MS = 2

/** A smoke run is too short for a verdict, and needs no other build. */
const IS_JUDGED = sized(true, false)

const SCRIPT = `local from, to, amount, id = KEYS[1], KEYS[2], tonumber(ARGV[1]), tonumber(ARGV[2])
local function change(key, by)
  redis.call('xadd', 'log' .. key, '0-*', 'json', cjson.encode({ id = id, amount = by }))
  local text = redis.call('get', key)
  local account = text and cjson.decode(text) or { balance = 0, transfers = 0 }
  redis.call('set', key, cjson.encode({ balance = account.balance + by, transfers = account.transfers + 1 }))
end
change(from, -amount)
change(to, amount)
redis.call('set', 'done' .. from .. id, amount, 'px', 3600000)
return amount`

interface Cluster extends AsyncDisposable {
  /** One for each replica. */
  readonly clients: readonly [Client, ...Client[]]
  readonly redisPort: number
  usage(): Promise<Usage>
}

/** @param folder holds the data directories; null for a cluster in memory */
async function startCluster(build: string, hasTransactions: boolean, folder: string | null): Promise<Cluster> {
  const args = await programLine(join(ROOT, 'bench/embedded/transactions-replica.ts'))
  const ports = await freePorts(9)
  const peers = ports.slice(0, 3).map((port) => `127.0.0.1:${port}`)
  const children = peers.map((_, id) => {
    const [clientPort, redisPort] = [ports[3 + id] as number, ports[6 + id] as number]
    const [entry, data] = [join(build, 'dist/index.js'), folder && join(folder, `${id}`)]
    const settings: ReplicaSettings = { entry, hasTransactions, id, peers, data, clientPort, redisPort }
    return spawn(process.execPath, [...args, JSON.stringify(settings)], { stdio: ['ignore', 1, 2, 'ipc'] })
  })
  await Promise.all(children.map((child) => once(child, 'message')))
  const urls = ports.slice(3, 6).map((port) => `ws://127.0.0.1:${port}`)
  const clients = await Promise.all(urls.map((url) => connect([url], { learn: false, requestTimeoutMs: 60_000 })))
  const usageOf = async (child: ChildProcess) => {
    child.send('usage')
    return (await once(child, 'message'))[0] as Usage
  }
  return {
    clients: clients as [Client, ...Client[]],
    redisPort: ports[6] as number,
    async usage() {
      const all = await Promise.all(children.map(usageOf))
      const cpuMicros = all.reduce((sum, usage) => sum + usage.cpuMicros, 0)
      return { cpuMicros, pendingTimers: Math.max(...all.map(({ pendingTimers }) => pendingTimers)) }
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(clients.map((client) => client.close()))
      for (const child of children) child.disconnect()
      await Promise.all(children.map((child) => once(child, 'exit')))
    },
  }
}

/** The accounts, the amount and the ID of a transfer. */
type Transfer = readonly [from: string, to: string, amount: number, id: number]

let transfers = 0

function nextTransfer(): Transfer {
  const id = transfers++
  return [`{${(7 * id) % ACCOUNTS}}`, `{${(7 * id + 1) % ACCOUNTS}}`, 5, id]
}

/** Sends transfers at once, and resolves when all are done. */
type Send = (all: readonly Transfer[]) => Promise<unknown>

function calling({ clients: [client] }: Cluster, name: string): Send {
  return (all) => Promise.all(all.map((transfer) => client.call(name, ...transfer)))
}

/** Each reply is one line. */
function scripting({ redisPort }: Cluster): Send {
  const socket = createConnection(redisPort, '127.0.0.1').setNoDelay().setEncoding('latin1').unref()
  socket.on('error', () => {})
  const sha = createHash('sha1').update(SCRIPT).digest('hex')
  let isLoaded = false
  return async (all) => {
    const script = isLoaded ? ['EVALSHA', sha] : ['EVAL', SCRIPT]
    const calls = all.map((transfer) =>
      [...script, 2, ...transfer].map((word) => `$${`${word}`.length}\r\n${word}\r\n`),
    )
    socket.write(calls.map((words) => `*${words.length}\r\n${words.join('')}`).join(''))
    isLoaded = true
    const expected = all.map(([, , amount]) => `:${amount}\r\n`).join('')
    let replies = ''
    while (replies !== expected) {
      replies += (await once(socket, 'data'))[0]
      if (!expected.startsWith(replies)) throw new Error(`unexpected replies: ${replies}`)
    }
  }
}

async function cpuMicrosOf(cluster: Cluster, send: Send): Promise<number> {
  const before = await cluster.usage()
  for (let left = CALLS_PER_ROUND; left > 0; left -= IN_FLIGHT)
    await send(Array.from({ length: IN_FLIGHT }, nextTransfer))
  return ((await cluster.usage()).cpuMicros - before.cpuMicros) / CALLS_PER_ROUND
}

function rowOf(what: string, measured: number, compared: number, limit: number) {
  const rounded = (value: number) => Number(value.toPrecision(3))
  return { what, measured: rounded(measured), compared: rounded(compared), ratio: rounded(measured / compared), limit }
}

type Case = readonly [build: string, sender: (cluster: Cluster) => Send]

/** Returns the median CPU time per call of a case on this build and of another case, each on its own cluster. */
async function compare(sender: Case[1], [build, otherSender]: Case): Promise<readonly [number, number]> {
  await using own = await startCluster(WORKING_TREE.folder, true, null)
  await using other = await startCluster(build, build === WORKING_TREE.folder, null)
  const [send, sendOther] = [sender(own), otherSender(other)]
  const rounds: (readonly [number, number])[] = []
  for (let i = 0; i < WARM_ROUNDS + ROUNDS; i++)
    rounds.push([await cpuMicrosOf(own, send), await cpuMicrosOf(other, sendOther)])
  const counted = rounds.slice(WARM_ROUNDS)
  return [0, 1].map((at) => median(counted.map((round) => round[at] as number))) as [number, number]
}

/** Writes through all replicas until a promise settles, and returns the p99 in ms. */
async function p99Until({ clients }: Cluster, end: Promise<unknown>): Promise<number> {
  const latencies: Promise<number>[] = []
  const writer = setInterval(() => {
    const [startMs, number] = [performance.now(), latencies.length]
    const write = (clients[number % clients.length] as Client).put(`other${number % ACCOUNTS}`, 'value')
    latencies.push(write.then(() => performance.now() - startMs))
  }, WRITE_EVERY_MS)
  await end.finally(() => clearInterval(writer))
  return quantile(
    (await Promise.all(latencies)).sort((a, b) => a - b),
    0.99,
  )
}

/** The p99 of other clients during and before the timers, their duration, and the worst lateness of other tags. */
type TimerTimes = Readonly<Record<'busyMs' | 'quietMs' | 'firedMs' | 'lateMs', number>>

/** @param tag the start of the name of each timer */
async function measureTimers(folder: string, build = WORKING_TREE.folder, tag = 'timer'): Promise<TimerTimes> {
  await using cluster = await startCluster(build, true, folder)
  const [client] = cluster.clients
  const setAll = async (atMs: number) => {
    for (let first = 0; first < TIMERS; first += 1000)
      await Promise.all(Array.from({ length: 1000 }, (_, i) => client.call('later', `${tag}${first + i}`, atMs)))
  }
  // The first pass warms the replicas up, and shows how long the second one takes.
  const startMs = Date.now()
  await setAll(2 ** 50)
  await p99Until(cluster, pause(QUIET_MS / 2))
  const atMs = 2 * Date.now() - startMs + QUIET_MS
  await setAll(atMs)
  const others = Array.from({ length: sized(60, 3) }, (_, i) => [`{${i}}`, atMs + 100 * Math.floor(i / 3)] as const)
  await Promise.all(others.map((timer) => client.call('later', ...timer, 'stamp')))
  if (IS_JUDGED && atMs - Date.now() < QUIET_MS) throw new Error('the timers were not set in time')
  await pause(Math.max(atMs - Date.now() - QUIET_MS, 0))
  const quietMs = await p99Until(cluster, pause(Math.max(atMs - Date.now() - 100, 100)))
  const untilFired = async () => {
    while ((await cluster.usage()).pendingTimers > 0) await pause(250)
  }
  const busyMs = await p99Until(cluster, untilFired())
  const firedMs = Date.now() - atMs
  const lates = await Promise.all(others.map(async ([key, dueMs]) => Number(await client.get(key)) - dueMs))
  const times = { busyMs, quietMs, firedMs, lateMs: Math.max(...lates) }
  console.log(`${TIMERS} timers named ${tag}N on ${build}:`, times)
  return times
}

let ownTimers: Promise<TimerTimes> | undefined
const timersOfOwnBuild = () => (ownTimers ??= withFolder(measureTimers))

function olderBuild(release = '0.6.0'): string {
  const program = process.env.BENCH_PROGRAM
  if (program !== undefined) return join(program, '../../..')
  return IS_JUDGED ? buildOf(RELEASE_COMMITS[release] as string).folder : WORKING_TREE.folder
}

/** Each case resolves with what it has measured, and with what that is compared to. */
const CASES: Readonly<Record<string, readonly [limit: number, measure: () => Promise<readonly [number, number]>]>> = {
  'CPU µs of an update of two keys; of a run on 0.6.0': [
    1.1,
    () => compare((one) => calling(one, 'update'), [olderBuild(), (one) => calling(one, 'run')]),
  ],
  'CPU µs with two appends and a TTL; of a script': [
    1.25,
    () => compare((one) => calling(one, 'logged'), [WORKING_TREE.folder, scripting]),
  ],
  'p99 in ms while timers fire; before': [3, () => timersOfOwnBuild().then((own) => [own.busyMs, own.quietMs])],
  'ms until all timers have fired; on 0.7.0': [
    0.5,
    async () => [
      (await timersOfOwnBuild()).firedMs,
      (await withFolder((folder) => measureTimers(folder, olderBuild('0.7.0')))).firedMs,
    ],
  ],
  'lateness in ms behind the backlog of one tag; the target': [
    1,
    async () => [(await withFolder((folder) => measureTimers(folder, WORKING_TREE.folder, '{one}'))).lateMs, 250],
  ],
}

const rows = []
for (const [what, [limit, measure]] of Object.entries(CASES))
  if (new RegExp(process.env.CASES ?? '').test(what)) rows.push(rowOf(what, ...(await measure()), limit))
printTable(rows)
if (IS_JUDGED && rows.some(({ ratio, limit }) => ratio > limit)) process.exitCode = 1
