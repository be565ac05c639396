/**
 * Runs the recipes of docs/failover.md, or with `--shards` those of docs/shards.md, through every event. Exits with 1
 * if one breaks a promise.
 *
 * A trial is one system under one event, with all clients at once, in network namespaces with the addresses of the
 * docs. `--only` is a regular expression for "SYSTEM EVENT", and `--write` rewrites the tables of the docs. The output
 * of the processes is kept in build/failover.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { commit } from '../../project/campaign/campaign.ts'
import { redisBinary } from '../../server/redis/real-redis.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { installPackages } from '../../support/npm.ts'
import { IN_PID_NAMESPACE, isAvailable } from '../../support/requirements.ts'
import { EVENTS } from './events.ts'
import { type Trial, violationsOf } from './outcome.ts'
import { CLIENTS_ROOT, ROOT } from './recipes.ts'
import { SCENARIOS } from './scenarios.ts'
import { LOST_SHARD, SHARD_EVENTS, SHARDED, violationsOfLostShard } from './shards.ts'
import { scenarioTableOf, tablesOf } from './table.ts'

const SYSTEMS = ['epaxos', 'Redis']
const REQUIREMENTS = ['network namespaces', 'process namespaces', 'nft', 'haproxy', 'Redis 8', 'redis-cli']
const DELAY_PROGRAMS = ['vde_switch', 'wirefilter']

const { values } = parseArgs({
  options: { only: { type: 'string' }, write: { type: 'boolean' }, shards: { type: 'boolean' } },
})
const isSelected = (system: string, event: string) => new RegExp(values.only ?? '').test(`${system} ${event}`)
if (values.write && values.only !== undefined) throw new Error('invalid options: --write must run without --only')
const missing = [...REQUIREMENTS, ...DELAY_PROGRAMS].filter((requirement) => !isAvailable(requirement))
if (!existsSync(CLIENTS_ROOT)) missing.push('.ci/clients')
if (missing.length > 0) throw new Error(`${missing.join(', ')} not found: see test/README.md`)
installPackages('test/server/redis/applications')

const failures: string[] = []
const comparisons = await (values.shards ? runTrials([SHARDED], SHARD_EVENTS) : runTrials(SYSTEMS, Object.keys(EVENTS)))
const scenarios = values.shards ? [] : await runTrials(['epaxos'], Object.keys(SCENARIOS))
const controls = values.shards ? await runTrials([SHARDED], [LOST_SHARD]) : []
failures.push(...controls.flatMap(violationsOfLostShard))
if (comparisons.length + scenarios.length + controls.length === 0) failures.push('no trial has completed')
for (const { event, outcomes, violations } of [...comparisons, ...scenarios]) {
  failures.push(...outcomes.flatMap(violationsOf), ...violations.map((text) => `${event}: ${text}`))
}

const parts = [tablesOf(comparisons.flatMap(({ outcomes }) => outcomes)), scenarioTableOf(scenarios), origin()]
const results = `\n${parts.filter((part) => part !== '').join('\n\n')}\n`
console.log(results)
if (values.write) {
  const page = join(ROOT, 'docs/benchmarks.md')
  const marker = values.shards ? 'shard results' : 'failover results'
  const between = new RegExp(`(?<=<!-- ${marker} -->).*(?=<!-- end of ${marker} -->)`, 's')
  writeFileSync(page, readFileSync(page, 'utf8').replace(between, `\n${results}\n`))
}
for (const failure of failures) console.log(`FAILED  ${failure}`)
if (failures.length > 0) process.exitCode = 1

/** Runs one event at a time, with its systems side by side. */
async function runTrials(systems: readonly string[], events: readonly string[]): Promise<Trial[]> {
  const trials: (Trial | null)[] = []
  for (const event of events) {
    const selected = systems.filter((system) => isSelected(system, event))
    trials.push(...(await Promise.all(selected.map((system) => runTrial(system, event)))))
  }
  return trials.filter((trial) => trial !== null)
}

function runTrial(system: string, event: string): Promise<Trial | null> {
  return withFolder(async (folder) => {
    const startMs = performance.now()
    const line = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'trial.ts'), system, event, folder]
    const { code, stdout, stderr } = await new Cli(line, {}, [...IN_PID_NAMESPACE, '--net']).exited()
    console.log(`${system}, ${event}: ${((performance.now() - startMs) / 1000).toFixed(0)} s`)
    if (code === 0) return JSON.parse(stdout) as Trial
    failures.push(`${system}, ${event}: ${stderr}`)
    return null
  })
}

function origin(): string {
  const versionOf = (program: string) => /\d+\.\d+\.\d+/.exec(execFileSync(program, ['-v'], { encoding: 'utf8' }))?.[0]
  const redis = values.shards ? '' : ` and Redis ${versionOf(redisBinary() as string)}`
  const programs = `HAProxy ${versionOf('haproxy')}${redis}`
  return `Measured on ${new Date().toISOString().slice(0, 10)} at commit ${commit()}, with ${programs}.
Each cell is one run. All servers and clients shared ${availableParallelism()} cores.`
}
