/**
 * Runs real clusters under faults: `npm run chaos -- [--minutes M] [--seed N] [--faults NAME,…] [--replicas N]
 * [--server KIND] [--journal KIND] [--folder DIR] [--members]`. It uses real processes, sockets and disks, on loopback.
 * With `--members` the membership changes continuously. The histories of all rounds are kept in the directory. Exits
 * with 1 at the first violation.
 *
 * The machine determines the timing, so a seed does not repeat a run. kill -9 does not lose what the operating system
 * has accepted, so this shows nothing about power loss. Faults last at most 4 s, and slow syncs need strace.
 */
import { mkdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { loadUWebSockets } from '../../../src/consensus/transport/server.ts'
import { freshSeed } from '../../support/random.ts'
import { FAULTS, hasSlowDisk } from './faults.ts'
import { Violation } from './round.ts'
import { describe, runGrowthSeries, runSeries } from './series.ts'

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '1' },
    seed: { type: 'string', default: String(freshSeed()) },
    faults: { type: 'string' },
    replicas: { type: 'string' },
    server: { type: 'string' },
    journal: { type: 'string' },
    folder: { type: 'string' },
    members: { type: 'boolean', default: false },
  },
})
const seed = Number(values.seed)
const folder = resolve(values.folder ?? join(tmpdir(), `epaxos-chaos-${seed}`))
const faults = values.faults?.split(',')
const unknown = faults?.find((name) => FAULTS[name] === undefined)
if (unknown !== undefined) throw new Error(`no fault ${unknown}; there are ${Object.keys(FAULTS).join(', ')}`)
if (values.members && (values.server ?? values.journal)) throw new Error('--members takes no --server or --journal')
// Without this check, a missing binary would only show as replicas that never become ready.
if (values.server === 'uws') await loadUWebSockets()
mkdirSync(folder, { recursive: true })

console.log(`seed ${seed}, histories in ${folder}`)
if (!hasSlowDisk) console.log('skipped: strace is missing, so disks cannot be slowed down')
// Unlike a test file, this program has the machine to itself.
process.env.EPAXOS_TIME_LIMITS ??= '1'

const end = performance.now() + Number(values.minutes) * 60_000
try {
  const options = {
    seed,
    folder,
    server: values.server,
    journal: values.journal,
    log: console.log,
    goOn: (rounds: number) => rounds === 0 || performance.now() < end,
    ...(faults === undefined ? {} : { faults }),
    ...(values.replicas === undefined ? {} : { replicas: Number(values.replicas) }),
  }
  const summary = await (values.members ? runGrowthSeries(options) : runSeries(options))
  const byName = [...summary.faults].sort().map(([name, count]) => `${name} ${count}`)
  console.log(`seed ${seed}: ${summary.rounds} rounds, ${describe(summary)}`)
  if (byName.length > 0) console.log(`faults: ${byName.join(', ')}`)
  console.log('no violation: linearizable, equal states, exactly once, nothing stuck')
} catch (error) {
  if (!(error instanceof Violation)) throw error
  console.log(`seed ${seed}: VIOLATION\n${error.message}`)
  process.exitCode = 1
}
