/** `npm run campaign [-- PART… --seed N]`: the long and randomized runs that the gate leaves out. */
import { Argument, Command } from 'commander'
import { freshSeed } from '../../support/random.ts'
import { runParts, type Verdict } from './campaign.ts'
import { PARTS } from './parts.ts'

const command = new Command('npm run campaign --')
  .addArgument(new Argument('[parts...]', 'the parts to run; all by default').choices(PARTS.map(({ name }) => name)))
  .option('--seed <integer>', 'repeat an earlier run (default: a fresh seed)')
  .addHelpText('after', ['\nParts:', ...PARTS.map(({ name, summary }) => `  ${name.padEnd(14)}${summary}`)].join('\n'))
  .parse()

const { seed = String(freshSeed()) } = command.opts<{ seed?: string }>()
if (!/^\d{1,10}$/.test(seed)) command.error(`error: invalid seed: must be an integer of at most 10 digits, got ${seed}`)

// A part that is requested by name is never skipped: without its data, it fails.
const names = command.args
const skipped = names.length > 0 ? [] : PARTS.filter(({ variable }) => variable !== undefined && !process.env[variable])
const parts = PARTS.filter((part) => (names.length > 0 ? names.includes(part.name) : !skipped.includes(part)))

const verdicts = await runParts(parts, Number(seed), console.log)
for (const { name, variable } of skipped) console.log(`skipped ${name}: ${variable} is not set; see test/README.md`)
const count = (wanted: Verdict) => verdicts.filter((verdict) => verdict === wanted).length
const totals = [`${count('ok')} passed`, `${count('FAILED')} failed`]
if (count('known') > 0) totals.push(`${count('known')} with known failures (docs/guarantees.md)`)
if (skipped.length > 0) totals.push(`${skipped.length} skipped`)
console.log(totals.join(', '))
process.exitCode = count('FAILED') > 0 ? 1 : 0
