import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MessageType } from '../../../../src/consensus/protocol/messages.ts'
import { type EngineMaker, engineMakers, referenceEngine, wasmEngine } from '../../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../../support/random.ts'
import { rounds, volume } from '../../../support/volumes.ts'
import { duel } from '../duel.ts'
import { runWithLostWrites } from '../durability/lost-writes.ts'
import { explore } from './explore.ts'
import { ENDS } from './observer.ts'

const test = suite('random runs')

const reached = new Map<string, number>()

function reach(what: string, count: number): void {
  reached.set(what, (reached.get(what) ?? 0) + count)
}

/** Runs the seeds, and reports every failing seed with its violation. */
function series(first: number, count: number, run: (seed: number) => void): void {
  const failures: string[] = []
  for (let seed = first; seed < first + count; seed++) {
    try {
      run(seed)
    } catch (error) {
      failures.push(`seed ${seed}: ${(error as Error).message}`)
    }
  }
  assert.equal(failures, [])
  volume('protocol runs', count)
}

function exploreWith({ make }: EngineMaker): (seed: number) => void {
  return (seed) => {
    const { ends, ...counts } = explore(seed, make)
    for (const [what, count] of [...Object.entries(counts), ...ends]) reach(what, count)
    volume('protocol messages', counts.messages)
  }
}

function duelWith({ make }: EngineMaker): (seed: number) => void {
  return (seed) => {
    const { ends, sentByType, messages } = duel(seed, make)
    for (const [what, count] of ends) reach(what, count)
    sentByType.forEach((count, type) => {
      reach(`message ${type}`, count)
    })
    volume('protocol messages', messages)
  }
}

const fresh = freshSeed()

for (const maker of engineMakers) {
  test(`clusters under loss, reordering and crashes stay safe and come to rest (${maker.kind})`, () => {
    series(1, rounds(25), exploreWith(maker))
    series(fresh, rounds(15), exploreWith(maker))
  })
}

test('many recoverers of a few interfering instances decide one outcome (scenario 22, reference)', () => {
  series(1, rounds(500), duelWith(referenceEngine))
  // One of two in the first 2000 where an instance waits for another one that becomes a no-op.
  series(1424, 1, duelWith(referenceEngine))
})

test('many recoverers decide one outcome, from a fresh seed (scenario 22, wasm)', () => {
  series(fresh, rounds(125), duelWith(wasmEngine))
})

test('records lost in a restart change no outcome, from a fresh seed (reference)', () => {
  series(fresh, rounds(125), (seed) => runWithLostWrites(seed, referenceEngine.make))
})

test('both engines lead to the same run', () => {
  for (let seed = 1; seed <= rounds(25); seed++) {
    assert.equal(duel(seed, wasmEngine.make), duel(seed, referenceEngine.make), `seed ${seed}`)
  }
})

test('the runs have reached every case of a recovery, and every counter', () => {
  for (const end of ENDS) assert.ok((reached.get(end) ?? 0) > 0, `never reached: ${end}`)
  const { heartbeat, truncated, probe, probeOk, ...others } = MessageType
  // The core does not handle the last message types.
  const protocol = Object.entries(others).filter(([, type]) => type < MessageType.checkpointAsk)
  for (const [name, type] of protocol) assert.ok(reached.has(`message ${type}`), `never sent: ${name}`)
  for (const [what, count] of reached) assert.ok(count > 0, `never reached: ${what}`)
})

test.run()
