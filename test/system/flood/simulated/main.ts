/** `main.ts [--seed N] [--seeds COUNT]` runs one simulated flood per seed, and prints its figures as a line of JSON. */
import { parseArgs } from 'node:util'
import { freshSeed } from '../../../support/random.ts'
import { describe } from '../crowd.ts'
import { drawWave, runWave, withBusySites } from './flood.ts'

const { values } = parseArgs({
  options: { seed: { type: 'string', default: `${freshSeed()}` }, seeds: { type: 'string', default: '1' } },
})
const [first, count] = [Number(values.seed), Number(values.seeds)]
if (!Number.isInteger(first) || !Number.isInteger(count)) throw new Error('invalid --seed or --seeds: must be integers')
let failed = 0
for (let seed = first; seed < first + count; seed++) {
  const { roundTripMs, crowds } = drawWave(seed)
  await withBusySites(roundTripMs, async (cluster) => {
    const figures = await runWave(cluster, crowds)
    if (figures.problems.length > 0) failed++
    console.log(JSON.stringify({ seed, ...figures, roundTripMs, crowds: crowds.map(describe) }))
  })
}
console.log(`${count - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
