/**
 * What tests need besides Node.js. A test whose requirement is missing is reported as skipped, with the reason: it
 * neither fails nor passes without having run.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { redisBinary } from '../server/redis/real-redis.ts'

type Define = (title: string, body: () => Promise<void> | void) => void

const PTRACE_SCOPE = '/proc/sys/kernel/yama/ptrace_scope'

/** The prefix of a command line that runs in a process namespace of its own. */
export const IN_PID_NAMESPACE = ['unshare', '--pid', '--fork', '--kill-child', '--mount-proc'] as const

/** Requirements that are more than a program on `PATH`. */
const PROBES: Readonly<Record<string, () => boolean>> = {
  '/proc': () => existsSync('/proc/self/stat'),
  'Redis 8': () => redisBinary() !== null,
  strace: () => succeeds('strace', '-f', '-o', '/dev/null', 'true'),
  'strace --attach': () => isAvailable('strace') && (process.getuid?.() === 0 || mayTraceSiblings()),
  // The program of the same name on BSD and macOS has other options.
  script: () => succeeds('script', '-qec', 'true', '/dev/null'),
  'mount namespaces': () =>
    succeeds('unshare', '--user', '--map-root-user', '--mount', 'mount', '-t', 'tmpfs', 'none', tmpdir()),
  'process namespaces': () => succeeds(...IN_PID_NAMESPACE, 'true'),
}

const known = new Map<string, boolean>()

/** @param requirement a name in `PROBES`, or that of a program on `PATH` */
export function isAvailable(requirement: string): boolean {
  if (!known.has(requirement)) known.set(requirement, PROBES[requirement]?.() ?? isOnPath(requirement))
  return known.get(requirement) as boolean
}

/** Returns `test` if every requirement is available; otherwise a function that defines skipped tests. */
export function requiring(test: Define & { skip: Define }, ...requirements: readonly string[]): Define {
  const missing = requirements.filter((requirement) => !isAvailable(requirement))
  if (missing.length === 0) return test
  return (title, body) => {
    console.log(`skipped, needs ${missing.join(' and ')}: ${title}`)
    test.skip(title, body)
  }
}

function isOnPath(program: string): boolean {
  return (process.env.PATH ?? '').split(delimiter).some((folder) => existsSync(join(folder, program)))
}

function succeeds(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0
}

function mayTraceSiblings(): boolean {
  return !existsSync(PTRACE_SCOPE) || readFileSync(PTRACE_SCOPE, 'utf8').trim() === '0'
}
