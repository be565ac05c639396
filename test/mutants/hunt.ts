import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import type { FileResult } from '../support/events.ts'
import { inCopy } from './copy.ts'
import type { Hunted, Mutant } from './mutant.ts'

/** The time that a hunter gets to notice its own timeout. */
const GRACE_MS = 120_000

/** Hunts the mutant in a copy of the project, for at most this time. Throws if the hunt itself fails. */
export function hunt(mutant: Mutant, minutes: number): Hunted {
  const hunted = huntInCopy(mutant, minutes)
  if (/ is not defined$/.test(hunted.verdict)) throw new Error(`the defect is no program: ${hunted.verdict}`)
  return hunted
}

function huntInCopy({ patches, hunter }: Mutant, minutes: number): Hunted {
  return inCopy(patches, (directory) => {
    if (hunter.by === 'model-check')
      return checked(run(directory, 'model-checker/main.ts', hunter.bounds.split(' '), minutes))
    if (hunter.by === 'test') return tested(directory, hunter.file, minutes)
    if (hunter.by === 'story') return simulated(run(directory, 'mutants/story.ts', ['--story', hunter.story], minutes))
    const engine = ['--engine', hunter.engine ?? 'wasm']
    const replicas = hunter.replicas === undefined ? [] : ['--replicas', `${hunter.replicas}`]
    const variant = hunter.variant === undefined ? [] : ['--variant', hunter.variant]
    return simulated(run(directory, 'mutants/simulate.ts', [...engine, ...replicas, ...variant], minutes))
  })
}

function run(
  directory: string,
  program: string,
  flags: readonly string[],
  minutes: number,
): { text: string; found: boolean } {
  const args = [...process.execArgv, join(directory, 'test', program), ...flags, '--minutes', `${minutes}`]
  // A defect may turn a turn into an endless loop.
  const timeout = minutes * 60_000 + GRACE_MS
  const { stdout, stderr, status } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout })
  if ((status !== 0 && status !== 1) || stdout === '') throw new Error(`${program} ended with ${status}: ${stderr}`)
  return { text: stdout, found: status === 1 }
}

/** A failing test counts; an aborted one proves nothing. */
function tested(directory: string, file: string, minutes: number): Hunted {
  const startedAt = performance.now()
  const args = [...process.execArgv, join(directory, 'test/runner/file-main.ts'), join(directory, 'test', file)]
  const { stdout, output } = spawnSync(process.execPath, args, {
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
    encoding: 'utf8',
    timeout: minutes * 60_000,
  })
  const result = output[3]?.split('\n').find((line) => line.startsWith('{"kind":"finished"'))
  if (result === undefined) throw new Error(`${file} did not end: ${stdout}`)
  const { passed, failed } = JSON.parse(result) as FileResult
  const [, verdict = 'no test fails'] = /FAIL +(.*)/.exec(stdout) ?? []
  const seconds = Math.round((performance.now() - startedAt) / 100) / 10
  return { killed: failed > 0, verdict, effort: `${passed + failed} tests`, seconds }
}

/** A violation of the model checker counts if plain replicas, which merge nothing, show it too. */
function checked({ text, found }: { text: string; found: boolean }): Hunted {
  const [, verdict = 'no violation'] = /^VIOLATION (.*)$/m.exec(text) ?? []
  const [, replayed = 'not confirmed'] = /^replayed on plain replicas: (.*)$/m.exec(text) ?? []
  const [, states = '0'] = /states (\d+)/.exec(text) ?? []
  const [, seconds = '0'] = /, ([\d.]+) s/.exec(text) ?? []
  const [, seed] = /\(walk of seed (\d+)\)/.exec(text) ?? []
  return {
    killed: found && replayed !== 'not confirmed',
    verdict: verdict.replace(/ \(walk.*/, ''),
    effort: seed === undefined ? `${states} states` : `${seed} walks`,
    seconds: Number(seconds),
  }
}

function simulated({ text, found }: { text: string; found: boolean }): Hunted {
  const { verdict, seed, seeds, seconds } = JSON.parse(text) as Record<'verdict' | 'seed' | 'seeds', string> & {
    seconds: number
  }
  return { killed: found, verdict, effort: found ? `${seeds} seeds (${seed})` : `${seeds} seeds`, seconds }
}
