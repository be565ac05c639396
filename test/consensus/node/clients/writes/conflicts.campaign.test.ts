import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freshSeed, Random } from '../../../../support/random.ts'
import { compareWithLeader, zipf } from '../../../../support/sites/conflicts.ts'
import { FIVE_SITES_MS } from '../../../../support/sites/sites.ts'
import { rounds } from '../../../../support/volumes.ts'

const test = suite('conflicts at random sites, rates and skews')

/** Near the point where full forwarding starts to pay, a load may stay somewhat slower than with a leader. */
const MAX_MEAN = 1.25

const first = freshSeed()
for (let seed = first; seed < first + rounds(3); seed++) {
  const random = new Random(seed)
  const sites = [...FIVE_SITES_MS.keys()]
  for (let left = random.pick([0, 2]); left > 0; left--) sites.splice(random.below(sites.length), 1)
  const rate = Math.round(100 * 30 ** random.next())
  const [skew, keys] = [random.below(100) / 100, random.pick([100, 1000, 100_000])]

  test(`seed ${seed}: sites ${sites}, ${rate} writes per second, ${keys} keys with a skew of ${skew}`, async () => {
    const roundTripMs = sites.map((from) => sites.map((to) => FIVE_SITES_MS[from]?.[to] as number))
    const compare = await compareWithLeader(roundTripMs, { keys: zipf(skew, keys), rate, durationMs: 12_000, seed })
    const { mean, failed } = compare(5000)
    assert.is(failed, 0)
    assert.ok(mean <= MAX_MEAN, `the mean latency is ${mean} times a leader's`)
  })
}

test.run()
