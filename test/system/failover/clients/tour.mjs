/** The tour of the JavaScript cluster clients: the commands whose routing needs more than their first argument. */
import { deepStrictEqual as equal } from 'node:assert'
import { key, role } from './calls.mjs'

export const SCRIPT = "return redis.call('incr', KEYS[1])"

/** Runs the calls of one library on both shards, and throws if a result is wrong. */
export async function tour(calls) {
  if (role !== 'writer') return
  const counters = ['{b}', '{a}'].map((tag) => `${tag}${key}:counter`)
  for (const counter of counters) {
    equal(await calls.eval(counter), 1)
    equal(await calls.evalSha(counter), 2)
    equal(await calls.incrementTwiceInMulti(counter), [3, 4])
    equal(await calls.addAndRead(`${counter}:stream`, '1-1'), '1-1')
    equal(await new Promise((receive) => calls.subscribeAndPublish(counter, 'hello', receive)), 'hello')
  }
  equal(await calls.incrementInPipeline(counters), [5, 5])
  equal((await calls.scan(`{?}${key}:counter`)).sort(), counters.sort())
}
