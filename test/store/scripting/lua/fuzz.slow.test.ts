import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { assertWithin, enforcesTimeLimits } from '../../../support/time-limits.ts'
import { rounds } from '../../../support/volumes.ts'
import { Programs } from './programs.ts'
import { ALLOWANCE, cpuTime, run } from './runs.ts'

const test = suite('random scripts')

const PROGRAMS = rounds(400)
/** Shorter times cannot be measured reliably. */
const MIN_NS = 2_000_000

/** The CPU time of the shortest of several runs, so that load from other processes does not count. */
function shortestTime(lua: Interpreter, program: string, limit: number): number {
  let shortest = Number.POSITIVE_INFINITY
  for (let tries = 0; tries < 20 && shortest > limit; tries++) {
    shortest = Math.min(
      shortest,
      cpuTime(() => run(lua, program)),
    )
  }
  return shortest
}

test('any script has the same charges and reply whatever ran before, and takes at most ten times its work', () => {
  const seed = freshSeed()
  const programs = new Programs(new Random(seed))
  const [first, second] = [new Interpreter('8.4.0'), new Interpreter('8.4.0')]
  let [cutOff, done] = [0, 0]
  for (let at = 0; at < PROGRAMS; at++) {
    const program = programs.next()
    const ending = run(first, program)
    // The second instance has run other programs, and only half of these.
    if (at % 2 === 0) run(second, programs.next())
    const context = `program ${at} of seed ${seed}:\n${program}`
    assert.equal(run(second, program), ending, context)
    assert.equal(run(first, program), ending, context)
    assert.ok(ending.work <= 2 * ALLOWANCE.work, `${ending.work} ns were charged: ${context}`)
    if (ending.isCutOff) cutOff++
    else if (!ending.reply.startsWith('-')) done++
    if (!enforcesTimeLimits()) continue
    const limit = Math.max(10 * ending.work, MIN_NS)
    const time = shortestTime(first, program, limit)
    assertWithin(time / 1e6, limit / 1e6, `CPU time of ${context}`)
  }
  assert.ok(cutOff > PROGRAMS / 20 && done > PROGRAMS / 5, `${cutOff} cut off, ${done} done`)
})

test.run()
