import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { blocksOf } from './page.ts'

const test = suite('the programs of the pages')

const ROOT = join(import.meta.dirname, '../..')

const pages = ['README.md', ...readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' })]
  .filter((name) => name.endsWith('.md'))
  .map((name) => (name === 'README.md' ? name : `docs/${name}`))

const programs = pages.flatMap((page) =>
  blocksOf(readFileSync(join(ROOT, page), 'utf8'))
    .filter(({ language }) => language === 'js' || language === 'ts')
    .map(({ text, line }) => ({ page, line, text })),
)

/** Adds the types that the docs describe for TypeScript. */
function typed(text: string): string {
  const own = text.replace('function ledger()', 'function ledger(): StateMachine')
  return own === text ? text : `import type { StateMachine } from 'epaxos'\n${own}`
}

test('compile as TypeScript in strict mode', () => {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-programs-'))
  try {
    mkdirSync(join(folder, 'node_modules'))
    symlinkSync(ROOT, join(folder, 'node_modules/epaxos'))
    symlinkSync(join(ROOT, 'node_modules/@types'), join(folder, 'node_modules/@types'))
    for (const { page, line, text } of programs) {
      writeFileSync(join(folder, `${page.replaceAll('/', '-')}-${line}.mts`), typed(text))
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
