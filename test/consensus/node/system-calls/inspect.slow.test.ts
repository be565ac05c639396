/** Files are only removed here, or written through the storage, so LMDB never sees a corrupt structure. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { CheckpointReader } from '../../../../src/consensus/storage/checkpoints.ts'
import { LEARNER_ID, openJournal } from '../../../../src/consensus/storage/directory.ts'
import { JOURNAL_KINDS, type Journal } from '../../../../src/consensus/storage/journal.ts'
import { openCheckpoints } from '../../../../src/consensus/storage/lmdb-checkpoints.ts'
import { encodeRecords } from '../../../../src/core/codec/core.ts'
import { OWN_CLUSTER_VERSION } from '../../../../src/core/protocol/cluster-version.ts'
import { RecordType } from '../../../../src/core/protocol/records.ts'
import { Random } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'
import { flipInValue } from '../../storage/injection.ts'
import { CHECKPOINT_WRITES, setReadOnly, startAndWrite } from './scenarios.ts'
import { copyDirectory, corruptionOf, runTrial, type Trial } from './trial.ts'

const test = suite('inspect finds the corruption that a start reports')

/** A directory without a checkpoint, with one, and with a second one that has ended epoch 0 and has no state. */
type Stage = 'initial' | 'checkpoint' | 'ended'
type Corruption = (path: string) => unknown

function remove(name: string): Corruption {
  return (path) => rmSync(join(path, name), { recursive: true })
}

function inJournal(change: (journal: Journal) => void): Corruption {
  return async (path) => {
    const journal = await openJournal(join(path, 'journal'))
    change(journal)
    await journal.close()
  }
}

function appendFrom(epoch: number): Corruption {
  const record = { type: RecordType.bal, epoch, row: 0, slot: 99, ballot: 1 } as const
  return inJournal((journal) => journal.append(encodeRecords([record], OWN_CLUSTER_VERSION)))
}

/** Writes the newest checkpoint again, without a section. */
function rewrite(omitted: string | null): Corruption {
  return async (path) => {
    const store = await openCheckpoints(join(path, 'checkpoints'))
    const reader = store.latest() as CheckpointReader
    const writer = store.begin(reader.header)
    for (const { name } of reader.sections)
      if (name !== omitted) for (const chunk of reader.chunks(name)) await writer.append(name, chunk)
    reader.close()
    await writer.finish()
    await store.close()
  }
}

function makeLearner(path: string): void {
  const file = join(path, 'identity.json')
  const identity = { ...JSON.parse(readFileSync(file, 'utf8')), id: LEARNER_ID, replicas: 0, addresses: [] }
  writeFileSync(file, JSON.stringify(identity))
}

const flipInitialState: Corruption = (path) => flipInValue(join(path, 'initial-state/1/data.mdb'), new Random(1))

const CORRUPTIONS: readonly (readonly [name: string, Stage, Corruption])[] = [
  ['no journal', 'initial', remove('journal')],
  ['no initial state', 'initial', remove('initial-state')],
  ['a flipped bit in the initial state', 'initial', flipInitialState],
  ['a cut journal without a checkpoint', 'initial', inJournal((journal) => journal.cut(2))],
  ['a learner with votes', 'initial', makeLearner],
  ['no checkpoint', 'checkpoint', remove('checkpoints/1')],
  ['no protocol state', 'checkpoint', rewrite('core')],
  ['no sessions', 'checkpoint', rewrite('sessions')],
  ['an entry of a later epoch', 'checkpoint', appendFrom(1)],
  ['an entry of an earlier epoch', 'ended', appendFrom(0)],
  ['no state before the end of an epoch', 'ended', remove('checkpoints/1')],
  ['no journal before the end of an epoch', 'ended', inJournal((journal) => journal.trim(journal.last))],
  ['an epoch that ends twice', 'ended', rewrite(null)],
]

async function makeStages(trial: Trial): Promise<Record<Stage, string>> {
  await startAndWrite(trial, 1)
  const initial = trial.copy()
  await startAndWrite(trial, CHECKPOINT_WRITES)
  const checkpoint = trial.copy()
  void trial.subject?.change({ kind: 'writes', isReadOnly: true })
  await trial.until('the next epoch', () => trial.subject?.members().epoch === 1)
  const ended = trial.copy()
  await setReadOnly(trial, false)
  return { initial, checkpoint, ended }
}

async function run(trial: Trial): Promise<void> {
  const stages = await makeStages(trial)
  for (const path of Object.values(stages)) assert.equal(await corruptionOf(path), [])
  const missed: string[] = []
  for (const [name, stage, corrupt] of CORRUPTIONS) {
    const path = join(trial.path, '..', name)
    copyDirectory(stages[stage], path)
    await corrupt(path)
    if ((await corruptionOf(path)).length === 0) missed.push(name)
    assert.is(await trial.openCopy(path).catch(({ code }) => code), 'corrupt', `the start accepts ${name}`)
  }
  assert.is(missed.length, 0, `inspect misses: ${missed.join(', ')}`)
}

for (const journal of JOURNAL_KINDS) {
  requiring(test, 'Linux')(`${journal} journal`, async () => {
    await runTrial({ name: 'corrupt copies', peers: 0, run }, journal, null)
  })
}

test.run()
