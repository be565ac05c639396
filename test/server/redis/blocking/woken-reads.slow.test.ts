import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withSites } from '../../../support/sites/sites.ts'

const test = suite('a woken XREAD across regions')

for (const [words, probes] of [
  ['XREAD BLOCK 0 STREAMS s 0', 0],
  ['XREAD BLOCK 5000 STREAMS s $', 0],
  ['XREAD COUNT 1 BLOCK 0 STREAMS s s 0 0', 0],
  ['XREAD BLOCK 0 STREAMS s other 0 0', 1],
] as const) {
  test(`${words} replies ${probes} round trips after its replica has executed the entry`, () =>
    withSites(async ({ sites: [site], sleep }) => {
      const reply = site.redis().call(...words.split(' '))
      await sleep(1000)
      await site.redis().call('XADD', 's', '1-1', 'field', 'value')
      const { result, roundTrips } = await site.cost(() => reply)
      assert.equal((result as unknown[])[0], ['s', [['1-1', ['field', 'value']]]])
      assert.is(Math.round(roundTrips), probes)
    }))
}

test('the first attempt asks a quorum', () =>
  withSites(async ({ sites: [site], sleep }) => {
    await site.redis().call('XADD', 's', '1-1', 'field', 'value')
    await sleep(1000)
    const { roundTrips } = await site.cost(() => site.redis().call('XREAD', 'BLOCK', 0, 'STREAMS', 's', 0))
    assert.is(Math.round(roundTrips), 1)
  }))

test.run()
