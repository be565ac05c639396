import { execFile, execFileSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from '../../harness/result.ts'

/** `epaxos` stands for its HTTP API. */
type Protocol = 'epaxos' | 'redis' | 'etcd'

const PROGRAM = join(ROOT, 'build', 'load')

/** The load generator needs this in addition to etcd. */
export const COMPILER = { program: 'go', package: 'golang-go golang-etcd-server-dev' }

/** Where Debian installs Go packages. */
const GOPATH = '/usr/share/gocode'

/** The CPU time of a write of epaxos falls during the first 50,000, while Node.js compiles the hot code. */
export const WARM_WRITES = 100_000

export function canBuildLoad(): boolean {
  try {
    execFileSync(COMPILER.program, ['version'], { stdio: 'ignore' })
    return existsSync(join(GOPATH, 'src/go.etcd.io/etcd'))
  } catch {
    return false
  }
}

export function buildLoad(): void {
  buildGo('load')
}

/** Compiles a program of this directory, and returns its path. */
export function buildGo(name: 'load' | 'relay'): string {
  const program = join(ROOT, 'build', name)
  mkdirSync(join(ROOT, 'build'), { recursive: true })
  execFileSync('go', ['build', '-o', program, join(import.meta.dirname, `${name}.go`)], {
    stdio: 'inherit',
    env: { ...process.env, GO111MODULE: 'off', GOPATH },
  })
  return program
}

/** Sends single requests with `load.go`; returns their latencies in ms. */
export async function runLoad(
  system: Protocol,
  at: readonly string[],
  flags: Readonly<Record<string, number>>,
): Promise<number[]> {
  const args = Object.entries({ system, at: at.join(), ...flags }).map(([flag, value]) => `-${flag}=${value}`)
  const { stdout } = await promisify(execFile)(PROGRAM, args, { maxBuffer: 1 << 28 })
  return JSON.parse(stdout) as number[]
}

/** Sends at least {@link WARM_WRITES} writes, each as soon as its connection is free. */
export async function warmUp(system: Protocol, at: readonly string[], connections: number): Promise<void> {
  for (let writes = 0; writes < WARM_WRITES;) {
    const { length } = await runLoad(system, at, { connections, seconds: 4 })
    if (length === 0) throw new Error(`${system} acknowledged no write during its warm-up`)
    writes += length
  }
}
