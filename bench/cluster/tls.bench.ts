/**
 * Measures the cost of TLS: `npm run bench -- tls`. Three clusters run side by side: one with TLS on all ports, one
 * without, and one without TLS whose links use the same server as TLS links do. They are loaded in turn, with many
 * commands in flight per replica and with one. Replicas need thousands of commands to reach full speed, so all are
 * warmed up first. `BENCH_ROUNDS` is the number of rounds (5), `BENCH_OUTSTANDING` the numbers in flight (`1000,1`),
 * and `BENCH_DURABILITY` the replicas' durability (`memory`, where the relative cost of TLS is highest).
 */

import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { sized } from '../harness/part.ts'
import { loadOn, PROGRAM, type Replicas, startReplicas } from '../harness/replicas.ts'
import { MedianRows } from '../harness/result.ts'
import { printTable } from '../harness/table.ts'

const ROUNDS = Number(process.env.BENCH_ROUNDS ?? sized(5, 1))
const LOADS = (process.env.BENCH_OUTSTANDING ?? sized('1000,1', '1')).split(',').map(Number)
const durability = (process.env.BENCH_DURABILITY ?? 'memory') as 'memory' | 'fsync'
/** The warm-up time for each number in flight. */
const WARMUP_SECONDS = sized(8, 0.2)
const SECONDS = sized(2, 0.2)

const folder = mkdtempSync(join(tmpdir(), 'epaxos-tls-'))
const clusters = new Map<string, Replicas>()
try {
  execFileSync(process.execPath, [PROGRAM, 'certs', folder, '127.0.0.1'])
  const file = (name: string) => join(folder, name)
  const tls = { tlsCert: file('127.0.0.1.crt'), tlsKey: file('127.0.0.1.key'), tlsCa: file('ca.crt') }
  const kinds = { plain: {}, 'plain, server node': { server: 'node' }, tls } as const
  for (const [links, settings] of Object.entries(kinds)) {
    clusters.set(links, await startReplicas({ durability, ...settings }))
  }
  const results = new MedianRows()
  for (const outstanding of LOADS) {
    const load = async (links: string, warmup: number) => {
      const ca = links === 'tls' ? { 'tls-ca': tls.tlsCa } : {}
      return loadOn(clusters.get(links) as Replicas, { outstanding, warmup, seconds: SECONDS, ...ca })
    }
    for (const links of clusters.keys()) await load(links, WARMUP_SECONDS - SECONDS)
    for (let round = 0; round < ROUNDS; round++) {
      for (const links of clusters.keys()) {
        const { commandsPerSecond, latencyMs, cpuMicrosPerCommand } = await load(links, 0.5)
        const { p50, p99 } = latencyMs
        const figures = { commandsPerSecond, p50Ms: p50, p99Ms: p99, cpuMicrosPerCommand }
        results.add({ outstanding, links }, figures)
        console.error(`${outstanding} in flight, ${links}: ${JSON.stringify(figures)}`)
      }
    }
  }
  printTable(results.rows)
} finally {
  for (const replicas of clusters.values()) await replicas.end()
  rmSync(folder, { recursive: true })
}
