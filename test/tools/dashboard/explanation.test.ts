import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { InstanceReport, Phase } from '../../../src/consensus/trace/events.ts'
import { explainInstance } from '../../../src/tools/dashboard/explanation.ts'
import { eventOf } from './events.ts'

const test = suite('the explanation of an instance')

function account(
  replica: number,
  times: Partial<Record<Phase, number>>,
  more: Partial<InstanceReport> = {},
): InstanceReport {
  const events = Object.entries(times).map(([phase, atMs]) =>
    eventOf('1.8', { replica, phase: phase as Phase, atMs, deps: [5, 7, 0], commands: 2, keys: ['x'] }),
  )
  return { replica, state: 'executed', events, waitsFor: '', ...more }
}

test('names the proposer, the commit path, and each wait for a dependency', () => {
  const decider = account(1, { preaccepted: 1000, committed: 1020, executed: 1020.5 })
  const events = decider.events.map((event) =>
    event.phase === 'committed' ? { ...event, path: 'fast' as const } : event,
  )
  const blocked = { waitsFor: '0.5', conflicts: ['0.5'] }
  const other = account(0, { preaccepted: 1010, committed: 1030, executed: 1065 }, blocked)
  const { sentences, replicas } = explainInstance('1.8', [other, { ...decider, events }])
  assert.equal(sentences, [
    'Replica 1 proposed 2 commands, for x.',
    'It committed on the fast path, in one round trip.',
    'Its batch conflicts with commands of other replicas, in 0.5.',
    'At replica 0 it waited 35 ms for 0.5.',
  ])
  assert.equal(replicas[0], { replica: 0, afterMs: { preaccepted: 10, committed: 30, executed: 65 } })
})

test('times count from the proposal, even if the clock of a peer is behind', () => {
  const { replicas } = explainInstance('1.8', [account(0, { preaccepted: 999.5 }), account(1, { preaccepted: 1000 })])
  assert.equal(
    replicas.map(({ afterMs }) => afterMs.preaccepted),
    [0, 0],
  )
})

test('a dependency, a delay or the slow path alone is not blamed on a conflict', () => {
  const report = account(1, { preaccepted: 1000, committed: 1020, executed: 1026 }, { conflicts: [] })
  const events = report.events.map((event) => ({ ...event, path: 'slow' as const }))
  assert.equal(explainInstance('1.8', [{ ...report, events }]).sentences.slice(1), [
    'It took the slow path (two round trips): too few replicas agreed on its dependencies in time.',
    'No conflict with concurrent commands of other replicas was found.',
    'At replica 1 it executed 6 ms after its commit.',
  ])
})

test('an open instance shows what it waits for', () => {
  const open = account(2, { preaccepted: 1000, committed: 1020 }, { state: 'open', waitsFor: '0.5' })
  assert.ok(explainInstance('1.8', [open]).sentences.includes('At replica 2 it waits for 0.5.'))
  const young = account(2, { preaccepted: 1000 }, { state: 'open' })
  assert.ok(explainInstance('1.8', [young]).sentences.includes('It is not committed yet.'))
})

test('a truncated or unknown instance gets a clear message', () => {
  const nothing = (standing: InstanceReport['state']) =>
    explainInstance('1.8', [account(0, {}, { state: standing })]).sentences
  assert.equal(nothing('truncated'), ['It was executed everywhere, and its trace has been discarded.'])
  assert.equal(nothing('unknown'), ['No replica knows this instance.'])
})

test('replicas have their ids, which are not always their rows', () => {
  const explanation = explainInstance('1.8', [account(1, { preaccepted: 1000 })], (row) => row + 4)
  assert.match(explanation.sentences[0]!, 'Replica 5 proposed')
  assert.is(explanation.replicas[0]!.replica, 5)
})

test.run()
