/**
 * Runs TypeScript without a build: `node --import ./scripts/typescript.mjs FILE.ts`. A program and its imports are
 * bundled into one module, cached in build/typescript until a source changes, so the many test processes start in less
 * than half the time that hundreds of modules take. A dynamically imported module has its own copies of the imports
 * that it shares with the program. Programs that are bundled together, as test files are, import shared chunks.
 */
import { execFileSync } from 'node:child_process'
import { registerHooks } from 'node:module'
import { fileURLToPath } from 'node:url'
import { cachedSourceOf } from './typescript-modules.mjs'

const BUNDLER = `process.stdout.write(await (await import(process.argv[1])).bundle([process.argv[2]]))`

/** The hooks are synchronous, and the plugins of esbuild are not, so another process builds a missing bundle. */
function bundled(path) {
  const args = ['--input-type=module', '--eval', BUNDLER, import.meta.resolve('./typescript-modules.mjs'), path]
  const env = { ...process.env, NODE_OPTIONS: '' }
  return execFileSync(process.execPath, args, { env, encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY })
}

process.setSourceMapsEnabled(true)
registerHooks({
  load(url, context, next) {
    if (!url.startsWith('file:') || !url.endsWith('.ts')) return next(url, context)
    const path = fileURLToPath(url)
    return { format: 'module', source: cachedSourceOf(path) ?? bundled(path), shortCircuit: true }
  },
})
