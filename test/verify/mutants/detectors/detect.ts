/** Bundles the program of a detector with the patches of a mutant, and runs it in a process of its own. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { text as textOf } from 'node:stream/consumers'
import { moduleOf, patchedSourceOf } from '../../../../scripts/typescript-modules.mjs'
import { tierOf } from '../../../project/runner/selection.ts'
import type { TestEvent } from '../../../support/events.ts'
import { type Patch, patchedSources } from '../../../support/patches.ts'
import type { Detection, Detector, Mutant } from '../mutant.ts'

const ROOT = join(import.meta.dirname, '../../../..')

/** The time that a detector gets to notice its own timeout. A defect may turn a turn into an endless loop. */
const GRACE_MS = 120_000

const BUNDLE = 'detector.mjs'

interface Output {
  readonly text: string
  readonly found: boolean
}

/** Runs the detector of the mutant for at most this time. Throws if the detector ends without a verdict. */
export async function detect({ patches, detector }: Mutant, minutes: number): Promise<Detection> {
  const [program, ...flags] = commandOf(detector)
  const directory = mkdtempSync(join(tmpdir(), 'epaxos-mutant-'))
  try {
    symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
    writeFileSync(join(directory, BUNDLE), await patchedSourceOf(join(ROOT, program), patchedSources(patches, ROOT)))
    const parse = detector.by === 'model-check' ? checked : simulated
    const detection =
      detector.by === 'test'
        ? await tested(program, directory, patches, minutes, detector.isFull)
        : parse(await run(directory, flags, minutes))
    if (/ is not defined$/.test(detection.verdict)) throw new Error(`invalid patch: ${detection.verdict}`)
    return detection
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

function commandOf(detector: Detector): [program: string, ...flags: string[]] {
  if (detector.by === 'test') return [`test/${detector.file}`]
  if (detector.by === 'model-check') return ['test/verify/model-checker/main.ts', ...detector.bounds.split(' ')]
  if (detector.by === 'story') return ['test/verify/mutants/detectors/story.ts', '--story', detector.story]
  if (detector.by === 'conformance') return ['test/verify/mutants/detectors/conform.ts', '--runs', detector.runs]
  const { by, ...flags } = detector
  return [
    'test/verify/mutants/detectors/simulate.ts',
    ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
  ]
}

async function run(directory: string, flags: readonly string[], minutes: number): Promise<Output> {
  const args = [join(directory, BUNDLE), ...flags, '--minutes', `${minutes}`]
  const child = spawn(process.execPath, args, { timeout: minutes * 60_000 + GRACE_MS })
  const [text, errors, [code, signal]] = await Promise.all([
    textOf(child.stdout),
    textOf(child.stderr),
    once(child, 'close'),
  ])
  if ((code !== 0 && code !== 1) || text === '') throw new Error(`the detector ended with ${code ?? signal}: ${errors}`)
  return { text, found: code === 1 }
}

/**
 * Runs a test file up to its first failing test. A crash, a hang, a failed hook and a failed system call prove nothing,
 * because the machine may have caused them.
 */
async function tested(
  file: string,
  directory: string,
  patches: readonly Patch[],
  minutes: number,
  isFull = tierOf(file) === 'fast',
): Promise<Detection> {
  const runner = (await moduleOf(join(ROOT, 'test/project/runner/file-main.ts'))) as string
  const child = spawn(process.execPath, [runner, file, join(directory, BUNDLE)], {
    stdio: ['ignore', 'ignore', 'inherit', 'pipe'],
    env: {
      ...process.env,
      // A file that is stopped early cannot remove its temporary files.
      TMPDIR: directory,
      // Even a harmless change alters a transcript, so only an assertion may kill a mutant.
      EPAXOS_TRANSCRIPTS: 'ignore',
      // The patches are only in the bundle, so a test that reads the source must apply them itself.
      EPAXOS_PATCHES: JSON.stringify(patches),
      // Above volume 1, a file runs its loops in full.
      ...(isFull && { EPAXOS_VOLUME: '2' }),
    },
    timeout: minutes * 60_000,
  })
  const exited = once(child, 'exit')
  let started = 0
  try {
    for await (const line of createInterface(child.stdio[3] as Readable)) {
      const event = JSON.parse(line) as TestEvent
      if (event.kind === 'started') started++
      const effort = `${started} tests`
      if (event.kind === 'threw') {
        const verdict = `${event.title}: ${event.message.split('\n')[0]}`
        if (event.syscall !== undefined) throw new Error(`a system call failed, and no check: ${verdict}`)
        return { killed: true, verdict, effort }
      }
      if (event.kind === 'finished') {
        if (event.failed > 0) throw new Error('a hook failed, and no check')
        return { killed: false, verdict: 'no test fails', effort }
      }
    }
    throw new Error(`the test file crashed or timed out in test ${started}`)
  } finally {
    child.kill('SIGKILL')
    await exited
  }
}

/** A violation of the model checker counts if plain replicas, which merge nothing, show it too. */
function checked({ text, found }: Output): Detection {
  const [, verdict = 'no violation'] = /^VIOLATION (.*)$/m.exec(text) ?? []
  const [, replayed = 'not confirmed'] = /^replayed on plain replicas: (.*)$/m.exec(text) ?? []
  const [, states = '0'] = /states (\d+)/.exec(text) ?? []
  const [, seed] = /\(walk of seed (\d+)\)/.exec(text) ?? []
  return {
    killed: found && replayed !== 'not confirmed',
    verdict: verdict.replace(/ \(walk.*/, ''),
    effort: seed === undefined ? `${states} states` : `${seed} walks`,
  }
}

function simulated({ text, found }: Output): Detection {
  return { ...(JSON.parse(text) as Omit<Detection, 'killed'>), killed: found }
}
