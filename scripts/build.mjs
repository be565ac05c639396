/**
 * Builds dist/: the `epaxos` command (dist/cli and dist/pages), and the library with its type declarations, unless
 * the sources did not change. dist/ is replaced atomically, so that a running process never sees a partial build.
 * As the script `prepare`, it also runs at `npm ci`, `npm pack` and an install from a git URL. Progress goes to stderr,
 * because `npm pack --json` uses stdout.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { hashOf } from './hash.mjs'
import { reachableFrom } from './reachable.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const dist = join(root, 'dist')

const SOURCES = [
  ...['src', 'package-lock.json', 'tsconfig.json', 'tsconfig.build.json'],
  ...['build.mjs', 'bundle.mjs', 'reachable.mjs', 'live-page.mjs', 'playground'].map((name) => `scripts/${name}`),
]

const ENTRY_POINTS = ['index', 'client/index', 'consensus/index', 'core/index', 'core/engine/index', 'testing/index']

/** For a global install from a git URL, npm runs `prepare` without them. */
const NO_TOOLS = `cannot build epaxos without its devDependencies.
In a clone, run npm ci --include=dev; after that, npm ci --omit=dev works too.
To install globally, use the tarball of npm pack instead of a git URL.`

const engine = join(root, 'src/core/engine/generated/engine-wasm.ts')
if (!existsSync(engine) || !readFileSync(engine, 'utf8').includes(hashOf(['assembly', 'asconfig.json']))) {
  await told('engine', () => run('scripts/build-wasm.mjs'))
}
await updateDist()
// `npm start` replaces its shell with `exec`, so that the cluster receives npm's signals. cmd.exe lacks that command.
if (process.platform === 'win32') writeFileSync(join(root, 'node_modules/.bin/exec.cmd'), '@%*\r\n')

/** Replaces dist/, unless it exists and was built from the same sources. */
async function updateDist() {
  const stampFile = join(root, 'build/dist.stamp')
  const stamp = hashOf(SOURCES)
  const isBuilt = [join(dist, 'cli/main.js'), join(dist, 'index.js'), stampFile].every((path) => existsSync(path))
  if (isBuilt && readFileSync(stampFile, 'utf8') === stamp) return
  const fresh = join(root, `build/dist-${process.pid}`)
  const old = `${fresh}-old`
  try {
    // An interrupted build may have had the same process id.
    rmSync(fresh, { recursive: true, force: true })
    mkdirSync(fresh, { recursive: true })
    await told('program and the library', () => buildBoth(fresh))
    if (existsSync(dist)) renameSync(dist, old)
    renameSync(fresh, dist)
    writeFileSync(stampFile, stamp)
  } finally {
    rmSync(fresh, { recursive: true, force: true })
    rmSync(old, { recursive: true, force: true })
  }
}

async function told(name, make) {
  if (!existsSync(join(root, 'node_modules/typescript'))) {
    console.error(NO_TOOLS)
    process.exit(1)
  }
  process.stderr.write(`building the ${name} … `)
  const startedAt = performance.now()
  await make()
  process.stderr.write(`${((performance.now() - startedAt) / 1000).toFixed(1)} s\n`)
}

/** Builds them side by side. If one fails, it still waits for the other, which writes to the same directory. */
async function buildBoth(folder) {
  const builds = [buildDeclarations(folder), buildCode(folder)]
  await Promise.allSettled(builds)
  await Promise.all(builds)
}

async function buildCode(folder) {
  // With nothing to build, loading the bundlers would delay the start, and fail `npm ci --omit=dev`.
  const { bundle } = await import('./bundle.mjs')
  const { livePage } = await import('./live-page.mjs')
  const { playgroundPage } = await import('./playground/page.mjs')
  const [live, playground] = await Promise.all([
    livePage(root),
    playgroundPage(root),
    bundle(root, ENTRY_POINTS, folder),
  ])
  mkdirSync(join(folder, 'pages'))
  writeFileSync(join(folder, 'pages/live.html'), live)
  writeFileSync(join(folder, 'pages/playground.html'), playground)
  const [, hex] = /engineWasm: string =\s+'(.+)'/.exec(readFileSync(engine, 'utf8'))
  writeFileSync(join(folder, 'engine.wasm'), Buffer.from(hex, 'hex'))
  cpSync(join(root, 'src/core/engine/generated/engine-vectors.json'), join(folder, 'engine-vectors.json'))
}

async function buildDeclarations(folder) {
  // `npm run check` checks these types, which takes most of the compiler's time.
  await run('node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json', '--noCheck', '--outDir', folder)
  dropHiddenTypes(folder)
  // The import is a compiled module in workerd, where it is needed.
  const declaration = 'declare const compiled: WebAssembly.Module\nexport default compiled\n'
  writeFileSync(join(folder, 'engine.wasm.d.ts'), declaration)
}

/** Keeps only the declarations that are reachable from the entry points: the others cannot be imported. */
function dropHiddenTypes(folder) {
  const kept = reachableFrom(ENTRY_POINTS.map((name) => join(folder, `${name}.d.ts`)))
  for (const name of readdirSync(folder, { recursive: true })) {
    const path = join(folder, name)
    if (name.endsWith('.d.ts') && !kept.has(path)) rmSync(path)
  }
}

async function run(...args) {
  const [status] = await once(spawn(process.execPath, args, { cwd: root, stdio: ['ignore', 2, 2] }), 'exit')
  if (status !== 0) throw new Error(`${args.join(' ')} failed`)
}
