import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FootprintBuilder, loadEngine, ReferenceEngine } from '../../../src/core/engine/index.ts'

const test = suite('the duty of a host of the engine to respond after execution')

test('an instance proposed after the commit of another can run first, but not after its execution', async () => {
  const keys = new FootprintBuilder()
  keys.write('alice')
  const footprint = keys.take()
  for (const engine of [await loadEngine({ replicas: 3 }), new ReferenceEngine(3)]) {
    for (const row of [1, 2]) engine.enter(row, 1, footprint)
    engine.commit(1, 1, [0, 0, 1])
    assert.is(engine.execute().length, 0)
    engine.commit(0, 1, engine.dependencies(0, 1, footprint))
    engine.commit(2, 1, [1, 0, 0])
    assert.equal([...engine.execute()], [3, 0, 1, 1, 1, 2, 1])
    engine.commit(0, 2, engine.dependencies(0, 2, footprint))
    assert.equal([...engine.execute()], [1, 0, 2])
  }
})

test('the page and the docstrings of the engine state it', () => {
  for (const file of ['docs/engine.md', 'src/core/engine/engine.ts', 'src/core/engine/index.ts'])
    assert.ok(/not at (its )?commit/.test(readFileSync(join(import.meta.dirname, '../../..', file), 'utf8')), file)
})

test.run()
