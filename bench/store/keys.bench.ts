/**
 * Measures the ordered key index with `BENCH_KEYS` keys (1,000,000): its cost per key in µs and bytes, and a replica's
 * longest turn while a client requests the first page, reads all pages, and scans. Turns are reported in wall time and
 * CPU time, because on a busy machine a turn also waits for other processes.
 */

import { readFileSync } from 'node:fs'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { onlyResult } from '../../src/consensus/execution/results.ts'
import { type Consistency, requestsOf } from '../../src/consensus/node/base/requests.ts'
import { Replica } from '../../src/embedded/replica.ts'
import { putCommand } from '../../src/store/encoding/commands.ts'
import { MAX_PAGE_KEYS, pageCommand, readPage, readScan, scanCommand } from '../../src/store/encoding/queries.ts'
import { KeyValueMachine } from '../../src/store/key-value/machine.ts'
import { freePorts } from '../../test/support/ports.ts'
import { sized } from '../harness/part.ts'
import { printTable } from '../harness/table.ts'

const KEYS = Number(process.env.BENCH_KEYS ?? sized(1_000_000, 10_000))
const PAGE = MAX_PAGE_KEYS
/** New keys whose time is measured, with and without the order. */
const MORE = sized(100_000, 1000)

const machine = new KeyValueMachine()
/** Keys are inserted out of order, as with random names. */
const keyAt = (i: number) => `user:${((i * 2_654_435_761) % 2 ** 32).toString(36)}:${i}`
const put = (from: number, count: number): number => {
  const result = new ResultBuffer()
  const startedAt = performance.now()
  for (let i = from; i < from + count; i++) {
    const command = putCommand(keyAt(i), 'value')
    result.begin()
    machine.apply(command, 0, command.length, result)
    result.clear()
  }
  return ((performance.now() - startedAt) * 1000) / count
}

put(0, KEYS)
const withoutUs = put(KEYS, MORE)
const [port] = (await freePorts(1)) as [number]
const replica = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], machine, durability: 'memory' })
await replica.ready()

const before = process.memoryUsage().arrayBuffers
const first = await watched(() => ask(pageCommand({ limit: 1 })))
const bytes = (process.memoryUsage().arrayBuffers - before) / machine.size
const rows = [{ what: 'the first page', keys: 1, ...first }]
rows.push({ what: 'all pages', keys: 0, ...(await watched(readAll)) })
rows.push({ what: 'a scan', keys: 0, ...(await watched(scanAll)) })
const withUs = put(KEYS + MORE, MORE)
printTable(rows.map((row) => ({ ...row, keys: row.result })).map(({ result, ...row }) => row))
console.log(
  `${bytes.toFixed(1)} bytes per key; a new key takes ${withUs.toFixed(2)} µs, and ${withoutUs.toFixed(2)} before`,
)
await replica.close()

async function readAll(): Promise<number> {
  let seen = 0
  let after: Uint8Array | undefined
  for (;;) {
    const { entries, more } = readPage(await ask(pageCommand({ limit: PAGE, ...(after && { after }) })))
    seen += entries.length
    if (!more) return seen
    after = entries.at(-1)?.key
  }
}

async function scanAll(): Promise<number> {
  let [seen, cursor] = [0, 0]
  do {
    const step = readScan(await ask(scanCommand(cursor, PAGE), 'stale'))
    seen += step.keys.length
    cursor = step.cursor
  } while (cursor !== 0)
  return seen
}

function ask(query: Uint8Array, consistency: Consistency = 'linearizable'): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    requestsOf(replica).read(encodeGroup([query]), consistency, (response) => {
      if (response.outcome === 'done') resolve(onlyResult(response.results).slice())
      else reject(new Error(response.message))
    })
  })
}

/** Measures the longest turn of the event loop while `work` runs. */
async function watched(work: () => Promise<Uint8Array | number>) {
  let [longestMs, longestCpuMs, ended] = [0, 0, false]
  let [atMs, cpuMs] = [performance.now(), threadMs()]
  const startedAt = atMs
  const look = () => {
    const [nowMs, nowCpuMs] = [performance.now(), threadMs()]
    longestMs = Math.max(longestMs, nowMs - atMs)
    longestCpuMs = Math.max(longestCpuMs, nowCpuMs - cpuMs)
    ;[atMs, cpuMs] = [nowMs, nowCpuMs]
    if (!ended) setImmediate(look)
  }
  setImmediate(look)
  const result = await work()
  ended = true
  const round = (ms: number) => Number(ms.toFixed(1))
  return {
    result: typeof result === 'number' ? result : 1,
    'took ms': round(performance.now() - startedAt),
    'longest turn ms': round(longestMs),
    'its processor time ms': round(longestCpuMs),
  }
}

/** Processor time of the main thread; on Linux only. */
function threadMs(): number {
  return Number(readFileSync(`/proc/self/task/${process.pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6
}
