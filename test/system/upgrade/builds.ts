import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build } from 'esbuild'

const ROOT = join(import.meta.dirname, '../../..')

const NPM_FLAGS = ['--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund']

/** What remains of a commit after it is built. */
const KEPT = ['dist', 'src', 'node_modules', 'package.json']

/** The start of a command line that runs `epaxos`. */
export type Program = readonly string[]

/** A built package. */
export interface Build {
  /** The directory that contains `dist/`. */
  readonly folder: string
  readonly program: Program
  /** Imports an entry point by its path below `dist/`. */
  load<Module>(path: string): Promise<Module>
  /**
   * Returns all exports of these modules, which are given by their paths below `src/`. It reaches what the bundled
   * entry points hide. The modules share their imports with each other, but not with the result of {@link load}.
   */
  loadSources<Exports>(...paths: string[]): Promise<Exports>
}

export const WORKING_TREE = buildIn(ROOT)

function buildIn(folder: string): Build {
  return {
    folder,
    program: [process.execPath, join(folder, 'dist/cli/main.js')],
    load: (path) => import(pathToFileURL(join(folder, 'dist', path)).href),
    loadSources: (...paths) => importSources(folder, paths),
  }
}

async function importSources<Exports>(folder: string, paths: readonly string[]): Promise<Exports> {
  const contents = paths.map((path) => `export * from './src/${path}'`).join('\n')
  // The bundle is below the build, so that it imports the packages of that build.
  const outfile = join(folder, 'build', `sources-${randomUUID()}.js`)
  const stdin = { contents, resolveDir: folder }
  await build({ stdin, outfile, bundle: true, format: 'esm', platform: 'node', packages: 'external' })
  return import(pathToFileURL(outfile).href).finally(() => rmSync(outfile))
}

/**
 * Builds a commit with its own scripts and dependencies, unless `build/commits` has it already. Processes may do so
 * concurrently: a build appears there only when it is complete, and the first one stays.
 *
 * @param commit a full hash
 * @throws Error if the commit is not an ancestor of `HEAD`, as in a shallow clone
 */
export function buildOf(commit: string): Build {
  if (spawnSync('git', ['merge-base', '--is-ancestor', commit, 'HEAD'], { cwd: ROOT }).status !== 0)
    throw new Error(`commit ${commit} not found in the history of HEAD: use a full clone, or run git fetch --unshallow`)
  const folder = join(ROOT, 'build/commits', commit)
  if (existsSync(folder)) {
    if (KEPT.every((name) => existsSync(join(folder, name)))) return buildIn(folder)
    rmSync(folder, { recursive: true, force: true })
  }
  mkdirSync(dirname(folder), { recursive: true })
  const fresh = mkdtempSync(`${folder}-`)
  try {
    run(ROOT, 'git', 'archive', '--output', join(fresh, 'source.tar'), commit)
    run(fresh, 'tar', '-xf', 'source.tar')
    run(fresh, 'npm', 'ci', ...NPM_FLAGS)
    run(fresh, 'npm', 'run', 'build')
    run(fresh, 'npm', 'prune', '--omit', 'dev', ...NPM_FLAGS)
    for (const name of readdirSync(fresh)) {
      if (!KEPT.includes(name)) rmSync(join(fresh, name), { recursive: true })
    }
    renameSync(fresh, folder)
  } catch (error) {
    if (!existsSync(folder)) throw error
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
