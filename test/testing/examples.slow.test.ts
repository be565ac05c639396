/** Runs `checkMachine` on each state machine that the pages and the examples show. */
import { readdirSync, readFileSync } from 'node:fs'
import { stripTypeScriptTypes } from 'node:module'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import * as epaxos from '../../src/index.ts'
import { checkMachine, type TestCommand } from '../../src/testing/index.ts'
import { blocksOf } from '../project/docs/page.ts'

const test = suite('checkMachine on the examples')

const ROOT = join(import.meta.dirname, '../..')

const read = (path: string) => readFileSync(join(ROOT, path), 'utf8')
const filesIn = (folder: string) => readdirSync(join(ROOT, folder)).map((name) => `${folder}/${name}`)

const DEFINES_MACHINE = /\bfootprint[(:]|\bkeys(: | =) ?\(/

/** What each program contains, the expression that makes its machine, and commands for it. */
const MACHINES: [contains: string, make: string, commands: unknown[]][] = [
  ['function counter(version)', 'counter(1)', [Uint8Array.of(0), Uint8Array.of(1), Uint8Array.of(0)]],
  ['export default jsonMachine({\n  charge:', 'exported', chargeCalls()],
  ['const commands = {\n  charge:', 'jsonMachine(commands, { version: 1 })', [...chargeCalls(), ['usage', 'Ada']]],
  ['const hold = {', 'jsonMachine({ hold }, { version: 1 })', seatCalls('hold')],
  ['function ledger()', 'ledger()', [Uint8Array.of(7, 100), Uint8Array.of(8, 1), Uint8Array.of(7, 50)]],
  ['const seats = jsonMachine({\n  reserve:', 'seats', seatCalls('reserve')],
  ['const machine = jsonMachine({\n  reserve:', 'machine', seatCalls('reserve')],
  ['tx: Tx<Data>', 'seats', [...seatCalls('hold'), ['holder', '12A']].map((call) => call.toSpliced(1, 0, 'tosca'))],
  ['const seats = jsonMachine({\n  hold:', 'seats', [...seatCalls('hold'), ['holder', '12A']]],
  ['const machine = jsonMachine({\n  sell:', 'machine', seatCalls('sell')],
  ['const machine = jsonMachine({\n  hold:', 'machine', [...seatCalls('hold'), ['release', '12B']]],
  [
    'const machine = new KeyValueStore({\n  commands: {\n    publish:',
    'new KeyValueStore({ commands: machine.commands })',
    [['publish', 1, 'refused'], epaxos.incrementCommand('locks/editor/token'), ['publish', 1, 'accepted']],
  ],
]

function seatCalls(name: string): string[][] {
  return [
    [name, '12A', 'Ada'],
    [name, '12B', 'Bob'],
    [name, '12A', 'Bob'],
  ]
}

function chargeCalls(): unknown[][] {
  return [2, -1].flatMap((requests) => ['Ada', 'Bob'].map((account) => ['charge', account, requests]))
}

const pages = ['README.md', ...filesIn('docs'), ...filesIn('examples')].filter((path) => path.endsWith('.md'))

const programs = [
  ...pages.flatMap((page) => blocksOf(read(page)).map(({ text, line }) => ({ place: `${page}:${line}`, text }))),
  ...filesIn('examples')
    .filter((path) => path.endsWith('.mjs'))
    .map((place) => ({ place, text: read(place) })),
].filter(({ text }) => DEFINES_MACHINE.test(text) && !text.includes('checkMachine('))

for (const { place, text } of programs) {
  test(`passes the machine of ${place}`, () => {
    const [contains, make, commands] = MACHINES.find(([contains]) => text.includes(contains)) ?? []
    assert.ok(contains, 'add this machine to MACHINES')
    // The definition ends at the first closing brace in the first column. The rest of the program would open ports.
    const [definition = ''] = stripTypeScriptTypes(text).match(/^.*?^\}\)?$/ms) ?? []
    const script = definition.replaceAll(/^import .*$/gm, '').replace('export default', 'const exported =')
    const body = `${script}\nreturn () => ${make}`
    const source = new Function(...Object.keys(epaxos), body)(...Object.values(epaxos))
    checkMachine(source, commands as TestCommand[])
  })
}

test('has found every listed machine', () => {
  for (const [contains] of MACHINES)
    assert.ok(
      programs.some(({ text }) => text.includes(contains)),
      contains,
    )
})

test('each example in a folder that defines a machine has a test with checkMachine', () => {
  const folders = filesIn('examples').filter((path) => !path.includes('.'))
  for (const folder of folders) {
    const texts = filesIn(folder)
      .filter((path) => /\.(ts|mjs)$/.test(path))
      .map(read)
    const isChecked = texts.some((text) => text.includes('checkMachine('))
    assert.ok(isChecked || !texts.some((text) => DEFINES_MACHINE.test(text)), folder)
  }
})

test.run()
