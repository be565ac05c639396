/** Runs all checks of the tree other than the tests. Reports each failure, and exits with 1 if there is one. */
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { installExtras } from './extras/extras.ts'
import { findFlatc, NO_FLATC } from './flatc.mjs'
import { NPM } from './npm.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const modules = join(root, 'node_modules')

const outdated = outdatedPackages()
if (outdated.length > 0) {
  console.log(`node_modules does not match package.json: run npm ci (${outdated.join(', ')})`)
  process.exit(1)
}

// The types and the package are checked with them.
installExtras()

const checks = [
  { name: 'types', command: process.execPath, args: [join(modules, 'typescript/bin/tsc'), '--noEmit'] },
  {
    name: 'types of the package',
    command: process.execPath,
    args: [join(modules, 'typescript/bin/tsc'), '-p', 'tsconfig.build.json', '--noEmit'],
  },
  {
    name: 'lint and format',
    command: process.execPath,
    args: [join(modules, '@biomejs/biome/bin/biome'), 'check', '--error-on-warnings', '.'],
  },
  { name: 'layers import inwards', command: process.execPath, args: ['scripts/layers.mjs'] },
  { name: 'lines of at most 120 characters', command: process.execPath, args: ['scripts/line-lengths.mjs'] },
  { name: 'standard terms', command: process.execPath, args: ['scripts/terms.mjs'] },
  { name: 'cited sections of the protocol exist', command: process.execPath, args: ['scripts/citations.mjs'] },
  {
    name: 'generated code is up to date',
    command: process.execPath,
    args: ['scripts/generate.mjs', '--check'],
    whySkipped: process.env.CI || findFlatc() !== null ? undefined : NO_FLATC,
  },
  {
    name: 'docs/errors.md is up to date',
    command: process.execPath,
    args: ['--import', './scripts/typescript.mjs', 'scripts/errors-page.mjs', '--check'],
  },
  {
    name: 'docs/reference is up to date',
    command: process.execPath,
    args: ['--import', './scripts/typescript.mjs', 'scripts/reference-pages/main.ts', '--check'],
  },
  {
    name: 'the playground page is up to date',
    command: process.execPath,
    args: ['--import', './scripts/typescript.mjs', 'scripts/playground/how-it-works.mjs', '--check'],
  },
  { name: 'wasm is up to date', command: process.execPath, args: ['scripts/build-wasm.mjs', '--check'] },
  { name: 'the package and its types resolve', command: process.execPath, args: ['scripts/package.mjs'] },
  {
    name: 'lockfile matches package.json',
    command: NPM[0],
    args: [...NPM.slice(1), 'ls', '--package-lock-only', '--all', '--silent'],
  },
]

const failed = []
const waiting = [...checks]
await Promise.all([work(), work()])
if (failed.length > 0) {
  console.log(`failed: ${failed.join(', ')}`)
  process.exitCode = 1
}

async function work() {
  for (let check = waiting.shift(); check !== undefined; check = waiting.shift()) {
    const { name, command, args, whySkipped } = check
    if (whySkipped !== undefined) {
      console.log(`SKIP   ${name}\n       ${whySkipped}`)
      continue
    }
    const { code, output } = await run(command, args)
    console.log(`${code === 0 ? 'ok    ' : 'FAILED'} ${name}`)
    if (code === 0) continue
    failed.push(name)
    console.log(output.replaceAll(/^/gm, '       '))
  }
}

/** The packages that are missing, or installed in another version. */
function outdatedPackages() {
  const read = (path) => JSON.parse(readFileSync(path, 'utf8'))
  const { dependencies, devDependencies } = read(join(root, 'package.json'))
  return Object.entries({ ...dependencies, ...devDependencies }).flatMap(([name, wanted]) => {
    try {
      return wanted.endsWith(read(join(modules, name, 'package.json')).version) ? [] : [name]
    } catch {
      return [name]
    }
  })
}

/** @returns {Promise<{code: number, output: string}>} stdout and stderr, interleaved */
function run(command, args) {
  return new Promise((resolve) => {
    const child = spawn(command, args, { cwd: root, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => {
        output += text
      })
    }
    child.on('error', (error) => resolve({ code: 1, output: String(error) }))
    child.on('close', (code) => resolve({ code: code ?? 1, output }))
  })
}
