/**
 * Proves both models again through the translator of mypyvy, which must also refuse some mutants. `MYPYVY` names a
 * checkout of https://github.com/wilcoxjay/mypyvy (last tried: cd80557a). `MYPYVY_PYTHON` names a Python 3.12 with
 * z3-solver, ply, networkx and typing_extensions, all of which conda-forge has; the default is `python3`.
 */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { MODEL_NAMES, type ModelName, textsOf } from '../../../../proof/models.ts'
import { withFolder } from '../../../support/cli.ts'
import { CONSENSUS_MUTANTS } from '../mutants/consensus.ts'
import { ORDER_MUTANTS } from '../mutants/order.ts'

const PROOFS = join(import.meta.dirname, '../../../../proof')

/** The exit code of check.py for an obligation that is not proved. A crash has another one. */
const NOT_PROVED = 3

/** Without finite sorts, the solver may search for a counterexample until its timeout. So this is only a sample. */
const SAMPLE: Record<ModelName, string[]> = {
  epaxos: [
    'case c ignores maybeCommitted',
    'case b takes any accepted value',
    'a Waiting ends the wait of a dependency',
    'any fast quorum commits with one sync',
    'no wait',
  ],
  order: ['a replay executes only at its end', 'without Visibility', 'E does not wait for the journal'],
}

/** Returns the exit code of check.py for this text of a model. */
function check(name: ModelName, text: string, ...options: string[]): Promise<number | null> {
  return withFolder(async (folder) => {
    const model = join(folder, `${name}.model`)
    writeFileSync(model, text)
    const args = [join(import.meta.dirname, 'check.py'), model, join(PROOFS, `${name}.proof`), ...options]
    if (name === 'order') args.push('--consensus', join(PROOFS, 'epaxos.model'))
    const python = process.env.MYPYVY_PYTHON ?? 'python3'
    const { status, error } = spawnSync(python, ['-B', '-W', 'ignore', ...args], { stdio: 'inherit' })
    if (error) throw error
    return status
  })
}

function report(isPassed: boolean, what: string): void {
  console.log(`${isPassed ? 'ok    ' : 'FAILED'} mypyvy ${what}`)
  if (!isPassed) process.exitCode = 1
}

async function checkWithMutants(name: ModelName): Promise<void> {
  const { model } = textsOf(name)
  report((await check(name, model)) === 0, `proves ${name}.model`)
  for (const title of SAMPLE[name]) {
    const { patch, fails } = [...CONSENSUS_MUTANTS, ...ORDER_MUTANTS].find((mutant) => mutant.name === title)!
    const status = await check(name, model.replace(...patch), '--only', fails, '--timeout-ms', '4000')
    report(status === NOT_PROVED, `refuses the mutant "${title}"`)
  }
}

if (process.env.MYPYVY) for (const name of MODEL_NAMES) await checkWithMutants(name)
else console.log('skipped mypyvy: MYPYVY is not set; see docs/protocol.md §13')
