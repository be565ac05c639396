import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { throws } from '../../support/throws.ts'
import { some, volume } from '../../support/volumes.ts'
import { AllFacts } from './facts.ts'
import { OPENINGS } from './openings.ts'
import { replay } from './replay.ts'
import { type SearchResult, search } from './search.ts'
import type { Subject } from './subject.ts'
import type { Bounds } from './system.ts'
import { walk } from './walk.ts'

const test = suite('model checker')

/** The largest search, with a restart and no reduction, has 1.2 million states. */
const LIMITS = { states: 2e6, minutes: 5 }

const ONE: Bounds = { replicas: 3, instances: 1, proposers: [0], recoveries: 1, crashes: 0, restarts: 0 }

function exhaust(bounds: Bounds, opening: readonly string[] = []): SearchResult {
  const found = search(bounds, LIMITS, {}, opening)
  volume('model checker states', found.states)
  assert.is(found.violation, null)
  assert.ok(found.exhausted, 'all states were looked at')
  return found
}

test('one instance, and any recovery of it, at three replicas', () => {
  assert.ok(exhaust({ ...ONE, proposers: [0, 1, 2] }).states > 400)
})

test('two interfering instances at three replicas', () => {
  assert.ok(exhaust({ ...ONE, instances: 2, proposers: [0, 1], recoveries: 0 }).states > 4000)
})

test('two interfering instances of one row at three replicas, and a recovery', () => {
  assert.ok(exhaust({ ...ONE, instances: 2 }).states > 1000)
})

test('one instance, a crash that the others notice, and a recovery', () => {
  assert.ok(exhaust({ ...ONE, crashes: 1 }).states > 1000)
})

test('one instance, a restart that loses what is not synced, and a recovery', () => {
  assert.ok(exhaust({ ...ONE, restarts: 1 }).states > 4000)
})

test('a change of the members, a restart that loses what is not synced, and a recovery', () => {
  assert.ok(exhaust({ ...ONE, restarts: 1, changers: [0] }).states > 15_000)
})

test('a change of the members beside a command: done before it, or void and done in the next epoch', () => {
  const bounds = { ...ONE, instances: 2, proposers: [0, 1], recoveries: 0, changers: [0] }
  assert.ok(exhaust(bounds).states > 10_000)
  const all = outcomes(bounds)
  const reached = (what: RegExp) => all.some((outcome) => what.test(outcome))
  assert.ok(reached(/1\.1@0,change 0\.1@0 0,1\.1@0,change/), 'done in the old epoch')
  assert.ok(reached(/ left/), 'a removed replica leaves')
  assert.ok(reached(/1\.1@1,.* change 0\.1@0,1\.1@0 0,change 0\.1@0($| )/), 'void, and proposed again')
})

test('a quorum read at any time sees what has executed before: beside a recovery, and a restart', () => {
  assert.ok(exhaust({ ...ONE, reads: 1 }).states > 20_000)
  assert.ok(exhaust({ ...ONE, recoveries: 0, restarts: 1, reads: 1 }).states > 1000)
})

test('an instance that all have truncated, a PreAccept from before that, and two recoveries', () => {
  const bounds = { ...ONE, instances: 2, proposers: [0, 1], recoveries: 2, beats: 10 }
  assert.ok(exhaust(bounds, OPENINGS.truncated).states > 10_000)
})

test('a lagging replica installs a checkpoint: beside two instances, a recovery, and a restart', () => {
  const bounds = [
    { ...ONE, instances: 2, proposers: [0, 1], recoveries: 0, checkpoints: 1 },
    { ...ONE, restarts: 1, checkpoints: 1 },
  ]
  for (const one of some('searches with a checkpoint', bounds, 1)) assert.ok(exhaust(one).states > 10_000)
})

test('a no-op arrives in a checkpoint of a replica that has never seen its payload, at five replicas', () => {
  const bounds = { ...ONE, replicas: 5, instances: 2, proposers: [0, 2], recoveries: 2, checkpoints: 1 }
  assert.ok(exhaust(bounds, OPENINGS['installed-noop']).states > 5000)
})

test('a restart undoes an install that was not durable yet: no peer has truncated what it needs again', () => {
  const bounds = { ...ONE, recoveries: 0, restarts: 1, checkpoints: 2, beats: 9 }
  assert.ok(exhaust(bounds, OPENINGS['install-undone']).states > 2000)
})

test('a replica that joins takes the closing checkpoint, and votes in the next epoch', () => {
  const bounds = { ...ONE, replicas: 4, joins: true, instances: 2, proposers: [0, 1], changers: [0] }
  assert.ok(exhaust(bounds, OPENINGS.learner).states > 5000)
  const joined = outcomes(bounds, OPENINGS.learner).map((outcome) => outcome.split(' | ')[3] as string)
  assert.ok(joined.some((outcome) => outcome.includes('change 0.1@0,1.1@1')))
})

test('two decisions that do not name each other are a violation, unless one had executed at both before', () => {
  const facts = new AllFacts()
  const replica = (executedBefore: readonly string[]) => {
    const decisions = new Map([
      ['0.1', '[0,0]'],
      ['1.1', '[0,0]'],
    ])
    const before = new Map([['1.1', executedBefore]])
    const rest = { closed: new Map(), left: false } as unknown as Subject
    return facts.number({ ...rest, decisions, executed: ['0.1', '1.1'], executedBefore: before })
  }
  const [early, late] = [replica(['0.1']), replica([])]
  assert.is(facts.verdict(early, early), '')
  assert.match(facts.verdict(early, late), 'Visibility')
})

function outcomes(bounds: Bounds, opening: readonly string[] = []): string[] {
  const all = new Set<string>()
  const found = search(bounds, LIMITS, { outcome: (outcome) => all.add(outcome) }, opening)
  assert.ok(found.exhausted)
  return [...all].sort()
}

test('what is left out of a search takes no outcome away', () => {
  const bounds = [ONE, { ...ONE, recoveries: 0, instances: 2 }, { ...ONE, crashes: 1 }, { ...ONE, restarts: 1 }]
  bounds.push({ ...ONE, recoveries: 0, reads: 1 }, { ...ONE, recoveries: 0, restarts: 1, checkpoints: 1 })
  for (const reduced of some('searches that leave nothing out', bounds, 2)) {
    assert.equal(outcomes(reduced), outcomes({ ...reduced, plain: true }))
  }
})

test('random walks of five replicas find no violation', () => {
  const bounds: Bounds = { replicas: 5, instances: 3, proposers: [0, 1, 2], recoveries: 3, crashes: 0, restarts: 0 }
  const found = walk(bounds, { walks: 20, steps: 100, seed: 1 }, LIMITS)
  volume('model checker steps of walks', found.transitions)
  assert.is(found.violation, null)
})

test('a trace is replayed, step by step, with the responses that it needs', () => {
  const trace = [
    'propose 0',
    'deliver 0→1 preAccept 0.1 initDeps=[0,0,0] batch',
    'deliver 1→0 preAcceptOk 0.1 ok=true deps=[0,0,0]',
  ]
  assert.equal(replay(ONE, trace), { property: '', steps: trace })
  throws(() => replay(ONE, ['deliver 1→0 nack 0.1 ballot=2']), /not in flight/)
})

test.run()
