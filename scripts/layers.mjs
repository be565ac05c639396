/**
 * Fails if a layer of `src` imports from one that it must not know; type imports count. Names each such import and
 * exits with 1. `node scripts/layers.mjs [DIR]`; without DIR, this project. (Circles are found by biome.json.)
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** Every file may import these. They import nothing. */
const COMMON = ['errors.ts', 'json.ts', 'runtime.ts', 'version.ts']

const NODE = ['node:*', 'node:*/**']

/**
 * Each layer, from the inside out: what else of `src` it may import, and packages. The layers without packages run in
 * browsers, too. `src/index.ts` and `src/cli` may import everything, and nobody imports them.
 */
const LAYERS = {
  engine: [[]],
  protocol: [['engine']],
  plan: [['engine', 'protocol']],
  execution: [['engine', 'protocol']],
  machine: [['engine', 'protocol', 'execution']],
  picture: [['engine', 'protocol', 'plan', 'execution', 'machine']],
  playground: [['engine', 'protocol', 'plan', 'execution', 'machine', 'picture']],
  codec: [['engine', 'protocol', 'execution'], ['flatbuffers']],
  system: [[], NODE],
  tls: [[], [...NODE, '@peculiar/x509', 'reflect-metadata']],
  transport: [
    ['protocol', 'codec', 'system', 'tls'],
    [...NODE, 'ws', 'uWebSockets.js'],
  ],
  storage: [
    ['engine', 'protocol', 'execution', 'codec', 'system'],
    [...NODE, 'lmdb'],
  ],
  metrics: [[], ['prom-client']],
  lua: [[], NODE],
  node: [
    [
      ...['engine', 'protocol', 'execution', 'machine', 'picture', 'codec', 'system', 'tls', 'transport'],
      ...['storage', 'metrics'],
    ],
    NODE,
  ],
  // Bundlers for browsers replace `ws` by nothing.
  client: [['execution', 'machine', 'codec', 'transport'], ['ws']],
  redis: [['execution', 'machine', 'transport', 'node', 'embedded', 'lua'], NODE],
  http: [
    ['execution', 'machine', 'picture', 'codec', 'transport', 'metrics', 'node', 'embedded', 'client', 'outcomes.ts'],
    NODE,
  ],
}

/** What every room of `src/node` may import from beside the rooms. The face of the library imports all of them. */
const FACE = ['clock.ts', 'logger.ts', 'turn-part.ts', 'requests.ts']

/** The rooms of `src/node`, from the inside out: which others each may import. */
const ROOMS = {
  access: [],
  identity: [],
  checkpoints: ['identity'],
  clients: ['identity'],
  member: ['identity', 'checkpoints', 'clients'],
  epochs: ['identity', 'checkpoints', 'clients', 'member'],
}

/** Folders inside other layers, and what they may import besides the files of their layer. */
const INNER = [
  ['machine', 'collections'],
  ['machine', 'json'],
  ['redis', 'commands'],
  ['picture', 'drawing'],
  ['picture', 'live', '../drawing/**'],
  ['playground', 'chapters'],
  ['playground', 'page', '../chapters/**', 'epaxos:old-core'],
]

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
  const overrides = Object.entries(LAYERS).map(([layer, [folders, packages = []]]) => {
    const allowed = [...COMMON, ...folders].map((name) => (name.endsWith('.ts') ? `../${name}` : `../${name}/**`))
    const names = [...folders.map((name) => `src/${name}`), ...packages].filter((name) => !name.endsWith('/**'))
    const message = `src/${layer} imports only from ${names.length === 0 ? 'itself' : names.join(', ')}`
    return restricted([`**/src/${layer}/**`], ['./**', ...allowed, ...packages], message)
  })
  const [layers, packages] = LAYERS.node
  const outside = [...COMMON, ...layers.map((name) => `${name}/**`)].map((name) => `../../${name}`)
  const rooms = Object.entries(ROOMS).map(([room, others]) => {
    const inside = [...FACE, ...others.map((name) => `${name}/**`)].map((name) => `../${name}`)
    const message = `src/node/${room} imports from src/node only ${[...others, ...FACE].join(', ')}`
    return restricted([`**/src/node/${room}/**`], ['./**', ...inside, ...outside, ...packages], message)
  })
  const inner = INNER.map(([layer, folder, ...others]) => {
    const below = [...COMMON, ...LAYERS[layer][0].map((name) => `${name}/**`)].map((name) => `../../${name}`)
    const message = `src/${layer}/${folder} imports only from src/${layer} and what that may import`
    return restricted([`**/src/${layer}/${folder}/**`], ['./**', '../*.ts', ...others, ...below], message)
  })
  const common = COMMON.map((name) => `**/src/${name}`)
  return {
    files: { includes: ['**', '!**/generated'] },
    linter: { rules: { preset: 'none' } },
    overrides: [
      ...overrides,
      ...rooms,
      ...inner,
      restricted(common, [], 'every file imports this one, so it imports none'),
    ],
  }
}

/** In Biome's patterns, as in a .gitignore, the last match wins. */
function restricted(includes, allowed, message) {
  const group = ['**', ...allowed.map((pattern) => `!${pattern}`)]
  const noRestrictedImports = { level: 'error', options: { patterns: [{ group, message }] } }
  return { includes, linter: { rules: { style: { noRestrictedImports } } } }
}
