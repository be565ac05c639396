import { existsSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { patchedSources } from '../../support/patches.ts'
import { NEXT } from '../../system/upgrade/next.ts'
import { readOptions } from '../model-checker/options.ts'
import { MUTANTS } from './list.ts'
import type { Detector } from './mutant.ts'

const test = suite('the list of mutants')

const ROOT = join(import.meta.dirname, '../../..')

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

test('so does each patch of the build with the next format', () => {
  patchedSources(NEXT, ROOT)
})

test('each test that must kill a mutant exists', () => {
  const files = MUTANTS.flatMap(({ detector }) => (detector.by === 'test' ? [detector.file] : []))
  const missing = files.filter((file) => !existsSync(join(ROOT, 'test', file)))
  assert.equal(missing, [])
})

test('each departure in protocol.md §8 names a mutant, and the check that must kill it', () => {
  const [, section = ''] = /## §8 (.*?)## §9/s.exec(readFileSync(join(ROOT, 'docs/protocol.md'), 'utf8')) ?? []
  const [departures = [], searches = []] = (section.match(/(?<=\|---\|\n)(\|.*\n)+/g) ?? []).map((table) =>
    table
      .trimEnd()
      .split('\n')
      .map((line) =>
        line
          .replaceAll('`', '')
          .split('|')
          .slice(1)
          .map((cell) => cell.trim()),
      ),
  )
  const searchOf = (flags = '') => JSON.stringify(readOptions(flags.split(' ')))
  const labelOf = (detector: Detector) => {
    if (detector.by === 'test') return basename(detector.file).split('.')[0]
    if (detector.by !== 'model-check') return detector.by
    return searches.find(([, flags]) => searchOf(flags) === searchOf(detector.bounds))?.[0]
  }
  assert.ok(departures.length > 0)
  for (const [at, [, text = '', killer]] of departures.entries()) {
    const names = [...text.matchAll(/_([^_]+)_/g)].map(([, name]) => name as string)
    if (names.length === 0) assert.match(departures[at + 1]?.[1] ?? '', /^_/, `no mutant follows: ${text}`)
    for (const name of names) {
      const labels = MUTANTS.flatMap((mutant) => (mutant.name.startsWith(name) ? [labelOf(mutant.detector)] : []))
      assert.equal(labels, [killer], name)
    }
  }
})

test.run()
