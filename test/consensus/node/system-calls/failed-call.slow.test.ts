import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../../src/consensus/storage/journal.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'
import { CHECKPOINT_WRITES, SCENARIOS, setReadOnly, startAndWrite } from './scenarios.ts'
import { sweep } from './sweep.ts'
import { runTrial, type Scenario, type Trial } from './trial.ts'

const test = suite('one call into the file system fails')
const onLinux = requiring(test, 'Linux')

const AFTER_RENAME = { call: 'open /checkpoints #1', code: 'EMFILE' }

function assertStopped({ failures }: Trial, reason: RegExp): void {
  assert.match(failures[0]?.message ?? 'the replica has not stopped', reason)
}

onLinux('a replica starts again if it stops soon after the last checkpoint of an epoch was not synced', async () => {
  const scenario: Scenario = {
    name: 'an epoch change under load',
    peers: 2,
    async run(trial) {
      await startAndWrite(trial, 1)
      trial.arm()
      trial.subject?.change({ kind: 'writes', isReadOnly: true }).catch(() => {})
      // These writes are still undecided when the epoch ends, so a member that resumes has records to journal.
      for (let ms = 0; ms < 1000 && !trial.files.hasFailed; ms++) {
        for (const peer of trial.peers) peer.propose(Uint8Array.of(255)).catch(() => {})
        await trial.pass(1)
      }
      await trial.pass(1000)
      await trial.stop()
      await trial.start()
      await setReadOnly(trial, false)
    },
  }
  assertStopped(await runTrial(scenario, 'file', AFTER_RENAME), /failed to finish checkpoint .*EMFILE/)
})

onLinux('the last checkpoint of an epoch is not written again after its rename', async () => {
  const trial = await runTrial(SCENARIOS.changeAlone, 'lmdb', { call: 'sync /checkpoints #1', code: 'EIO' })
  assertStopped(trial, /failed to finish checkpoint .*EIO/)
})

onLinux('the last checkpoint of an epoch is written again if its rename was refused', async () => {
  const fault = { call: 'rename /checkpoints/.unfinished-2 #1', code: 'ENOSPC' }
  const { files, failures } = await runTrial(SCENARIOS.changeAlone, 'file', fault)
  assert.equal([files.hasFailed, failures], [true, []])
})

onLinux('an ordinary checkpoint whose name was not synced is retried, and then removed', async () => {
  const run = async (trial: Trial) => {
    await startAndWrite(trial, CHECKPOINT_WRITES)
    trial.arm()
    await trial.write(CHECKPOINT_WRITES)
    await trial.pass(5000)
    assert.equal(readdirSync(join(trial.path, 'checkpoints')), ['1', '2'])
    await trial.pass(6000)
    assert.equal(readdirSync(join(trial.path, 'checkpoints')), ['3'])
  }
  assert.equal((await runTrial({ name: 'a checkpoint', peers: 0, run }, 'file', AFTER_RENAME)).failures, [])
})

onLinux('no exception escapes from a replica that has no descriptor to resume a checkpoint transfer', async () => {
  const trial = await runTrial(SCENARIOS.resume, 'file', { call: 'openSync /dev/null #1', code: 'EMFILE' })
  assertStopped(trial, /cannot be received: EMFILE/)
})

for (const journal of JOURNAL_KINDS) {
  onLinux(`a start that fails leaves no file open: ${journal} journal`, async () => {
    const trial = await runTrial(SCENARIOS.replay, journal, { call: 'sync /journal #1', code: 'EIO' })
    assertStopped(trial, /failed to open journal/)
  })
}

onLinux('a file that cannot be looked up is not reported as missing', async () => {
  for (const call of ['statSync /journal #1', 'statSync /checkpoints/1/data.mdb #1'])
    assertStopped(await runTrial(SCENARIOS.restore, 'lmdb', { call, code: 'EIO' }), /EIO/)
})

const random = new Random(freshSeed())
const { restore, checkpoint, changeAlone, catchUp } = SCENARIOS
sweep(test, [restore, checkpoint, changeAlone, catchUp, SCENARIOS.join], (faults) => [random.pick(faults)])

test.run()
