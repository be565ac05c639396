/** Runs parts of the campaign, one after another. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'

/** The exit code of a step that ran to its end, and had only failures that docs/guarantees.md lists. */
export const KNOWN_FAILURE = 75

/** From the worst to the best. A part has the worst verdict of its steps. */
const VERDICTS = ['FAILED', 'known', 'ok'] as const
export type Verdict = (typeof VERDICTS)[number]

/** A TypeScript program that must exit with 0, or with {@link KNOWN_FAILURE}. */
export interface Step {
  readonly program: string
  readonly args: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** The start of the command line, up to and including `node`; by default, the Node that runs the campaign. */
  readonly launcher?: readonly string[]
}

export interface Part {
  readonly name: string
  readonly summary: string
  /** An environment variable that names data from outside the repository, without which the part cannot run. */
  readonly variable?: string
  readonly steps: readonly Step[]
}

/** A step that runs this long is considered hung. */
const TIMEOUT_MS = 2 * 3_600_000

/** Runs all parts, even after a failure, and then prints their results. Resolves with the verdict of each. */
export async function runParts(
  parts: readonly Part[],
  seed: number,
  print: (line: string) => void,
): Promise<Verdict[]> {
  const origin = `commit ${commit()}, seed ${seed}, Node ${process.versions.node}`
  const results: string[] = []
  const verdicts: Verdict[] = []
  for (const { name, steps } of parts) {
    print(`\n== ${name}: ${origin}`)
    const startedAt = performance.now()
    const ofSteps = new Set<Verdict>()
    for (const step of steps) ofSteps.add(await runStep(step, seed))
    const verdict = VERDICTS.find((verdict) => ofSteps.has(verdict)) ?? 'ok'
    verdicts.push(verdict)
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(0).padStart(5)
    const repeat = verdict === 'ok' ? '' : `: npm run campaign -- ${name} --seed ${seed}`
    results.push(`${seconds} s  ${verdict.padEnd(8)}${name}${repeat}`)
  }
  print([`\n== Parts: ${origin}`, ...results].join('\n'))
  return verdicts
}

async function runStep({ program, args, env, launcher = [] }: Step, seed: number): Promise<Verdict> {
  const [file = process.execPath, ...before] = launcher
  const child = spawn(file, [...before, ...process.execArgv, program, ...args], {
    stdio: ['ignore', 'inherit', 'inherit'],
    // As in CI, a missing program fails the step: a part must not pass without having run.
    env: { ...process.env, ...env, CI: 'true', EPAXOS_SEED: String(seed) },
    timeout: TIMEOUT_MS,
  })
  const stop = () => {
    child.kill()
    process.exit(1)
  }
  process.once('SIGTERM', stop)
  const [code] = await once(child, 'exit')
  process.off('SIGTERM', stop)
  if (code === KNOWN_FAILURE) return 'known'
  return code === 0 ? 'ok' : 'FAILED'
}

/** Returns the abbreviated hash of the checked-out commit, marked if the tree has changes. */
export function commit(): string {
  const { status, stdout } = spawnSync('git', ['describe', '--always', '--dirty', '--exclude=*'], { encoding: 'utf8' })
  return status === 0 ? stdout.trim() : 'unknown'
}
