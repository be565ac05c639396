/**
 * Compiles schemas/*.fbs: into readers and writers for peer messages and journal records, and into flatc's accessors
 * and builders, of the client protocol for src/ and of all schemas for the tests. `--check` compares instead of
 * writing, and exits with 1 if a file is stale or flatc is missing.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { codecModule } from './codecs.mjs'
import { findFlatc, NO_FLATC } from './flatc.mjs'
import { readSchema } from './schema.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const CORE = 'src/core/codec/generated'
const CLIENT = 'src/consensus/codec/generated'
const TESTS = 'test/support/formats/generated'
const FOLDERS = [CORE, CLIENT, TESTS]

/** The schemas whose readers and writers are generated, and where src/core/protocol has their types. */
const codecs = {
  peer: { file: 'messages.ts', suffix: '', any: 'AnyMessage' },
  journal: { file: 'records.ts', suffix: 'Record', any: 'JournalRecord' },
}

const isCheck = process.argv.includes('--check')
const flatc = findFlatc()
if (flatc === null) {
  console.error(`${isCheck ? 'failed to compile' : 'skipped'} the schemas: ${NO_FLATC}`)
  // `npm run generate` continues with the pages, which do not need flatc.
  process.exit(isCheck ? 1 : 0)
}

const fresh = generate()
const stale = staleFiles(fresh)
if (isCheck) {
  for (const name of stale) console.error(`stale: ${name}`)
  if (stale.length > 0) console.error('run `npm run generate`')
  process.exitCode = stale.length > 0 ? 1 : 0
} else {
  write(fresh)
  console.log(`generated codecs: ${fresh.size} files, ${stale.length} changed`)
}

/** @returns {Map<string, string>} path in the repository → content */
function generate() {
  const files = new Map()
  for (const [name, types] of Object.entries(codecs)) {
    const schema = readSchema(compile(['--binary', '--schema'], name).get(`${name}.bfbs`))
    files.set(`${CORE}/${name}.ts`, codecModule(name, schema, types))
  }
  for (const [path, bytes] of compile(['--ts', '--ts-omit-entrypoint', '--ts-no-import-ext'], 'client')) {
    files.set(`${CLIENT}/${path}`, modern(String(bytes)))
  }
  // The tests' accessors stay exactly as flatc writes them, because they are the oracle for our readers and writers.
  for (const name of [...Object.keys(codecs), 'client']) {
    for (const [path, bytes] of compile(['--ts', '--gen-object-api', '--gen-all', '--ts-no-import-ext'], name)) {
      files.set(`${TESTS}/${path}`, String(bytes))
    }
  }
  return files
}

/** @returns {Map<string, Buffer>} the files that flatc writes for a schema, by relative path */
function compile(options, schema) {
  const output = mkdtempSync(join(tmpdir(), 'epaxos-flatc-'))
  try {
    execFileSync(flatc, [...options, '-o', output, `${schema}.fbs`], { cwd: join(root, 'schemas'), stdio: 'inherit' })
    return new Map(listed(output).map((path) => [path, readFileSync(join(output, path))]))
  } finally {
    rmSync(output, { recursive: true })
  }
}

/**
 * flatc's TypeScript in the style of this package: file extensions in imports, objects instead of enums (values that
 * arrive are just numbers), and no union helpers, which need the reverse mapping of an enum.
 */
function modern(source) {
  const text = source
    .replace(/^export function union[\s\S]*?^}\n/gm, '')
    .replace(/^import \{ (\w+), unionTo\w+, unionListTo\w+ \}/gm, 'import { $1 }')
    .replace(/^export enum (\w+) \{\n([^}]*)\}/gm, (_, name, values) => {
      const entries = values.replace(/ = /g, ': ').replace(/(\d)\n/g, '$1,\n')
      return `export const ${name} = {\n${entries}} as const\nexport type ${name} = number`
    })
    .replace(/^(import .* from '\.[^']*)'/gm, "$1.ts'")
    .replace('body<T extends flatbuffers.Table>(obj:any)', 'body(obj:any)')
  const needed = text.includes('export class') ? text : text.replace(/^import .*\n/gm, '')
  return needed
    .replace(/\n{3,}/g, '\n\n')
    .trimEnd()
    .concat('\n')
}

function staleFiles(files) {
  const paths = FOLDERS.flatMap((folder) => listed(join(root, folder)).map((name) => `${folder}/${name}`))
  const present = new Map(paths.map((name) => [name, readFileSync(join(root, name), 'utf8')]))
  const names = new Set([...files.keys(), ...present.keys()])
  return [...names].filter((name) => files.get(name) !== present.get(name)).sort()
}

/** Returns the relative paths of all files below a directory. */
function listed(directory) {
  try {
    return readdirSync(directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(directory, join(entry.parentPath ?? entry.path, entry.name)).replaceAll(sep, '/'))
  } catch (error) {
    if (error.code === 'ENOENT') return []
    throw error
  }
}

function write(files) {
  for (const folder of FOLDERS) rmSync(join(root, folder), { recursive: true, force: true })
  for (const [name, content] of files) {
    mkdirSync(dirname(join(root, name)), { recursive: true })
    writeFileSync(join(root, name), content)
  }
}
