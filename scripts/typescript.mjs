/**
 * Runs TypeScript without a build: `node --import ./scripts/typescript.mjs FILE.ts`. A program and its imports are
 * bundled into one module, cached in build/typescript until a source changes, so the many test processes start in less
 * than half the time that hundreds of modules take. A dynamically imported module has its own copies of the imports
 * that it shares with the program. Programs that are bundled together, as test files are, import shared chunks.
 */
import { register } from 'node:module'

process.setSourceMapsEnabled(true)
// Node.js 26 deprecates `register`, but Node.js 20 lacks its replacement. Tests expect nothing on stderr.
const { noDeprecation } = process
Reflect.set(process, 'noDeprecation', true)
register('./typescript-hooks.mjs', import.meta.url)
Reflect.set(process, 'noDeprecation', noDeprecation)
