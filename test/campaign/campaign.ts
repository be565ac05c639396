/** Runs parts of the campaign, one after another. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'

/** A TypeScript program that must exit with 0. */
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

/** Runs all parts, even after a failure, and then prints their results. Resolves with the number that failed. */
export async function runParts(parts: readonly Part[], seed: number, print: (line: string) => void): Promise<number> {
  const origin = `commit ${commit()}, seed ${seed}, Node ${process.versions.node}`
  const results: string[] = []
  let failed = 0
  for (const { name, steps } of parts) {
    print(`\n== ${name}: ${origin}`)
    const startedAt = performance.now()
    let ok = true
    for (const step of steps) if (!(await passes(step, seed))) ok = false
    if (!ok) failed++
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(0).padStart(5)
    const result = ok ? `ok      ${name}` : `FAILED  ${name}: npm run campaign -- ${name} --seed ${seed}`
    results.push(`${seconds} s  ${result}`)
  }
  print([`\n== Parts: ${origin}`, ...results].join('\n'))
  return failed
}

async function passes({ program, args, env, launcher = [] }: Step, seed: number): Promise<boolean> {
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
  return code === 0
}

/** Returns the abbreviated hash of the checked-out commit, marked if the tree has changes. */
export function commit(): string {
  const { status, stdout } = spawnSync('git', ['describe', '--always', '--dirty', '--exclude=*'], { encoding: 'utf8' })
  return status === 0 ? stdout.trim() : 'unknown'
}
