import { type ChildProcess, spawn } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { isRunning } from '../../support/running.ts'
import { until } from '../../support/until.ts'

/** Between the output of a script and the commands that failed in it, and after these. */
const MARK = '\0'

/** Notes which command failed, unless the script handles that itself: `command || …`. */
const START = [
  'exec 2>&1',
  `noteFailure() { [[ $2 = *'"$script"'* ]] || failed+="$2 ended with exit code $1"$'\\n'; }`,
  `trap 'noteFailure "$?" "$BASH_COMMAND"' ERR`,
]

/** A terminal with a shell that lives as long as it. */
export class Terminal {
  readonly #shell: ChildProcess
  #output = ''

  constructor(cwd: string, env: NodeJS.ProcessEnv) {
    this.#shell = spawn('bash', ['--noprofile', '--norc'], { cwd, env, stdio: ['pipe', 'pipe', 'ignore'] })
    this.#shell.stdout?.setEncoding('utf8').on('data', (text) => {
      this.#output += text
    })
    this.#shell.stdin?.write(`${START.join('\n')}\n`)
  }

  /** The output of the last script so far. */
  get output(): string {
    return this.#output.split(MARK)[0] as string
  }

  /** What failed in the last script; null while it runs. */
  get failed(): string | null {
    const [, failed, end] = this.#output.split(MARK)
    return end === undefined ? null : (failed as string)
  }

  /** Starts a script from a file, so that its commands cannot read the following ones from stdin. */
  run(file: string): void {
    this.#output = ''
    this.#shell.stdin?.write(`failed=; script='${file}'; . "$script" </dev/null; printf '\\0%s\\0' "$failed"\n`)
  }

  /** Presses Ctrl-C if the last script still runs. */
  async interrupt(): Promise<void> {
    if (this.failed !== null) return
    await end(descendantsOf(this.#shell.pid as number), 'SIGINT')
    await until(() => this.failed !== null, 'the end of an interrupted script')
  }

  /** Kills the shell and all processes that it started. */
  async close(): Promise<void> {
    const shell = this.#shell.pid as number
    await end([shell, ...descendantsOf(shell)], 'SIGKILL')
  }
}

async function end(pids: readonly number[], signal: NodeJS.Signals): Promise<void> {
  for (const pid of pids) {
    try {
      process.kill(pid, signal)
    } catch {
      // The process has just exited.
    }
  }
  await until(() => !pids.some(isRunning), `the end of ${pids}`)
}

function descendantsOf(ancestor: number): number[] {
  const parents = new Map(readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? parentOf(Number(name)) : [])))
  const isBelow = (pid: number | undefined): boolean =>
    pid !== undefined && (parents.get(pid) === ancestor || isBelow(parents.get(pid)))
  return [...parents.keys()].filter(isBelow)
}

/** The process and its parent; nothing if it has just ended. */
function parentOf(pid: number): [number, number][] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    return [[pid, Number(stat.slice(stat.lastIndexOf(')') + 4).split(' ')[0])]]
  } catch {
    return []
  }
}
