import { moduleOf } from '../../scripts/typescript-modules.mjs'

/**
 * Returns the Node.js arguments that run a TypeScript program as a cached bundle, which starts in half the CPU time of
 * the loader. A program that fails to bundle reports the error when it runs.
 */
export async function programLine(path: string): Promise<readonly string[]> {
  const module = await moduleOf(path).catch(() => null)
  return module === null ? [...process.execArgv, path] : ['--enable-source-maps', module]
}
