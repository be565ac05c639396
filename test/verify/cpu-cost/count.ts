/** Counts what a command costs, in units that do not depend on the machine or its load. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { patchedSourceOf } from '../../../scripts/typescript-modules.mjs'
import { type Patch, patchedSources } from '../../support/patches.ts'

const ROOT = join(import.meta.dirname, '../../..')

export const BASELINE = join(import.meta.dirname, 'baseline.json')

const TOLERANCE = 0.02

/** V8 counts blocks only in functions that are compiled after this has run, and no calls that it has inlined. */
const START = `import { Session } from 'node:inspector/promises';
  globalThis.coverage = new Session(); coverage.connect(); coverage.post('Profiler.enable');
  coverage.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true })`
const FLAGS = ['--no-opt', '--no-maglev', '--random-seed=1', '--hash-seed=1', `--import=data:text/javascript,${START}`]

/** What V8 has counted during `units` commands, or seconds. */
export interface Sample {
  readonly load: string
  readonly units: number
  readonly functions: readonly Profiler.FunctionCoverage[]
}

/** Per command or second, on all replicas together. Blocks are the function bodies, branches and loop bodies run. */
export type Cost = Readonly<Record<'calls' | 'blocks' | 'frames' | 'syncs', number>>

export interface Baseline {
  /** Why the costs were last changed. */
  readonly reason: string
  readonly costs: Readonly<Record<string, Cost>>
}

export interface Counted {
  readonly load: string
  readonly cost: Cost
  /** The calls by `FILE FUNCTION`. */
  readonly calls: ReadonlyMap<string, number>
}

export function readBaseline(): Baseline {
  return JSON.parse(readFileSync(BASELINE, 'utf8')) as Baseline
}

/** Runs the loads on the source with these patches, and yields the cost of each. */
export async function* countCosts(patches: readonly Patch[] = []): AsyncGenerator<Counted> {
  const source = await patchedSourceOf(join(import.meta.dirname, 'loads.ts'), patchedSources(patches, ROOT))
  const directory = mkdtempSync(join(tmpdir(), 'epaxos-cost-'))
  symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
  writeFileSync(join(directory, 'loads.mjs'), source)
  const child = spawn(process.execPath, [...FLAGS, 'loads.mjs'], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  try {
    for await (const line of createInterface(child.stdout)) yield countedOf(JSON.parse(line) as Sample, source)
    if ((await exited)[0] !== 0) throw new Error('the loads have failed')
  } finally {
    child.kill('SIGKILL')
    await exited
    rmSync(directory, { recursive: true })
  }
}

function countedOf({ load, units, functions }: Sample, bundle: string): Counted {
  // The bundler starts each module with a comment that has its path.
  const modules = [...bundle.matchAll(/^\/\/ (\S+\.m?[jt]s)$/gm)]
  const [calls, cost] = [new Map<string, number>(), { calls: 0, blocks: 0, frames: 0, syncs: 0 }]
  for (const { functionName, ranges } of functions) {
    const { startOffset, count } = ranges[0] as Profiler.CoverageRange
    const name = `${modules.findLast(({ index }) => index < startOffset)?.[1]} ${functionName}`
    if (name === 'src/core/codec/frame.ts unsealed') cost.frames += count / units
    if (name === 'src/testing/memory/memory-disk.ts #written') cost.syncs += count / units
    if (!/^src\/(?!testing|tools)/.test(name)) continue
    calls.set(name, (calls.get(name) ?? 0) + count / units)
    cost.calls += count / units
    for (const range of ranges) cost.blocks += range.count / units
  }
  for (const unit of Object.keys(cost) as (keyof Cost)[]) cost[unit] = Number(cost[unit].toPrecision(4))
  return { load, cost, calls }
}

/** Describes each count that is more than 2 % above the baseline, or that is no longer counted at all. */
export function regressionsOf({ load, cost }: Counted, { costs }: Baseline): string[] {
  return Object.entries(cost).flatMap(([unit, count]) => {
    const saved = costs[load]?.[unit as keyof Cost] ?? 0
    const isWrong = count > (1 + TOLERANCE) * saved || (count === 0 && saved > 0)
    return isWrong ? [`${load}: ${count} ${unit} instead of ${saved}`] : []
  })
}
