import { execFile, execFileSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from '../../harness/result.ts'

const PROGRAM = join(ROOT, 'build', 'load')

/** The load generator needs this in addition to etcd. */
export const COMPILER = { program: 'go', package: 'golang-go golang-etcd-server-dev' }

/** Where Debian installs Go packages. */
const GOPATH = '/usr/share/gocode'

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
  system: 'epaxos' | 'redis' | 'etcd',
  at: readonly string[],
  flags: Readonly<Record<string, number>>,
): Promise<number[]> {
  const args = Object.entries({ system, at: at.join(), ...flags }).map(([flag, value]) => `-${flag}=${value}`)
  const { stdout } = await promisify(execFile)(PROGRAM, args, { maxBuffer: 1 << 28 })
  return JSON.parse(stdout) as number[]
}
