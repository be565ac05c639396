import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { blocksOf } from './page.ts'

const test = suite('the programs of the pages')

const ROOT = join(import.meta.dirname, '../../..')

const docs = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' })
const pages = ['README.md', ...docs.filter((name) => name.endsWith('.md')).map((name) => `docs/${name}`)]

const programs = pages.flatMap((page) =>
  blocksOf(readFileSync(join(ROOT, page), 'utf8'))
    // A recipe is a fragment, which test/system/failover runs.
    .filter(({ language, words }) => (language === 'js' || language === 'ts') && words[0] !== 'recipe')
    .map(({ text, line, words }) => ({ page, line, text, name: words[0] ?? `${line}.mjs` })),
)

/** Adds the types that TypeScript cannot infer. */
function typed(text: string): string {
  const declared = 'declare global { var epaxosReplica: Promise<Replica<KeyValueStore>> | undefined }'
  return text
    .replace('function ledger()', "function ledger(): import('epaxos').StateMachine")
    .replace('function counter(version)', "function counter(version: number): import('epaxos').StateMachine")
    .replace('const send = (command)', 'const send = (command: number)')
    .replace('const lookUp = async (key)', 'const lookUp = async (key: string)')
    .replace('const commands = {', "const commands: import('epaxos').JsonCommands = {")
    .replace('const keys = (seat) =>', 'const keys = (seat: string) =>')
    .replace('const CALLS =', 'const CALLS: [name: any, ...args: any[]][] =')
    .replace('keys: (seat) => [seat],\n  run: () =>', 'keys: (seat: string) => [seat],\n  run: (..._: unknown[]) =>')
    .replace('function exit(error)', 'function exit(error: unknown): never')
    .replace('export function getReplica()', `${declared}\n$&`)
}

test('compile as TypeScript in strict mode', () => {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-programs-'))
  try {
    mkdirSync(join(folder, 'node_modules'))
    symlinkSync(ROOT, join(folder, 'node_modules/epaxos'))
    for (const scope of ['@types', '@opentelemetry'])
      symlinkSync(join(ROOT, 'node_modules', scope), join(folder, 'node_modules', scope))
    for (const { page, name, text } of programs) {
      // The programs of a page keep their names, because they may import each other.
      const file = join(folder, page, name.replace(/\.\w+$/, '.mts'))
      mkdirSync(dirname(file), { recursive: true })
      writeFileSync(file, typed(text), { flag: 'wx' })
    }
    const compilerOptions = { strict: true, noEmit: true, target: 'es2022', module: 'nodenext', types: ['node'] }
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
    const tsc = join(ROOT, 'node_modules/typescript/bin/tsc')
    const { status, stdout } = spawnSync(process.execPath, [tsc, '-p', folder], { encoding: 'utf8' })
    assert.is(status, 0, stdout)
    assert.ok(programs.some(({ text }) => typed(text) !== text))
  } finally {
    rmSync(folder, { recursive: true })
  }
})

test('listen on no port that `npm start` has open', () => {
  for (const { page, line, text } of programs.filter(({ text }) => text.includes('Replica.open'))) {
    assert.not.match(text, /\b(7[01]0[1-3]|640[1-3])\b/, `${page}, line ${line}`)
  }
})

test.run()
