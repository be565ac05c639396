/**
 * The packages of this directory, which `npm ci` leaves out because neither a replica nor the fast tests need them.
 * The first use installs them. `paths` in tsconfig.json lets other directories import their types.
 */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { hasPackages, installPackages } from '../../test/support/npm.ts'

interface Extras {
  echarts: typeof import('echarts')
  'hdr-histogram-js': typeof import('hdr-histogram-js')
  'playwright-core': typeof import('playwright-core')
  yaml: typeof import('yaml')
  'z3-solver': typeof import('z3-solver')
}

/**
 * Installs the packages unless they are there. Call it before you start several processes that use them.
 * @throws Error if they cannot be installed
 */
export function installExtras(): void {
  installPackages('scripts/extras')
  if (!hasPackages('scripts/extras')) throw new Error('the packages of scripts/extras need the npm registry once')
}

/** Loads a library. Throws like {@link installExtras}. */
export function extra<Name extends keyof Extras>(name: Name): Extras[Name] {
  installExtras()
  return createRequire(import.meta.url)(name)
}

/** Returns the path of a program, such as `c8/bin/c8.js`. Throws like {@link installExtras}. */
export function extraProgram(path: string): string {
  installExtras()
  return join(import.meta.dirname, 'node_modules', path)
}
