import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { componentsOf, Model } from '../../../src/tools/dashboard/model.ts'
import { eventOf } from './events.ts'

const test = suite('the model of the picture')

test('an instance has the furthest phase of its events, in any order', () => {
  const model = new Model({ rows: 3 })
  model.add(eventOf('0.1', { phase: 'committed', atMs: 30, path: 'slow' }))
  model.add(eventOf('0.1', { phase: 'preaccepted', atMs: 10, commands: 2, keys: ['a'] }))
  model.add(eventOf('0.1', { phase: 'recovering', atMs: 40 }))
  const { phase, changedMs, path, commands, keys, isRecovering, events } = model.get(0, 1)!
  assert.equal([phase, changedMs, path, commands, keys, isRecovering], ['committed', 30, 'slow', 2, ['a'], true])
  assert.is(events.length, 3)
})

test('an instance waits for those that it names and that have not executed', () => {
  const model = new Model({ rows: 3 })
  model.add(eventOf('0.4'))
  model.add(eventOf('1.7'))
  model.add(eventOf('2.9', { phase: 'executed' }))
  model.add(eventOf('1.8', { deps: [4, 7, 9] }))
  assert.equal(model.get(1, 8)!.waitsFor, [model.get(0, 4)])
  // Known later than the one that names it.
  model.add(eventOf('0.5', { deps: [4, 0, 10] }))
  model.add(eventOf('2.10'))
  model.add(eventOf('0.5', { deps: [4, 0, 10], phase: 'committed' }))
  assert.equal(model.get(0, 5)!.waitsFor, [model.get(2, 10)])
})

test('those that executed as one component are found together', () => {
  const model = new Model({ rows: 2 })
  for (const [name, component] of [
    ['0.1', 0],
    ['0.2', 7],
    ['1.1', 7],
    ['1.2', 8],
  ] as const) {
    model.add(eventOf(name, { phase: 'executed', component }))
  }
  const names = componentsOf(model.all()).map((members) => members.map(({ row, slot }) => `${row}.${slot}`))
  assert.equal(names, [['0.2', '1.1']])
})

test('it keeps the last instances of each row, and nothing of rows that are not there', () => {
  const model = new Model({ rows: 2, max: 10 })
  for (let slot = 1; slot <= 1000; slot++) for (const row of [0, 1, 2, 99]) model.add(eventOf(`${row}.${slot}`))
  assert.is([...model.all()].length, 20)
  assert.is(model.get(0, 991)?.slot, 991)
  for (let i = 0; i < 1000; i++) model.add(eventOf('0.1000', { phase: 'recovering', ballot: i }))
  assert.ok(model.get(0, 1000)!.events.length < 100)
})

test.run()
