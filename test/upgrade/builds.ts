import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'

const ROOT = join(import.meta.dirname, '../..')

const NPM_FLAGS = ['--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund']

/** The start of a command line that runs `epaxos`. */
export type Program = readonly string[]

/** A built package. */
export interface Build {
  readonly program: Program
  /** Imports a module by its path below `dist/`. */
  load<Module>(path: string): Promise<Module>
}

export const WORKING_TREE = buildIn(ROOT)

function buildIn(folder: string): Build {
  return {
    program: [process.execPath, join(folder, 'dist/cli/main.js')],
    load: (path) => import(pathToFileURL(join(folder, 'dist', path)).href),
  }
}

/**
 * Builds a commit with its own scripts and dependencies, unless `build/commits` has it already.
 *
 * @param commit a full hash
 * @throws Error if the commit is not an ancestor of `HEAD`, as in a shallow clone
 */
export function buildOf(commit: string): Build {
  if (spawnSync('git', ['merge-base', '--is-ancestor', commit, 'HEAD'], { cwd: ROOT }).status !== 0)
    throw new Error(`commit ${commit} not found in the history of HEAD: use a full clone, or run git fetch --unshallow`)
  const folder = join(ROOT, 'build/commits', commit)
  if (existsSync(folder)) return buildIn(folder)
  mkdirSync(dirname(folder), { recursive: true })
  const fresh = mkdtempSync(`${folder}-`)
  try {
    run(ROOT, 'git', 'archive', '--output', join(fresh, 'source.tar'), commit)
    run(fresh, 'tar', '-xf', 'source.tar')
    run(fresh, 'npm', 'ci', ...NPM_FLAGS)
    run(fresh, 'npm', 'run', 'build')
    run(fresh, 'npm', 'prune', '--omit', 'dev', ...NPM_FLAGS)
    for (const name of readdirSync(fresh)) {
      if (!['dist', 'node_modules', 'package.json'].includes(name)) rmSync(join(fresh, name), { recursive: true })
    }
    renameSync(fresh, folder)
  } finally {
    rmSync(fresh, { recursive: true, force: true })
  }
  return buildIn(folder)
}

function run(cwd: string, program: string, ...args: string[]): void {
  const { status, stderr, error } = spawnSync(program, args, { cwd, encoding: 'utf8' })
  if (status !== 0) throw new Error(`${program} ${args.join(' ')} failed: ${error ?? stderr}`)
}

/** Bundles a copy of the project once, with the copy's own scripts, for all of its starts. */
export async function programOf(copy: string): Promise<Program> {
  const { moduleOf } = await import(join(copy, 'scripts/typescript-modules.mjs'))
  return [process.execPath, '--enable-source-maps', await moduleOf(join(copy, 'src/cli/main.ts'))]
}
