/**
 * Fails if a layer of `src` imports from a layer that it must not depend on; type imports count. Lists each such import
 * and exits with 1. `node scripts/layers.mjs [DIR]`; without DIR, it checks this project. (Import cycles are detected
 * by biome.json.)
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, posix } from 'node:path'
import { fileURLToPath } from 'node:url'

const within = (folder, ...names) => names.map((name) => `${folder}/${name}`)
const consensus = (...names) => within('consensus', ...names)

/** Every file may import these. They import nothing. */
const COMMON = consensus('errors.ts', 'runtime.ts', 'version.ts')

const NODE = ['node:*', 'node:*/**']

const CORE = consensus('engine', 'protocol', 'execution')

/** The parts of `src/store` that need Node. A layer that may import the store must name these to import them. */
const STORE_ON_NODE = within('store', 'lua', 'replica.ts', 'requests.ts')

const BELOW_NODE = [...CORE, ...consensus('codec', 'system', 'tls', 'transport', 'storage', 'metrics', 'trace')]

/**
 * The shared files of `src/consensus/node` that each of its subdirectories may import. The other files there import the
 * subdirectories.
 */
const NODE_SHARED = within('consensus/node', 'clock.ts', 'logger.ts', 'turn-part.ts', 'requests.ts')

const nodePart = (...others) => [[...BELOW_NODE, ...NODE_SHARED, ...within('consensus/node', ...others)], NODE]

const STORE = [...CORE, 'store']
const DASHBOARD = [...STORE, 'consensus/trace', 'tools/planner', 'tools/dashboard']
const PLAYGROUND = [...DASHBOARD, 'tools/playground']
const SERVER = [...consensus('execution', 'transport', 'node'), 'store', 'store/requests.ts', 'server/auth']
const HTTP = [...SERVER, ...consensus('codec', 'metrics', 'trace'), 'client', 'tools/dashboard']

/**
 * The layers, innermost first, each with the parts of `src` and the packages that it may import. The last entry that
 * contains a file applies to it. The layers without packages also run in browsers. `src/index.ts` and `src/cli` may
 * import everything, and nothing imports them.
 */
const LAYERS = {
  consensus: [[]],
  'consensus/engine': [[]],
  'consensus/protocol': [consensus('engine')],
  'consensus/execution': [consensus('engine', 'protocol')],
  'consensus/trace': [CORE],
  'consensus/codec': [CORE, ['flatbuffers']],
  'consensus/system': [[], NODE],
  'consensus/tls': [[], [...NODE, '@peculiar/x509', 'reflect-metadata']],
  'consensus/transport': [consensus('protocol', 'codec', 'system', 'tls'), [...NODE, 'ws', 'uWebSockets.js']],
  'consensus/storage': [
    [...CORE, ...consensus('codec', 'system')],
    [...NODE, 'lmdb'],
  ],
  'consensus/metrics': [[], ['prom-client']],
  'consensus/node': [BELOW_NODE, NODE],
  'consensus/node/identity': nodePart(),
  'consensus/node/checkpoints': nodePart('identity'),
  'consensus/node/clients': nodePart('identity'),
  'consensus/node/member': nodePart('identity', 'checkpoints', 'clients'),
  'consensus/node/epochs': nodePart('identity', 'checkpoints', 'clients', 'member'),

  store: [CORE],
  // The command table collects the rows of the collection handlers, which use its declarations.
  'store/collections': [[...STORE, 'store/redis']],
  'store/redis': [[...STORE, ...within('store', 'collections', 'hyperloglog')]],
  'store/hyperloglog': [[...STORE, 'store/commands/handler/arguments.ts']],
  'store/json': [STORE],
  'store/lua': [[...consensus('execution/bytes.ts'), ...within('store', 'meter.ts', 'script-texts.ts')], NODE],
  'store/requests.ts': [['consensus/node']],
  'store/replica.ts': [[...consensus('execution', 'node'), 'store/requests.ts']],

  'tools/planner': [consensus('engine', 'protocol')],
  'tools/dashboard': [DASHBOARD],
  'tools/dashboard/drawing': [DASHBOARD],
  'tools/dashboard/live': [[...DASHBOARD, 'tools/dashboard/drawing']],
  'tools/playground': [DASHBOARD],
  'tools/playground/chapters': [PLAYGROUND],
  'tools/playground/page': [[...PLAYGROUND, 'tools/playground/chapters'], ['epaxos:old-core']],

  // Browser bundlers replace `ws` with an empty module.
  client: [[...consensus('execution', 'codec', 'transport'), 'store'], ['ws']],

  server: [[]],
  'server/auth': [SERVER, NODE],
  'server/redis': [[...SERVER, 'consensus/system', 'store/lua'], NODE],
  'server/redis/commands': [[...SERVER, 'store/lua', 'server/redis']],
  'server/http': [[...HTTP, 'server/json.ts', 'server/outcomes.ts'], NODE],
}

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
process.exitCode = check(process.argv[2] ?? root)

function check(folder) {
  const place = mkdtempSync(join(tmpdir(), 'epaxos-layers-'))
  try {
    const config = join(place, 'biome.json')
    writeFileSync(config, JSON.stringify(configuration()))
    const biome = join(root, 'node_modules/@biomejs/biome/bin/biome')
    const args = [biome, 'lint', `--config-path=${config}`, join(folder, 'src')]
    return spawnSync(process.execPath, args, { cwd: folder, stdio: 'inherit' }).status ?? 1
  } finally {
    rmSync(place, { recursive: true })
  }
}

function configuration() {
  const common = COMMON.map((name) => `**/src/${name}`)
  return {
    files: { includes: ['**', '!**/generated'] },
    linter: { rules: { preset: 'none' } },
    overrides: [
      ...Object.entries(LAYERS).map(([layer, [paths, packages]]) => overrideOf(layer, paths, packages)),
      restricted(common, ['**'], 'every file imports this one, so it imports none'),
    ],
  }
}

function overrideOf(layer, paths, packages = []) {
  const folder = layer.endsWith('.ts') ? posix.dirname(layer) : layer
  const specifier = (path) => {
    const relative = posix.relative(folder, path) || '.'
    // A subdirectory may import the files of its parent. `../**` would also match `../../x`.
    if (relative === '..') return '../*.ts'
    return globOf(relative.startsWith('.') ? relative : `./${relative}`)
  }
  const allowed = ['./**', ...[...COMMON, ...paths].map(specifier), ...packages]
  const denied = STORE_ON_NODE.filter((path) => path !== layer && !paths.includes(path)).map(specifier)
  const group = ['**', ...allowed.map((glob) => `!${glob}`), ...denied]
  const names = [...paths.map((path) => `src/${path}`), ...packages].filter((name) => !name.endsWith('/**'))
  const message = `src/${layer} imports only from ${names.length === 0 ? 'itself' : names.join(', ')}`
  return restricted([`**/src/${globOf(layer)}`], group, message)
}

function globOf(path) {
  return path.endsWith('.ts') ? path : `${path}/**`
}

/** `group` lists forbidden imports, and with `!` allowed ones. As in a .gitignore, the last match wins. */
function restricted(includes, group, message) {
  const noRestrictedImports = { level: 'error', options: { patterns: [{ group, message }] } }
  return { includes, linter: { rules: { style: { noRestrictedImports } } } }
}
