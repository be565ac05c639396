/**
 * Fails if an importer could not resolve the package or its types: builds the tarball that npm would publish, and
 * checks it under each module resolution mode. Also fails if its README links to a file that is not packed. `node
 * scripts/package.mjs [DIR]`; without DIR, it checks this project.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { extraProgram } from './extras/extras.ts'
import { NPM } from './npm.mjs'

const folder = resolve(process.argv[2] ?? join(import.meta.dirname, '..'))
const place = mkdtempSync(join(tmpdir(), 'epaxos-package-'))
try {
  run(...NPM, 'pack', '--silent', '--pack-destination', place)
  const [name] = readdirSync(place)
  const tarball = join(place, name)
  run(process.execPath, extraProgram('publint/src/cli.js'), 'run', tarball, '--strict')
  // CommonJS modules load this package with `import()`.
  const rules = ['--ignore-rules', 'cjs-resolves-to-esm']
  // What an import of WebAssembly yields depends on the runtime, so the package declares no type for it.
  rules.push('--exclude-entrypoints', 'engine.wasm', 'engine-vectors.json')
  run(process.execPath, extraProgram('@arethetypeswrong/cli/dist/index.js'), tarball, '--format', 'ascii', ...rules)
  run('tar', '-xzf', tarball, '-C', place)
  const readme = join(place, 'package/README.md')
  const links = existsSync(readme) ? readFileSync(readme, 'utf8').matchAll(/\]\((?!https?:)([^)#\s]+)/g) : []
  for (const [, link] of links) if (!existsSync(join(place, 'package', link))) fail(`README.md: ${link} is not packed`)
} finally {
  rmSync(place, { recursive: true })
}

function run(command, ...args) {
  const { status, stdout, stderr } = spawnSync(command, args, { cwd: folder, encoding: 'utf8' })
  if (status !== 0) fail(`${stdout}${stderr}`)
}

function fail(why) {
  console.log(why)
  process.exitCode = 1
}
