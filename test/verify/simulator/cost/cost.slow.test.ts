import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ALWAYS_FAIL } from '../../../../bench/meter/cases.ts'
import { freshSeed } from '../../../support/random.ts'
import { withSites } from '../../../support/sites/sites.ts'
import { Failure } from '../applications/redis-client.ts'
import { BY_DESIGN, CALLS, SETUP } from './calls.ts'
import { CLIENT_KINDS } from './clients.ts'
import { checkCost, checkPipelines, MAX_ROUND_TRIPS } from './cost.ts'

const test = suite('the cost of pipelines')

test('only the first call of a script writes its text to the journal', () =>
  withSites(async ({ sites: [site] }) => {
    const connection = site.redis()
    const call = () => site.cost(() => connection.pipeline([['eval', `return 1 --${'.'.repeat(5000)}`, '1', 'k']]))
    assert.ok((await call()).journalBytes > 5000)
    assert.ok((await call()).journalBytes < 1000)
  }))

for (const kind of CLIENT_KINDS) {
  // Only the Redis port has paths for particular commands, so a sample is enough for the other clients.
  const count = kind === 'Redis' ? undefined : 16
  test(`${kind} client: random pipelines stay within their bounds`, () => checkCost(freshSeed(), kind, count))
}

test('ordered embedded calls of several keys, each a group of its own, stay within their bounds', () =>
  withSites(({ sites: [site], sleep }) => {
    // A short pipeline repeats its namespaces in the footprint, and a long one uses up the margin of its instance.
    const pipelines = ['move', 'copy', 'rename', 'del', 'sinterstore'].flatMap((name) =>
      [1, 5, 40].map((length) => ({ calls: new Array(length).fill(CALLS.get(name)?.at(-1)), gap: 0 })),
    )
    return checkPipelines(site, sleep, 'ordered embedded', pipelines)
  }))

test('a single call stays within its bounds, also if it reserves the next slots', () =>
  withSites(({ sites: [site], sleep }) => {
    // The setup of each takes a slot too, so the reservations fall on either.
    const pipeline = { calls: CALLS.get('set')?.slice(0, 1) ?? [], gap: 0 }
    return checkPipelines(site, sleep, 'ordered embedded', new Array(20).fill(pipeline))
  }))

test('every command has a call that succeeds, and those that may cost more do', () =>
  withSites(async ({ sites: [site] }) => {
    const connection = site.redis()
    const failing: string[] = []
    const costly: string[] = []
    await connection.pipeline(SETUP)
    for (const [name, calls] of CALLS) {
      const commands = calls.flatMap(({ commands }) => commands)
      const { result, roundTrips } = await site.cost(() => connection.pipeline([...SETUP, ...commands, ['incr', 'n']]))
      const own = result.slice(SETUP.length).filter((_, at) => commands[at]?.[0] === name.split('|')[0])
      if (own.every((reply) => reply instanceof Failure)) failing.push(name)
      if (roundTrips > MAX_ROUND_TRIPS) costly.push(name)
      if (name === 'script|flush') await connection.pipeline(SETUP)
    }
    // These have no reply but an error, as has `CLUSTER` without `--redis-shards`.
    const cluster = ['slots', 'shards', 'nodes', 'info', 'keyslot'].map((name) => `cluster|${name}`)
    assert.equal(failing, [...ALWAYS_FAIL, 'script|kill', 'monitor', 'shutdown', ...cluster])
    assert.equal(costly.sort(), [...BY_DESIGN.keys()].sort())
  }))

test.run()
