/**
 * What tests need besides Node.js. A test whose requirement is missing is reported as skipped, with the reason: it
 * does not pass without having run. In CI the skip is a failure, unless runner/allowed-skips.ts lists it.
 */

import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { availableParallelism, networkInterfaces, tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { findFlatc } from '../../scripts/flatc.mjs'
import { redisBinary } from '../server/redis/real-redis.ts'
import { report } from './events.ts'
import { OLDER_NODE } from './nodes.ts'
import { hasPackages, PACKAGE_DIRECTORIES } from './npm.ts'

type Define = (title: string, body: () => Promise<void> | void) => void

const PTRACE_SCOPE = '/proc/sys/kernel/yama/ptrace_scope'

const PHP_IMPORTS = `
  foreach (['Queue', 'Redis', 'Events'] as $part) require "Illuminate/$part/autoload.php";
  exit(extension_loaded('redis') && class_exists('Predis\\Client') ? 0 : 1);`

/** The prefix of a command line that runs in a process namespace of its own. */
export const IN_PID_NAMESPACE = ['unshare', '--pid', '--fork', '--kill-child', '--mount-proc'] as const

/** The commands of `nft` that create the chain `ip nat output`, for rules that translate destination addresses. */
export const NAT_CHAIN = 'add table ip nat; add chain ip nat output { type nat hook output priority -100; }'

/** `.ci/install campaign` puts Kvrocks here. */
export const KVROCKS = join(import.meta.dirname, '../../.ci/kvrocks/bin/kvrocks')

/** Debian's `libnginx-mod-nchan` puts its module here. */
export const NCHAN_MODULE = '/usr/lib/nginx/modules/ngx_nchan_module.so'

/** Requirements that are more than a program on `PATH`. */
const PROBES: Readonly<Record<string, () => boolean>> = {
  '/proc': () => existsSync('/proc/self/stat'),
  Linux: () => process.platform === 'linux',
  IPv6: () => Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1')),
  'four cores': () => availableParallelism() >= 4,
  'removal of open files': () => process.platform !== 'win32',
  Kvrocks: () => existsSync(KVROCKS),
  Nchan: () => existsSync(NCHAN_MODULE),
  wazero: () => existsSync(join(import.meta.dirname, '../../.ci/go/usr/share/gocode')),
  Wine: () => existsSync(join(import.meta.dirname, '../../.ci/wine/installed')),
  // The tests of test/system/deploy change an engine, so they never use the one that the environment happens to select.
  TEST_DOCKER_HOST: () => Boolean(process.env.TEST_DOCKER_HOST),
  TEST_KUBECONFIG: () => Boolean(process.env.TEST_KUBECONFIG),
  TEST_SYSTEMD_PID: () => Boolean(process.env.TEST_SYSTEMD_PID),
  chromium: () => chromiumPath() !== null,
  flatc: () => findFlatc() !== null,
  'Redis 8': () => redisBinary() !== null,
  'uWebSockets.js': () => loads('uWebSockets.js'),
  'an older Node': () => existsSync(OLDER_NODE),
  ...Object.fromEntries(PACKAGE_DIRECTORIES.map((path) => [`packages of ${path}`, () => hasPackages(path)])),
  'Python applications': () => succeeds('/usr/bin/python3', '-c', 'import django_redis, rq, celery, channels_redis'),
  'Ruby applications': () => succeeds('ruby', '-e', 'require "sidekiq"'),
  'PHP applications': () => succeeds('php', '-r', PHP_IMPORTS),
  strace: () => succeeds('strace', '--seccomp-bpf', '-f', '-o', '/dev/null', 'true'),
  'strace --attach': () => isAvailable('strace') && (process.getuid?.() === 0 || mayTraceSiblings()),
  // The program of the same name on BSD and macOS has other options.
  script: () => succeeds('script', '-qec', 'true', '/dev/null'),
  'mount namespaces': () =>
    succeeds('unshare', '--user', '--map-root-user', '--mount', 'mount', '-t', 'tmpfs', 'none', tmpdir()),
  'loop devices': () => succeeds('unshare', '--mount', 'losetup', '--find'),
  'network namespaces': () => succeeds('unshare', '--net', 'ip', 'link', 'set', 'lo', 'up'),
  'address translation': () => succeeds('unshare', '--net', 'nft', NAT_CHAIN),
  'process namespaces': () => succeeds(...IN_PID_NAMESPACE, 'true'),
}

const known = new Map<string, boolean>()

/** @param requirement a name in `PROBES`, or that of a program on `PATH` */
export function isAvailable(requirement: string): boolean {
  if (!known.has(requirement)) known.set(requirement, PROBES[requirement]?.() ?? findOnPath(requirement) !== null)
  return known.get(requirement) as boolean
}

/** Returns `test` if every requirement is available; otherwise a function that reports its tests as skipped. */
export function requiring(test: Define, ...requirements: readonly string[]): Define {
  return (title, body) => {
    if (canRun(title, ...requirements)) test(title, body)
  }
}

/** Returns whether every requirement of a suite or of a part of a test is available. If not, it reports a skip. */
export function canRun(title: string, ...requirements: readonly string[]): boolean {
  const missing = requirements.filter((requirement) => !isAvailable(requirement))
  if (missing.length > 0) report({ kind: 'skipped', title, missing })
  return missing.length === 0
}

/** Returns the value of `CHROMIUM`, or else the path of `chromium` on `PATH`; null if there is neither. */
export function chromiumPath(): string | null {
  return process.env.CHROMIUM ?? findOnPath('chromium')
}

export function findOnPath(program: string): string | null {
  const paths = (process.env.PATH ?? '').split(delimiter).map((folder) => join(folder, program))
  return paths.find((path) => existsSync(path)) ?? null
}

function succeeds(program: string, ...args: readonly string[]): boolean {
  return spawnSync(program, args, { stdio: 'ignore' }).status === 0
}

function loads(name: string): boolean {
  try {
    createRequire(import.meta.url)(name)
    return true
  } catch {
    return false
  }
}

function mayTraceSiblings(): boolean {
  return !existsSync(PTRACE_SCOPE) || readFileSync(PTRACE_SCOPE, 'utf8').trim() === '0'
}
