/**
 * `npm run coverage [-- OPTION… WORD…]`: runs the fast and the slow tier, and lists the lines and branches of
 * `src/core` that never ran. It takes the arguments of `npm test`, and exits as that does: there is no threshold.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join, relative, sep } from 'node:path'
import { pathToFileURL } from 'node:url'
import { moduleOf } from '../../../scripts/typescript-modules.mjs'
import { merge } from './merge.ts'
import type { Recording } from './record.ts'

const ROOT = join(import.meta.dirname, '../../..')
const CORE = join(ROOT, 'src/core', sep)
const DIRECTORY = join(ROOT, 'build/coverage')

rmSync(DIRECTORY, { recursive: true, force: true })
mkdirSync(DIRECTORY, { recursive: true })
const args = [...process.execArgv, join(ROOT, 'test/run.ts'), '--tiers', 'fast,slow', ...process.argv.slice(2)]
const env = { ...process.env, EPAXOS_COVERAGE: DIRECTORY }
process.exitCode = spawnSync(process.execPath, args, { env, stdio: 'inherit' }).status ?? 1

const recordings = readdirSync(DIRECTORY).map((name) => JSON.parse(readFileSync(join(DIRECTORY, name), 'utf8')))
// The bundle of a test omits what the test cannot call, so the shipped programs supply the rest of the code.
for (const program of ['src/cli/main.ts', 'src/core/index.ts']) {
  const url = pathToFileURL((await moduleOf(join(ROOT, program))) as string).href
  recordings.push({ [url]: [[0, Number.POSITIVE_INFINITY]] } satisfies Recording)
}

const files = merge(recordings, CORE)
console.log('\nNever reached:')
for (const { path, gaps } of files) {
  for (const { firstLine, lastLine, text } of gaps)
    console.log(`${relative(ROOT, path)}:${firstLine}${lastLine > firstLine ? `-${lastLine}` : ''}  ${text}`)
}
console.log('\nLines of which every branch ran:')
const partOf = (path: string) => relative(CORE, path).split(sep)[0]
for (const part of new Set(files.map(({ path }) => partOf(path)))) {
  const own = files.filter(({ path }) => partOf(path) === part)
  const sum = (name: 'lines' | 'reachedLines') => own.reduce((total, file) => total + file[name], 0)
  const percent = ((100 * sum('reachedLines')) / sum('lines')).toFixed(1)
  console.log(`src/core/${part}: ${sum('reachedLines')} of ${sum('lines')} (${percent} %)`)
}
