/**
 * Checks whether memory and disk usage plateau: three replicas in one process, on virtual time, with in-memory disks,
 * handle `BENCH_RATE` puts per second (5,000) over `BENCH_KEYS` keys (100,000) for `BENCH_MINUTES` minutes (60). Prints
 * their usage every minute. Every tenth minute replica 1 is killed; its restart is measured in real CPU time.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import type { EpochRunner } from '../../src/consensus/node/epochs/epoch-runner.ts'
import { putCommand } from '../../src/store/encoding/commands.ts'
import { VirtualCluster } from '../harness/virtual-cluster.ts'

const RATE = Number(process.env.BENCH_RATE ?? 5000)
const KEYS = Number(process.env.BENCH_KEYS ?? 100_000)
const MINUTES = Number(process.env.BENCH_MINUTES ?? 60)
const VALUE_BYTES = 100
/** The time between two groups of puts. */
const STEP_MS = 10
const RESTART_EVERY_MINUTES = 10

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void
const MIB = 2 ** 20

let done = 0
const cluster = new VirtualCluster()
const { time, replicas } = cluster
await cluster.start()

const value = new Uint8Array(VALUE_BYTES)
const perStep = (RATE * STEP_MS) / 1000
const startedAt = time.now
let turn = 0
const restarts: number[] = []
console.log('minute  puts  backlog  journal MiB  checkpoints MiB  JavaScript MiB  buffers and WebAssembly MiB')
for (let minute = 1; minute <= MINUTES; minute++) {
  for (const end = startedAt + minute * 60_000; time.now < end; await time.run(time.now + STEP_MS)) {
    const commands = Array.from({ length: perStep }, () => putCommand(`key ${Math.floor(Math.random() * KEYS)}`, value))
    replicas[turn++ % replicas.length]?.submit(encodeGroup(commands), () => done++)
  }
  if (minute % RESTART_EVERY_MINUTES === 5) await restart()
  report(minute)
}
console.log(`restarts, ms of CPU until ready: ${restarts.map(Math.round).join(', ')}`)

async function restart(): Promise<void> {
  replicas[1]?.kill()
  const { user, system } = process.cpuUsage()
  replicas[1]?.start()
  await cluster.ready(60_000)
  const after = process.cpuUsage()
  restarts.push((after.user + after.system - user - system) / 1000)
}

function report(minute: number): void {
  collect()
  const { heapUsed, external } = process.memoryUsage()
  const [journal, checkpoints] = (['disk', 'checkpoints'] as const).map((what) =>
    Math.max(...replicas.map((replica) => replica[what].bytes)),
  ) as [number, number]
  const held = Math.max(...replicas.map(({ member }) => heldBy(member)))
  const onDisks = replicas.reduce((sum, replica) => sum + replica.disk.bytes + replica.checkpoints.bytes, 0)
  const columns = [minute, done * perStep, held]
  const sizes = [journal, checkpoints, heapUsed, external - onDisks].map((bytes) => (bytes / MIB).toFixed(1))
  console.log([...columns, ...sizes].join('  '))
}

/** Counts the instances of all rows that a replica has not truncated. */
function heldBy({ member: { core } }: EpochRunner): number {
  return core.backlog.instances
}
