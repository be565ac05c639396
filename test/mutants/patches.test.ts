import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MUTANTS } from './list.ts'

const test = suite('the list of mutants')

const ROOT = join(import.meta.dirname, '../..')

test('each mutant has a name of its own', () => {
  assert.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length)
})

test('each patch changes exactly one place in the source', () => {
  const outdated: string[] = []
  for (const { name, patches } of MUTANTS) {
    for (const { file, from, to } of patches) {
      const path = join(ROOT, 'src', file)
      const places = existsSync(path) ? readFileSync(path, 'utf8').split(from).length - 1 : 0
      if (places !== 1) outdated.push(`${name}: ${places} places in src/${file}`)
      assert.is.not(from, to, name)
    }
  }
  assert.equal(outdated, [])
})

test('each test that must kill a mutant exists', () => {
  const files = MUTANTS.flatMap(({ hunter }) => (hunter.by === 'test' ? [hunter.file] : []))
  const missing = files.filter((file) => !existsSync(join(ROOT, 'test', file)))
  assert.equal(missing, [])
})

test.run()
