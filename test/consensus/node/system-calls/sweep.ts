import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../../src/consensus/storage/journal.ts'
import { requiring } from '../../../support/requirements.ts'
import { volume } from '../../../support/volumes.ts'
import { type Fault, faultsOf } from './file-system.ts'
import { runTrial, type Scenario } from './trial.ts'

/** Defines a test per scenario and journal. It lists the calls, and repeats the scenario with each chosen fault. */
export function sweep(test: Test, scenarios: readonly Scenario[], choose: (faults: Fault[]) => Fault[]): void {
  for (const scenario of scenarios) {
    for (const journal of JOURNAL_KINDS) {
      requiring(test, 'Linux')(`${scenario.name}: ${journal} journal`, async () => {
        const { calls } = (await runTrial(scenario, journal, null)).files
        assert.ok(calls.includes('sync /checkpoints #1'), 'the calls are not intercepted')
        const violations: string[] = []
        // Concurrent operations list their calls in any order.
        for (const fault of choose(calls.sort().flatMap(faultsOf))) {
          await runTrial(scenario, journal, fault).then(
            ({ files }) => volume(files.hasFailed ? 'failed system calls' : 'system calls that did not recur', 1),
            (error) => violations.push(error.message),
          )
        }
        assert.is(violations.length, 0, violations.join('\n'))
      })
    }
  }
}
