import { AsyncLocalStorage } from 'node:async_hooks'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { until } from './until.ts'

/** The package's command, as published. */
export const PROGRAM = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

/**
 * The processes of test files share their compiled code, which takes a tenth off a replica's startup time. Those of
 * benchmarks and other measurements start as a user's do.
 */
const COMPILE_CACHE = globalThis.EPAXOS_ON_TEST_EVENT && {
  NODE_COMPILE_CACHE: fileURLToPath(new URL('../../build/compile-cache', import.meta.url)),
}

export interface CliOptions {
  /** Added to the environment, which otherwise has no variable of this package. */
  readonly env?: Readonly<Record<string, string>>
  readonly cwd?: string
  /** Runs it in a process group of its own, like a command in a shell: see {@link Cli.signalGroup}. */
  readonly group?: boolean
  /** Opens a channel for messages to a Node program. Its output then goes to that of the test. */
  readonly ipc?: boolean
}

export interface CliResult {
  /** Null if a signal ended it. */
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/**
 * Returns the environment without this package's variables, some of which are for the tests, and without the extra
 * certificates that Node.js would read at each start: no test needs them, and they take a tenth of a replica's startup
 * time. Warm-up is disabled.
 */
export function plainEnvironment(): NodeJS.ProcessEnv {
  const others = Object.entries(process.env).filter(([name]) => !/^(EPAXOS_|NODE_EXTRA_CA_CERTS$)/.test(name))
  return { ...Object.fromEntries(others), EPAXOS_WARM_UP_MS: '0', ...COMPILE_CACHE }
}

const running = new Set<Cli>()

/** The processes started by the current {@link withFolder} body; other bodies may run concurrently. */
const started = new AsyncLocalStorage<Cli[]>()

/** A CLI process and its output. */
export class Cli {
  readonly process: ChildProcess
  stdout = ''
  stderr = ''
  readonly #end: Promise<void>

  /** Starts `epaxos` with the arguments, or another program if one is given. */
  constructor(
    args: readonly string[],
    { env = {}, cwd, group = false, ipc = false }: CliOptions = {},
    program: readonly string[] = [],
  ) {
    const line = program.length > 0 ? [...program, ...args] : [process.execPath, PROGRAM, ...args]
    if (line.includes(PROGRAM) && !existsSync(PROGRAM)) throw new Error('dist/ is missing: npm run build')
    const [file, ...rest] = line
    this.process = spawn(file as string, rest, {
      stdio: ipc ? ['ignore', 'inherit', 'inherit', 'ipc'] : ['ignore', 'pipe', 'pipe'],
      env: { ...plainEnvironment(), ...env },
      detached: group,
      ...(cwd === undefined ? {} : { cwd }),
    })
    this.process.stdout?.setEncoding('utf8').on('data', (text) => {
      this.stdout += text
    })
    this.process.stderr?.setEncoding('utf8').on('data', (text) => {
      this.stderr += text
    })
    running.add(this)
    started.getStore()?.push(this)
    this.#end = new Promise((resolve) => {
      this.process.once('close', () => {
        running.delete(this)
        resolve()
      })
    })
  }

  get pid(): number {
    return this.process.pid as number
  }

  get ended(): boolean {
    return !running.has(this)
  }

  /** The parsed lines of stderr; all of them are JSON. */
  get logs(): Record<string, unknown>[] {
    return this.stderr
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as Record<string, unknown>)
  }

  /** Resolves with the match as soon as stdout matches; rejects if the process ends first. */
  async says(pattern: RegExp): Promise<RegExpExecArray> {
    await until(() => pattern.test(this.stdout) || this.ended, `stdout to match ${pattern}`)
    const match = pattern.exec(this.stdout)
    if (match === null) throw new Error(`exited without printing ${pattern}:\n${this.stdout}\n${this.stderr}`)
    return match
  }

  async exited(): Promise<CliResult> {
    await this.#end
    return { code: this.process.exitCode, stdout: this.stdout, stderr: this.stderr }
  }

  /** Signals the process and, if it has a group of its own, the whole group. Windows can only kill them. */
  signalGroup(signal: NodeJS.Signals): void {
    if (process.platform === 'win32') spawnSync('taskkill', ['/t', '/f', '/pid', `${this.pid}`])
    else process.kill(-this.pid, signal)
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<CliResult> {
    this.process.kill(signal)
    return await this.exited()
  }
}

/** Runs the CLI to completion. */
export async function runCli(args: readonly string[], options?: CliOptions): Promise<CliResult> {
  return await new Cli(args, options).exited()
}

/** Kills all CLI processes that are still running. */
export async function killAllCli(): Promise<void> {
  await Promise.all([...running].map((cli) => cli.kill()))
}

/** Runs `body` with a temporary directory, then kills the processes it started and removes the directory. */
export async function withFolder<T>(body: (folder: string) => Promise<T>): Promise<T> {
  const folder = await mkdtemp(join(tmpdir(), 'epaxos-cli-'))
  const own: Cli[] = []
  try {
    return await started.run(own, () => body(folder))
  } finally {
    await Promise.all(own.map((cli) => (cli.ended ? null : cli.kill())))
    await rm(folder, { recursive: true, force: true })
  }
}
