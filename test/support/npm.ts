/** The directories that have npm packages of their own, which are not dependencies of epaxos. */
import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { NPM } from '../../scripts/npm.mjs'

const ROOT = join(import.meta.dirname, '../..')

export const PACKAGE_DIRECTORIES = [
  'examples/bullmq',
  'examples/fastify',
  'scripts/extras',
  'scripts/reference',
  'test/system/runtimes',
  'test/server/redis/applications',
  'test/tools/firefox',
] as const

type PackageDirectory = (typeof PACKAGE_DIRECTORIES)[number]

/** Whether the directory has a complete installation that is not older than its lockfile. */
export function hasPackages(directory: PackageDirectory): boolean {
  const modifiedMs = (path: string) => statSync(join(ROOT, directory, path), { throwIfNoEntry: false })?.mtimeMs ?? -1
  // npm writes this file last.
  return modifiedMs('node_modules/.package-lock.json') >= modifiedMs('package-lock.json')
}

/**
 * Installs the packages of a directory, unless it has them. Concurrent installations corrupt each other, so the runner
 * calls this before the first test, and tests only require `packages of DIRECTORY`.
 *
 * @throws Error if the installation fails although the registry is reachable
 */
export function installPackages(directory: PackageDirectory): void {
  if (hasPackages(directory)) return
  console.error(`installing the packages of ${directory}`)
  const [npm, ...args] = [...NPM, 'ci', '--ignore-scripts', '--no-audit', '--no-fund']
  const { status, stderr, error } = spawnSync(npm as string, args, { cwd: join(ROOT, directory), encoding: 'utf8' })
  if (status === 0) return
  const failure = `failed to install the packages of ${directory}`
  if (!/ENOTFOUND|ECONNREFUSED|EAI_AGAIN|ETIMEDOUT/.test(stderr)) throw new Error(`${failure}: ${error ?? stderr}`)
  console.error(`${failure}: the npm registry is unreachable`)
}
