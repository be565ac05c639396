import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { some } from '../../support/volumes.ts'
import { countCosts, readBaseline, regressionsOf } from './count.ts'

const test = suite('the CPU cost of a command')

const baseline = readBaseline()

test('no load costs over 2 % more than its baseline', async () => {
  const [loads, regressions] = [[] as string[], [] as string[]]
  for await (const counted of countCosts()) {
    loads.push(counted.load)
    regressions.push(...regressionsOf(counted, baseline))
  }
  assert.equal(loads, Object.keys(baseline.costs))
  assert.equal(regressions, [], 'if this is intended, run: npm run cost -- --save REASON')
})

const LOOPS = [
  { file: 'server/redis/server.ts', from: 'this.statistics.sample(replica)' },
  { file: 'server/websocket/client-websockets.ts', from: 'const connectionsToFlush = this.#connectionsToFlush' },
]

for (const { file, from } of some('planted loops over connections', LOOPS, 1)) {
  test(`a loop over all connections in each turn is found, although it calls nothing: ${file}`, async () => {
    const to = `for (const connection of this.#connections) if (!connection) break\n${from}`
    for await (const counted of countCosts([{ file, from, to }])) {
      if (regressionsOf(counted, baseline).some((regression) => regression.includes('blocks'))) return
    }
    assert.unreachable('no load costs more')
  })
}

test.run()
