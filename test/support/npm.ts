import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '../..')

/**
 * Installs the dependencies of a directory that has its own lockfile, unless they are installed already.
 *
 * @param directory relative to the root of the repository
 * @returns false if the npm registry is unreachable
 * @throws Error if the installation fails for another reason
 */
export function installPackages(directory: string): boolean {
  const cwd = join(ROOT, directory)
  // npm writes this file last.
  if (existsSync(join(cwd, 'node_modules/.package-lock.json'))) return true
  const flags = ['--ignore-scripts', '--no-audit', '--no-fund']
  const { status, stderr } = spawnSync('npm', ['ci', ...flags], { cwd, encoding: 'utf8' })
  if (status === 0) return true
  if (!/ENOTFOUND|ECONNREFUSED|EAI_AGAIN|ETIMEDOUT/.test(stderr)) throw new Error(stderr.slice(0, 1000))
  console.log(`skipped, needs the npm registry: the tests that use ${directory}`)
  return false
}
