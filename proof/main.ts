/** `npm run prove`: proves the theorems of both models. Exits with 1 unless every obligation is proved. */
import { Command, InvalidArgumentError } from 'commander'
import { counterexample } from './counterexample.ts'
import { ModelError } from './language.ts'
import { loadModel, MODEL_NAMES, type ModelName } from './models.ts'
import { obligationsOf } from './obligations.ts'
import { prove } from './prove.ts'
import { openCvc5, openZ3, type Solver } from './solver.ts'

const PROGRESS_INTERVAL = 100

function positive(text: string): number {
  if (!/^[1-9]\d{0,4}$/.test(text)) throw new InvalidArgumentError('It must be a positive integer.')
  return Number(text)
}

const options = new Command('npm run prove --')
  .option('--only <pattern>', 'check only the obligations whose names match, such as "^epaxos: keepsFast after"')
  .option('--seeds <count>', 'the number of seeds with which the solver must succeed', positive, 1)
  .option('--timeout <seconds>', 'the limit for one obligation and seed', positive, 60)
  .option('--cvc5', 'use the program cvc5 instead of Z3')
  .parse()
  .opts<{ only?: string; seeds: number; timeout: number; cvc5?: true }>()

const z3 = await openZ3(options.timeout)
const counts = { passed: 0, failed: 0 }
try {
  const solver = options.cvc5 ? openCvc5(options.timeout) : z3
  console.log(`${solver.name}, seeds: ${options.seeds}`)
  for (const name of MODEL_NAMES) await proveModel(name, solver).catch((error) => reportRefusal(name, error))
} finally {
  await z3.close()
}
if (options.only !== undefined) console.log('This run is no proof: it leaves out obligations.')
console.log(`${counts.passed} passed, ${counts.failed} failed`)
process.exitCode = counts.failed === 0 && counts.passed > 0 ? 0 : 1

function reportRefusal(name: ModelName, error: unknown): void {
  if (!(error instanceof ModelError)) throw error
  counts.failed++
  console.log(`FAILED to read ${name}.model with ${name}.proof: ${error.message}`)
}

async function proveModel(name: ModelName, solver: Solver): Promise<void> {
  const model = loadModel(name)
  const selected = new RegExp(options.only ?? '')
  const obligations = obligationsOf(model).filter((obligation) => selected.test(`${name}: ${obligation.name}`))
  let done = 0
  let slowest = { name: '', ms: 0 }
  for await (const { obligation, failure, slowestMs } of prove(obligations, solver, options.seeds)) {
    counts[failure === null ? 'passed' : 'failed']++
    if (slowestMs > slowest.ms) slowest = { name: obligation.name, ms: Math.ceil(slowestMs) }
    if (failure !== null) {
      console.log(`FAILED ${name}: ${obligation.name}: ${failure}`)
      for (const line of await counterexample(model, obligation, z3)) console.log(`  ${line}`)
    }
    if (++done % PROGRESS_INTERVAL !== 0 && done < obligations.length) continue
    console.log(
      `${name}: ${done} of ${obligations.length} checked; the slowest took ${slowest.ms} ms (${slowest.name})`,
    )
  }
}
