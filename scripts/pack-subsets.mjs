/**
 * Packs `epaxos-core` and `epaxos-client`: `node scripts/pack-subsets.mjs [DIR]` writes their tarballs to DIR, by
 * default the current directory. Each has the version of `epaxos`, and those of its built files that some of its entry
 * points need. Their READMEs are in packages/.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import './build.mjs'
import { NPM } from './npm.mjs'
import { reachableFrom } from './reachable.mjs'

/** `exports` maps each entry point to the one of `epaxos` that it equals. */
const SUBSETS = [
  {
    name: 'epaxos-core',
    description: 'Leaderless consensus (Egalitarian Paxos) without I/O, and its WebAssembly ordering engine',
    exports: {
      '.': './core',
      './engine': './engine',
      './engine.wasm': './engine.wasm',
      './engine-vectors.json': './engine-vectors.json',
    },
    dependencies: [],
  },
  {
    name: 'epaxos-client',
    description: 'The client of an epaxos cluster, for Node.js and browsers, with failover, locks and watches',
    exports: { '.': './client' },
    dependencies: ['flatbuffers', 'ws'],
  },
]

const root = fileURLToPath(new URL('..', import.meta.url))
const whole = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const destination = resolve(process.argv[2] ?? '.')

for (const subset of SUBSETS) {
  const folder = mkdtempSync(join(tmpdir(), `${subset.name}-`))
  try {
    const targets = Object.values(subset.exports).flatMap((entryPoint) => Object.values(whole.exports[entryPoint]))
    for (const path of reachableFrom(['LICENSE', ...targets].map((target) => join(root, target)))) {
      cpSync(path, join(folder, relative(root, path)))
    }
    cpSync(join(root, 'packages', subset.name, 'README.md'), join(folder, 'README.md'))
    writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifestOf(subset), null, 2)}\n`)
    const [npm, ...args] = [...NPM, 'pack', '--silent', '--pack-destination', destination]
    execFileSync(npm, args, { cwd: folder, stdio: 'inherit' })
  } finally {
    rmSync(folder, { recursive: true })
  }
}

function manifestOf({ name, description, exports, dependencies }) {
  const { version, license, type, engines } = whole
  const entries = Object.entries(exports).map(([entryPoint, original]) => [entryPoint, whole.exports[original]])
  const [[, main], ...subpaths] = entries.filter(([, { types }]) => types !== undefined)
  return {
    name,
    version,
    description,
    license,
    type,
    engines,
    exports: { ...Object.fromEntries(entries), './package.json': './package.json' },
    // These two serve the module resolution `node10` of TypeScript, which ignores `exports`.
    types: main.types,
    typesVersions: { '*': Object.fromEntries(subpaths.map(([path, { types }]) => [path.slice(2), [types]])) },
    dependencies: Object.fromEntries(dependencies.map((dependency) => [dependency, whole.dependencies[dependency]])),
  }
}
