/**
 * Compares the SQLite example with one transaction per batch (`lifecycle.endBatch`) and with one per command: three
 * replicas in this process, each database in a file with SQLite's default `synchronous`, and 100 calls in flight. The
 * cases alternate, and the result is the median of the runs. It needs Node 24. `BENCH_RUNS` is the number of runs (5),
 * and `BENCH_SECONDS` the duration of each (3).
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Replica, type StateMachine } from '../../src/consensus/index.ts'
import { freePorts } from '../../test/support/ports.ts'

const RUNS = Number(process.env.BENCH_RUNS ?? 5)
const SECONDS = Number(process.env.BENCH_SECONDS ?? 3)
const IN_FLIGHT = 100
const ACCOUNTS = 1000

if (Number.parseInt(process.versions.node, 10) < 24) throw new Error('needs Node 24: .ci/on-node 24 npm run bench …')

// The path is computed, because the types of Node 20 lack node:sqlite.
const example: { sqliteMachine(file: string): StateMachine; command(name: string, parameters?: object): Uint8Array } =
  await import(pathToFileURL(join(import.meta.dirname, '../../examples/sqlite/machine.ts')).href)

const cases = [
  { name: 'one per command', wrap: committingEach, rates: [] as number[] },
  { name: 'one per batch', wrap: (machine: StateMachine) => machine, rates: [] as number[] },
] as const
for (let run = 0; run < RUNS; run++) for (const { wrap, rates } of cases) rates.push(await measure(wrap))
console.table(
  cases.map(({ name, rates }) => ({
    transactions: name,
    'calls/s': median(rates),
    runs: rates.join(' '),
    ratio: Number((median(rates) / median(cases[0].rates)).toFixed(1)),
  })),
)

/** What a machine must do without the hook. */
function committingEach(machine: StateMachine): StateMachine {
  return {
    ...machine,
    apply(bytes, start, end, result) {
      machine.apply(bytes, start, end, result)
      machine.lifecycle?.endBatch()
    },
  }
}

/** Returns the deposits per second of a new cluster. Fails unless each was applied once. */
async function measure(wrap: (machine: StateMachine) => StateMachine): Promise<number> {
  const folder = await mkdtemp(join(tmpdir(), 'epaxos-sqlite-'))
  const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const replicas: Replica[] = []
  try {
    for (const id of peers.keys()) {
      const machine = wrap(example.sqliteMachine(join(folder, `${id}.sqlite`)))
      replicas.push(await Replica.open({ id, peers, data: join(folder, `${id}`), machine, requestTimeoutMs: 60_000 }))
    }
    await Promise.all(replicas.map((replica) => replica.ready()))
    const startMs = performance.now()
    let calls = 0
    const lane = async (replica: Replica) => {
      while (performance.now() - startMs < 1000 * SECONDS)
        await replica.propose(example.command('deposit', { name: `account ${calls++ % ACCOUNTS}`, amount: 1 }))
    }
    await Promise.all(Array.from({ length: IN_FLIGHT }, (_, i) => lane(replicas[i % peers.length] as Replica)))
    const seconds = (performance.now() - startMs) / 1000
    const total = await (replicas[0] as Replica).propose(example.command('total'))
    const { balance } = JSON.parse(Buffer.from(total).toString()).rows[0]
    if (balance !== calls) throw new Error(`${calls} deposits of 1 have added up to ${balance}`)
    return Math.round(calls / seconds)
  } finally {
    await Promise.all(replicas.map((replica) => replica.close()))
    await rm(folder, { recursive: true })
  }
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] as number
}
