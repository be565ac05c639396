import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Executor } from '../../../../src/consensus/execution/executor.ts'
import type { Respond } from '../../../../src/consensus/node/base/requests.ts'
import { BackupBarrier } from '../../../../src/consensus/node/checkpoints/backup-barrier.ts'
import type { CheckpointReader } from '../../../../src/consensus/storage/checkpoints.ts'
import type { EpaxosError } from '../../../../src/core/base/errors.ts'

const test = suite('backup barriers')

const DONE = { outcome: 'done', results: new Uint8Array(0) } as const

/** `barriers`: those that were proposed. `taken`: whether the executor stood still, for each checkpoint. */
function made() {
  const executor = { atPoint: false }
  const barriers: Respond[] = []
  const taken: boolean[] = []
  const backupBarrier = new BackupBarrier(
    {
      executor: executor as Executor,
      proposals: { submitEmpty: (_, respond) => barriers.push(respond) },
    },
    async () => {
      taken.push(executor.atPoint)
      return {} as CheckpointReader
    },
  )
  return { backupBarrier, executor, barriers, taken }
}

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'done',
    (error: EpaxosError) => error.code,
  )

test('a checkpoint starts when its barrier executes, while the executor is paused', async () => {
  const { backupBarrier, barriers, taken } = made()
  const asked = [codeOf(backupBarrier.want()), codeOf(backupBarrier.want())]
  backupBarrier.turn()
  assert.equal([barriers.length, taken, backupBarrier.inFlight], [1, [], true])
  barriers[0]?.(DONE)
  assert.equal([taken, backupBarrier.inFlight], [[true, true], false])
  assert.equal(await Promise.all(asked), ['done', 'done'])
})

test('a request during a barrier waits for the next barrier, and until the checkpoint has started', async () => {
  const { backupBarrier, executor, barriers, taken } = made()
  const first = codeOf(backupBarrier.want())
  backupBarrier.turn()
  const second = codeOf(backupBarrier.want())
  barriers[0]?.(DONE)
  assert.equal([await first, taken.length], ['done', 1])
  backupBarrier.turn()
  assert.is(barriers.length, 1)
  executor.atPoint = false
  backupBarrier.turn()
  barriers[1]?.(DONE)
  assert.equal([await second, taken.length], ['done', 2])
})

test('there is no checkpoint if no quorum confirms the barrier, or if none can be taken', async () => {
  const { backupBarrier, executor, barriers, taken } = made()
  const unconfirmed = codeOf(backupBarrier.want())
  backupBarrier.turn()
  barriers[0]?.({ outcome: 'unknown', code: 'timeout', message: 'no quorum' })
  const givenUp = codeOf(backupBarrier.want())
  backupBarrier.giveUp()
  assert.equal([await unconfirmed, await givenUp, taken, executor.atPoint], ['not_ready', 'not_ready', [], false])
})

test.run()
