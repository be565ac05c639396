import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup, encodeOpen } from '../../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { prepareGroup } from '../../../../src/consensus/execution/prepare-group.ts'
import { onlyResult } from '../../../../src/consensus/execution/results.ts'
import { requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { restoreBackup } from '../../../../src/consensus/node/checkpoints/restore-backup.ts'
import { readSurvivor } from '../../../../src/consensus/node/checkpoints/survivor.ts'
import { DataDirectory, journalIn } from '../../../../src/consensus/storage/directory.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../../../../src/consensus/storage/journal.ts'
import { CommandError, type EpaxosError } from '../../../../src/core/base/errors.ts'
import { encodeRecords } from '../../../../src/core/codec/core.ts'
import { FORMAT_VERSION } from '../../../../src/core/codec/primitives/limits.ts'
import { FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import { OWN_CLUSTER_VERSION } from '../../../../src/core/protocol/cluster-version.ts'
import { type Batch, CommandKind, Mode } from '../../../../src/core/protocol/messages.ts'
import { RecordType } from '../../../../src/core/protocol/records.ts'
import { jsonMachine } from '../../../../src/embedded/key-value-store.ts'
import { Replica } from '../../../../src/embedded/replica.ts'
import { readResult } from '../../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { runCli, withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('restore of a backup')

/** Runs `body` with a cluster of one, and closes it. */
async function withReplica<T>(data: string, body: (replica: Replica) => Promise<T>): Promise<T> {
  const [port] = await freePorts(1)
  const machine = new KeyValueMachine()
  const replica = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], data, machine })
  try {
    await until(() => replica.notReady === null, 'the replica to be ready')
    return await body(replica)
  } finally {
    await replica.close()
  }
}

async function backUp(replica: Replica, file: string): Promise<void> {
  const backup = await replica.backup()
  const bytes = Buffer.concat([...backup.pieces])
  assert.is(bytes.length, backup.bytes)
  writeFileSync(file, bytes)
  backup.close()
}

/** An invalid option, as a JavaScript caller could pass it. */
const WRONG_JOURNAL = { journal: 'paper' as JournalKind }

function restore(file: string, data: string, journal = DEFAULT_JOURNAL) {
  return restoreBackup({ file, data, id: 0, replicas: 1, journal, machine: new KeyValueMachine() })
}

const BACKUP = join(import.meta.dirname, '../../../system/upgrade/format-12.backup')

async function increment(replica: Replica, session: string | Uint8Array, first: number): Promise<number> {
  const result = await replica.propose(incrementCommand('n', 1), { session, first, acknowledged: 0 })
  return Number(Buffer.from(readResult(result).value).toString())
}

async function read(replica: Replica, key: string): Promise<string> {
  return Buffer.from(readResult(await replica.propose(getCommand(key))).value).toString()
}

/** The name of a session that a command has opened. */
function openSession(replica: Replica): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    requestsOf(replica).submit(encodeOpen(), (response) => {
      if (response.outcome === 'done') resolve(onlyResult(response.results).slice())
      else reject(new CommandError(response.code, response.outcome, response.message))
    })
  })
}

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'done',
    (error: EpaxosError) => error.code,
  )

test('the state is that of the backup; a session request that was applied is not applied again', () =>
  withFolder(async (folder) => {
    const [old, file, data] = ['old', 'backup', 'new'].map((name) => join(folder, name)) as [string, string, string]
    const [opened, oldId] = await withReplica(old, async (replica) => {
      const opened = await openSession(replica)
      await replica.propose(putCommand('k', 'before'))
      assert.is(await increment(replica, 'chosen', 1), 1)
      assert.is(await increment(replica, opened, 1), 2)
      await backUp(replica, file)
      await replica.propose(putCommand('k', 'after'))
      assert.is(await increment(replica, 'chosen', 2), 3)
      assert.is(await increment(replica, opened, 2), 4)
      return [opened, replica.clusterId] as const
    })
    await restore(file, data)
    await withReplica(data, async (replica) => {
      assert.is.not(replica.clusterId, oldId)
      assert.is(await read(replica, 'k'), 'before')
      for (const [session, result] of [
        ['chosen', 1],
        [opened, 2],
      ] as const) {
        assert.is(await increment(replica, session, 1), result, 'the result that the backup kept')
      }
      assert.is(await read(replica, 'n'), '2', 'nothing was done again')
      // These requests were applied after the backup, so the restored cluster has not applied them.
      assert.is(await increment(replica, 'chosen', 2), 3)
      assert.is(await increment(replica, opened, 2), 4)
    })
    // A restart finds the journal that follows the restored checkpoint.
    await withReplica(data, async (replica) => assert.is(await read(replica, 'n'), '4'))
  }))

test('no session name is assigned twice, by the restored cluster or by another one from the same backup', () =>
  withFolder(async (folder) => {
    const file = join(folder, 'backup')
    const names = new Set<string>()
    const openSome = async (replica: Replica) => {
      for (let i = 0; i < 3; i++) names.add(Buffer.from(await openSession(replica)).toString('hex'))
    }
    const late = await withReplica(join(folder, 'old'), async (replica) => {
      await openSome(replica)
      await backUp(replica, file)
      await openSome(replica)
      return await openSession(replica)
    })
    for (const data of ['a', 'b'].map((name) => join(folder, name))) {
      await restore(file, data)
      await withReplica(data, async (replica) => {
        await openSome(replica)
        const error = await increment(replica, late, 1).catch((error: CommandError) => error)
        const { code, outcome } = error as CommandError
        assert.equal([code, outcome], ['session_expired', 'unknown'], 'a session that was opened after the backup')
      })
    }
    assert.is(names.size, 3 + 3 + 3 + 3)
  }))

test('an incomplete restore is refused by a replica, and can be repeated', () =>
  withFolder(async (folder) => {
    const [file, data] = [join(folder, 'backup'), join(folder, 'data')]
    await withReplica(join(folder, 'old'), async (replica) => {
      await replica.propose(putCommand('k', 'v'))
      await backUp(replica, file)
    })
    const owner = { cluster: 'local', id: 0, replicas: 1, formatVersion: FORMAT_VERSION }
    const stopped = DataDirectory.restore(data, owner, { origin: 'a'.repeat(64), tokenFloor: 0 }, 0, async () => {
      throw Object.assign(new Error('no space'), { code: 'ENOSPC' })
    })
    assert.is(await codeOf(stopped), 'disk_full')
    const start = await withReplica(data, async () => {}).catch((error: EpaxosError) => error)
    const { code, message } = start as EpaxosError
    assert.is(code, 'foreign_directory')
    assert.match(message, 'holds an incomplete restore: run epaxos restore again')
    await restore(file, data)
    assert.not(readdirSync(data).includes('restoring'))
    await withReplica(data, async (replica) => assert.is(await read(replica, 'k'), 'v'))
    assert.is(await codeOf(restore(file, data)), 'exists')
  }))

test('a restored member that is started with the command line of a learner reports which one it needs', () =>
  withFolder(async (folder) => {
    const data = join(folder, 'data')
    await restoreBackup({ file: BACKUP, data, id: 2, replicas: 3, machine: new KeyValueMachine() })
    const [port] = await freePorts(1)
    const opening = Replica.open({ join: `127.0.0.1:${port}`, data, machine: new KeyValueMachine() })
    const { code, message } = await opening.then(
      () => assert.unreachable() as never,
      (error: EpaxosError) => error,
    )
    assert.is(code, 'foreign_directory')
    assert.match(message, 'start it with --id 2 and all addresses in --peers')
  }))

test('a member whose restored checkpoint is corrupt or missing does not start empty', () =>
  withFolder(async (folder) => {
    const [file, data] = [join(folder, 'backup'), join(folder, 'data')]
    await withReplica(join(folder, 'old'), async (replica) => {
      await replica.propose(putCommand('k', 'a value to be found'))
      await backUp(replica, file)
    })
    await restore(file, data)
    // Its journal has all values from the first one on.
    await withReplica(data, async (replica) => assert.is(await read(replica, 'k'), 'a value to be found'))
    const [number = ''] = readdirSync(join(data, 'checkpoints'))
    const path = join(data, 'checkpoints', number, 'data.mdb')
    const content = readFileSync(path)
    const at = content.lastIndexOf('a value to be found')
    assert.ok(at > 0)
    content[at] = (content[at] as number) ^ 1
    writeFileSync(path, content)
    for (const remove of [false, true]) {
      if (remove) rmSync(join(data, 'checkpoints', number), { recursive: true })
      assert.is(await codeOf(withReplica(data, async () => {})), 'corrupt')
      assert.is(await codeOf(readSurvivor(data, new KeyValueMachine(), '')), 'corrupt')
      const { code, stdout } = await runCli(['inspect', data])
      assert.equal([code, /corruption +none/.test(stdout)], [1, false], stdout)
    }
  }))

test('nothing is restored into a used directory, or from anything but a whole backup', () =>
  withFolder(async (folder) => {
    const [file, data] = [join(folder, 'backup'), join(folder, 'data')]
    await withReplica(data, (replica) => backUp(replica, file))
    assert.is(await codeOf(restore(file, data)), 'exists')
    assert.is(await codeOf(restore(file, folder)), 'exists')
    const other = join(folder, 'other')
    writeFileSync(join(folder, 'text'), 'text')
    assert.is(await codeOf(restore(join(folder, 'text'), other)), 'not_a_backup')
    assert.is(await codeOf(restore(join(folder, 'missing'), other)), 'not_a_backup')
    for (const changes of [
      { id: 1 },
      { id: -1 },
      { replicas: 0 },
      { replicas: 17 },
      { cluster: 'no name' },
      WRONG_JOURNAL,
    ]) {
      const options = { file, data: other, id: 0, replicas: 1, machine: new KeyValueMachine(), ...changes }
      assert.is(await codeOf(restoreBackup(options)), 'configuration')
    }
    assert.not(existsSync(other), 'nothing was made')
  }))

test('the state of a directory is read when its replica does not run, and only then', () =>
  withFolder(async (folder) => {
    const [data, file] = [join(folder, 'data'), join(folder, 'backup')]
    const survivor = () => readSurvivor(data, new KeyValueMachine(), new Date().toISOString())
    assert.is(await codeOf(survivor()), 'foreign_directory')
    const id = await withReplica(data, async (replica) => {
      await replica.propose(putCommand('k', 'v'))
      assert.is(await codeOf(survivor()), 'locked')
      return replica.clusterId
    })
    const { pieces, about, mayBeLost } = await survivor()
    writeFileSync(file, Buffer.concat([...pieces]))
    assert.equal([about.clusterId, mayBeLost], [id, { committed: [], undecided: [], skipped: [] }])
    await restore(file, join(folder, 'new'))
    await withReplica(join(folder, 'new'), async (replica) => {
      assert.is(await read(replica, 'k'), 'v')
      await replica.propose(putCommand('k', 'in the checkpoint'))
      await backUp(replica, join(folder, 'other'))
      await replica.propose(putCommand('n', 'behind it'))
    })
    // The last checkpoint, and what the journal has after it.
    const again = await readSurvivor(join(folder, 'new'), new KeyValueMachine(), '')
    const bytes = Buffer.concat([...again.pieces])
    for (const value of ['in the checkpoint', 'behind it']) assert.ok(bytes.includes(value), value)
    assert.is.not(again.about.clusterId, id)
    assert.is.not(again.about.clusterId, null)
  }))

function batchOf(key: string, value: string): Batch {
  const keys = new FootprintBuilder()
  const commands = encodeGroup([putCommand(key, value)])
  prepareGroup(commands, new KeyValueMachine(), keys)
  return { footprint: keys.take(), commands }
}

test('uncommitted instances of a survivor, and those that depend on them, are reported and not applied', () =>
  withFolder(async (folder) => {
    const [path, file] = [join(folder, 'data'), join(folder, 'backup')]
    const machineKind = new KeyValueMachine().kind
    const owner = { cluster: 'local', id: 0, replicas: 3, formatVersion: FORMAT_VERSION, machineKind }
    const directory = await DataDirectory.open(path, owner)
    const journal = await directory.openJournal()
    const com = { type: RecordType.com, ballot: 0, command: CommandKind.batch } as const
    const at = (row: number, slot: number) => ({ epoch: 0, row, slot })
    const none = [0, 0, 0]
    const pre = { type: RecordType.pre, mode: Mode.all, ok: true, initDeps: none, deps: none } as const
    journal.append(
      encodeRecords([{ ...com, ...at(1, 1), deps: none, batch: batchOf('k', 'executed') }], OWN_CLUSTER_VERSION),
    )
    journal.append(
      encodeRecords([{ ...com, ...at(1, 2), deps: [0, 1, 3], batch: batchOf('k', 'waits') }], OWN_CLUSTER_VERSION),
    )
    journal.append(encodeRecords([{ ...pre, ...at(0, 1), batch: batchOf('other', 'proposed') }], OWN_CLUSTER_VERSION))
    journal.append(encodeRecords([{ type: RecordType.bal, ...at(2, 2), ballot: 3 }], OWN_CLUSTER_VERSION))
    await journal.close()
    await directory.close()
    const { mayBeLost, header, pieces, about } = await readSurvivor(path, new KeyValueMachine(), '')
    assert.equal(mayBeLost, { committed: ['1.2'], undecided: ['0.1'], skipped: [] })
    assert.equal([header.executed, about.clusterId], [[0, 1, 0], null])
    writeFileSync(file, Buffer.concat([...pieces]))
    for (const kind of JOURNAL_KINDS) {
      const restored = join(folder, kind)
      await restore(file, restored, kind)
      assert.is(journalIn(join(restored, 'journal')), kind)
      await withReplica(restored, async (replica) => {
        assert.equal([await read(replica, 'k'), await read(replica, 'other')], ['executed', ''])
      })
    }
  }))

test('durability memory takes no backup', async () => {
  const [port] = await freePorts(1)
  const machine = new KeyValueMachine()
  const replica = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], durability: 'memory', machine })
  await until(() => replica.notReady === null, 'the replica to be ready')
  assert.is(await codeOf(replica.backup()), 'not_found')
  await replica.close()
  assert.is(await codeOf(replica.backup()), 'not_ready')
})

test('the store names the cause if a backup is that of another state machine', () =>
  withFolder(async (folder) => {
    const custom = (state: string) => ({
      footprint() {},
      apply() {},
      snapshot: () => [Buffer.from(state)],
      restore() {},
    })
    const versioned = jsonMachine({ a: { keys: () => ['a'], view() {} } }, { version: 1 })
    const machines = [custom(''), custom('{"sum":1}'), custom('x'.repeat(5000)), custom('\0'.repeat(1024)), versioned]
    for (const [at, machine] of machines.entries()) {
      const [peers, file] = [[`127.0.0.1:${await freePorts(1)}`], join(folder, `backup${at}`)]
      await using replica = await Replica.open<StateMachine>({ id: 0, peers, data: join(folder, `${at}`), machine })
      await replica.ready()
      await backUp(replica, file)
      const restore = restoreBackup({
        file,
        data: join(folder, 'new'),
        id: 0,
        replicas: 1,
        machine: new KeyValueMachine(),
      })
      await rejects(restore, ['wrong_format', /call restoreBackup with the state machine of the application/], `${at}`)
    }
  }))

test.run()
