import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Interpreter, SCRIPT_STEPS } from '../../../src/store/lua/interpreter.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { rounds } from '../../support/volumes.ts'
import { Programs } from './programs.ts'
import { run } from './runs.ts'

const test = suite('random scripts')

const PROGRAMS = rounds(400)
const LIMIT_MS = 40

/** The CPU time of the shortest of several runs, so that load from other processes does not count. */
function shortestMs(lua: Interpreter, program: string): number {
  let shortest = Number.POSITIVE_INFINITY
  for (let tries = 0; tries < 20 && shortest > LIMIT_MS; tries++) {
    const start = process.cpuUsage()
    run(lua, program)
    const { user, system } = process.cpuUsage(start)
    shortest = Math.min(shortest, (user + system) / 1000)
  }
  return shortest
}

test('any script ends in time, in the same step and with the same reply, whatever ran before', () => {
  const seed = freshSeed()
  const programs = new Programs(new Random(seed))
  const [first, second] = [new Interpreter(), new Interpreter()]
  let [cutOff, done] = [0, 0]
  for (let at = 0; at < PROGRAMS; at++) {
    const program = programs.next()
    const ending = run(first, program)
    // The second instance has run other programs, and only half of these.
    if (at % 2 === 0) run(second, programs.next())
    const context = `program ${at} of seed ${seed}:\n${program}`
    assert.equal(run(second, program), ending, context)
    assert.equal(run(first, program), ending, context)
    assert.ok(ending.steps <= SCRIPT_STEPS + 200_000, `${ending.steps} steps: ${context}`)
    if (ending.isCutOff) cutOff++
    else if (!ending.reply.startsWith('-')) done++
    const ms = shortestMs(first, program)
    assert.ok(ms <= LIMIT_MS, `${ms} ms: ${context}`)
  }
  assert.ok(cutOff > PROGRAMS / 20 && done > PROGRAMS / 5, `${cutOff} cut off, ${done} done`)
})

test.run()
