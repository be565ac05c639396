import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freshSeed } from '../../support/random.ts'
import { canRun } from '../../support/requirements.ts'
import { volume } from '../../support/volumes.ts'
import { check } from '../../verify/linearizability/checker.ts'
import { keyValueModel } from '../../verify/simulator/workloads/key-value-model.ts'
import { type KeyValueOperation, readHistory } from './history-file.ts'
import { describe, runSeries } from './series.ts'

const test = suite('chaos')

const seed = freshSeed()
const FAULTS = [
  'killOne',
  'cutOneWay',
  'freeze',
  'killAll',
  'isolate',
  ...(canRun('slow disks', 'strace') ? ['slowDisk'] : []),
]

test('what clients see under faults is linearizable; with one read altered it is not (scenario 26, 27)', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-chaos-'))
  try {
    const options = { seed, folder, replicas: 3, faults: FAULTS, goOn: (rounds: number) => rounds < 1, log: () => {} }
    const summary = await runSeries(options)
    console.log(`seed ${seed}: ${describe(summary)}`)
    assert.ok(summary.operations > 100 && summary.increments > 10, `seed ${seed}: too few operations completed`)
    for (const file of readdirSync(folder)) judgeAltered(readHistory(join(folder, file)))
    volume('chaos operations', summary.operations)
    volume('chaos faults', FAULTS.length)
  } catch (error) {
    ;(error as Error).message += `\n(seed ${seed})`
    throw error
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
})

function judgeAltered(history: readonly KeyValueOperation[]): void {
  assert.ok(check(keyValueModel, history).linearizable, 'as the file has it')
  const isRead = ({ input, output }: KeyValueOperation) =>
    output !== null && input.f === 'operation' && 'get' in input.operation
  const reads = history.filter(isRead)
  const read = reads[reads.length >> 1] as KeyValueOperation
  const altered = history.map((op) => (op === read ? { ...op, output: '0:never written' } : op))
  const verdict = check(keyValueModel, altered)
  assert.is(verdict.linearizable, false)
  if (!verdict.linearizable) assert.match(verdict.window, 'never written')
}

test.run()
