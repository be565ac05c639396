import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { patchedSources } from '../support/patches.ts'
import { MUTANTS } from './list.ts'

const test = suite('the list of mutants')

const ROOT = join(import.meta.dirname, '../..')

test('each mutant has a name of its own', () => {
  assert.is(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length)
})

test('each patch changes exactly one place in the source', () => {
  const outdated: string[] = []
  for (const { name, patches } of MUTANTS) {
    for (const { from, to } of patches) assert.is.not(from, to, name)
    try {
      patchedSources(patches, ROOT)
    } catch (error) {
      outdated.push(`${name}: ${(error as Error).message}`)
    }
  }
  assert.equal(outdated, [])
})

test('each test that must kill a mutant exists', () => {
  const files = MUTANTS.flatMap(({ detector }) => (detector.by === 'test' ? [detector.file] : []))
  const missing = files.filter((file) => !existsSync(join(ROOT, 'test', file)))
  assert.equal(missing, [])
})

test.run()
