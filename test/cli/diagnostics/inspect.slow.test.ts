import { createHash } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { readSurvivor } from '../../../src/consensus/node/checkpoints/survivor.ts'
import { DataDirectory, LEARNER_ID } from '../../../src/consensus/storage/directory.ts'
import {
  DEFAULT_JOURNAL,
  JOURNAL_KINDS,
  type Journal,
  type JournalKind,
} from '../../../src/consensus/storage/journal.ts'
import { openCheckpoints } from '../../../src/consensus/storage/lmdb-checkpoints.ts'
import { encodeRecords } from '../../../src/core/codec/core.ts'
import { encodeCoreSnapshot } from '../../../src/core/codec/core-snapshot.ts'
import { FORMAT_VERSION } from '../../../src/core/codec/primitives/limits.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { type MemberRecord, RecordType } from '../../../src/core/protocol/records.ts'
import { emptySnapshot, emptySnapshotHead } from '../../../src/core/protocol/snapshot.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Cli, killAllCli, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { IN_PID_NAMESPACE, requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos inspect')
const inContainer = requiring(test, 'process namespaces')

test.after(killAllCli)

const OWNER = { cluster: 'local', id: 1, replicas: 3, formatVersion: FORMAT_VERSION }

function start(number: number): MemberRecord {
  return { type: RecordType.start, number, nonce: new Uint8Array(16).fill(number) }
}

/** Creates a directory whose journal has entries 3 and 4, after a checkpoint as of entry 3. */
async function makeDirectory(path: string, kind = DEFAULT_JOURNAL): Promise<void> {
  const directory = await DataDirectory.open(path, OWNER, kind)
  const journal = await directory.openJournal()
  const peer = { type: RecordType.peer, id: 2, incarnation: new Uint8Array(16).fill(7), heard: 0 } as const
  for (let number = 1; number <= 4; number++) journal.append(encodeRecords([start(number)], OWN_CLUSTER_VERSION))
  // The trim must get a frame of its own, behind these values, also on a slow disk.
  await new Promise((resolve, reject) => journal.onDurable((upTo) => upTo === 4 && resolve(upTo), reject))
  const store = await openCheckpoints(directory.checkpointsPath)
  const writer = store.begin({
    formatVersion: FORMAT_VERSION,
    cluster: 'local',
    id: 1,
    epoch: 0,
    journal: 3,
    executed: [5, 0, 2],
    beyond: [[], [], []],
  })
  const known = { ...peer, start: { number: 9, nonce: new Uint8Array(16).fill(1) } }
  await writer.append('members', encodeRecords([start(1), known, { type: RecordType.met, id: 2 }], OWN_CLUSTER_VERSION))
  const core = emptySnapshot(emptySnapshotHead(0, OWNER.replicas))
  for (const chunk of encodeCoreSnapshot(core, OWN_CLUSTER_VERSION)) await writer.append('core', chunk)
  for (const chunk of new SessionRegistry().capture().chunks) await writer.append('sessions', chunk)
  await writer.append('machine', new Uint8Array(200_000).fill(0xab))
  await writer.finish()
  await trimmed(journal)
  await journal.close()
  await store.close()
  await directory.close()
}

/** Removes all values below 3. */
async function trimmed(journal: Journal): Promise<void> {
  const { bytes } = journal
  journal.trim(3)
  await until(() => journal.bytes < bytes, 'the values are removed')
}

async function inspect(
  path: string,
  ...args: string[]
): Promise<{ code: number | null; stdout: string; stderr: string }> {
  return await runCli(['inspect', path, ...args])
}

/** Hashes all files except LMDB's lock files. */
function hashes(path: string): string[] {
  const files = readdirSync(path, { recursive: true, encoding: 'utf8' }).filter((name) => !name.endsWith('lock.mdb'))
  return files.sort().flatMap((name) => {
    const stats = statSync(join(path, name))
    if (!stats.isFile()) return [name]
    return [
      `${name} ${stats.mtimeMs} ${createHash('sha256')
        .update(readFileSync(join(path, name)))
        .digest('hex')}`,
    ]
  })
}

/** Changes a byte of the last place in the file where these bytes are. */
function flip(file: string, bytes: Uint8Array, offset: number): void {
  const content = readFileSync(file)
  const at = content.lastIndexOf(Buffer.from(bytes))
  assert.ok(at > 0)
  content[at + offset] = (content[at + offset] as number) ^ 1
  writeFileSync(file, content)
}

for (const kind of JOURNAL_KINDS) {
  test(`describes a directory, and changes nothing: ${kind}`, () =>
    withFolder(async (folder) => {
      await makeDirectory(folder, kind)
      const before = hashes(folder)
      const { code, stdout, stderr } = await inspect(folder, '--json')
      assert.equal([code, stderr], [0, ''])
      const contents = JSON.parse(stdout)
      assert.equal([contents.inUse, contents.starts, contents.corruption], [false, 4, []])
      assert.equal([contents.identity.id, contents.identity.cluster], [1, 'local'])
      assert.equal(contents.peers, [{ id: 2, incarnation: '07'.repeat(16), start: 9, met: true }])
      const { first, last, records } = contents.journal
      assert.equal([first, last, records.start], [3, 4, 2])
      const [checkpoint] = contents.checkpoints
      assert.equal([checkpoint.number, checkpoint.header.journal], [1, 3])
      assert.equal(checkpoint.sections.at(-1), { name: 'machine', bytes: 200_000 })
      const text = await inspect(folder)
      assert.is(text.code, 0)
      assert.match(text.stdout, /^members {6}3 initial members$/m)
      assert.match(text.stdout, /^journal {6}entries 3 to 4, \d+ bytes$/m)
      assert.match(
        text.stdout,
        /^checkpoints {2}1: as of entry 3, executed 5 0 2; bytes: members \d+, (\w+ \d+, ){2}machine 200000$/m,
      )
      assert.match(text.stdout, /^corruption {3}none$/m)
      assert.equal(hashes(folder), before)
    }))

  test(`works while a replica uses the directory, without disturbing it: ${kind}`, () =>
    withFolder(async (folder) => {
      const [port] = await freePorts(1)
      const path = join(folder, 'data')
      const peers = [`127.0.0.1:${port}`]
      const replica = await Replica.open({ id: 0, peers, data: path, journal: kind, machine: new KeyValueMachine() })
      try {
        await until(() => replica.notReady === null, 'the replica is ready')
        const { code, stdout } = await inspect(path)
        assert.is(code, 0, stdout)
        assert.match(stdout, /^in use {7}yes, /m)
        assert.match(stdout, /^corruption {3}none$/m)
        await replica.propose(new TextEncoder().encode('')).catch(() => {})
        assert.is(replica.notReady, null)
      } finally {
        await replica.close()
      }
      assert.match((await inspect(path)).stdout, /^in use {7}no$/m)
    }))
}

inContainer('works from another container, where both have the same process id', () =>
  withFolder(async (folder) => {
    const [port, client] = await freePorts(2)
    const where = ['--peers', `127.0.0.1:${port}`, '--client', `127.0.0.1:${client}`, '--data', folder]
    const program = [...IN_PID_NAMESPACE, process.execPath, PROGRAM]
    const replica = new Cli(['replica', '--id', '0', ...where], {}, program)
    await until(() => /"started"/.test(replica.stderr), 'the start')
    const { code, stdout, stderr } = await new Cli(['inspect', folder], {}, program).exited()
    await replica.kill()
    assert.equal([code, stderr], [0, ''], stdout)
    assert.match(stdout, /^in use {7}yes, /m)
  }),
)

test('corruption is reported with its location, and exit code 1', () =>
  withFolder(async (folder) => {
    const cases: [name: string, act: (path: string) => void, found: RegExp, kind?: JournalKind][] = [
      [
        'a journal in files',
        (path) => flip(join(path, 'journal/1'), encodeRecords([start(4)], OWN_CLUSTER_VERSION), 30),
        /journal\/1 is corrupt: invalid frame at offset \d+, followed by later frames/,
        'file',
      ],
      [
        'a record',
        (path) => flip(join(path, 'journal/data.mdb'), encodeRecords([start(4)], OWN_CLUSTER_VERSION), 30),
        /journal entry 4: .*checksum/,
      ],
      [
        'a chunk',
        (path) => flip(join(path, 'checkpoints/1/data.mdb'), new Uint8Array(1000).fill(0xab), 500),
        /checkpoints\/1 is corrupt: chunk \d+ \(machine\)/,
      ],
      ['a whole file', (path) => rmSync(join(path, 'checkpoints/1/data.mdb')), /data\.mdb is missing/],
    ]
    for (const [name, act, found, kind = 'lmdb'] of cases) {
      const path = join(folder, name)
      await makeDirectory(path, kind)
      act(path)
      const { code, stdout } = await inspect(path)
      assert.is(code, 1, `${name}: ${stdout}`)
      assert.match(stdout.slice(stdout.indexOf('\ncorruption')), found)
    }
  }))

test('a gap between the checkpoint and the journal is corruption', () =>
  withFolder(async (folder) => {
    const directory = await DataDirectory.open(folder, OWNER)
    const journal = await directory.openJournal()
    for (let number = 1; number <= 4; number++) journal.append(encodeRecords([start(number)], OWN_CLUSTER_VERSION))
    await trimmed(journal)
    await journal.close()
    await directory.close()
    const { code, stdout } = await inspect(folder)
    assert.is(code, 1)
    assert.match(stdout, /the journal has entries 3 to 4, but there is no checkpoint/)
  }))

test('the directory of a learner is empty', () =>
  withFolder(async (folder) => {
    const learner = join(folder, 'learner')
    const machine = new KeyValueMachine()
    const owner = { ...OWNER, id: LEARNER_ID, replicas: 0, machineKind: machine.kind }
    await (await DataDirectory.open(learner, owner)).close()
    const empty = await inspect(learner)
    assert.equal([empty.code, empty.stderr], [0, ''])
    assert.match(empty.stdout, /replica +a learner of cluster local/)
    const refused = await readSurvivor(learner, machine, '').catch((error) => error)
    assert.equal([refused.code, /never a member/.test(refused.message)], ['foreign_directory', true])
  }))

test('a non-data directory, or one of another format, is refused with 3; a wrong command line with 2', () =>
  withFolder(async (folder) => {
    const other = await inspect(folder)
    assert.equal([other.code, other.stdout], [3, ''])
    assert.match(other.stderr, /is not a replica's data directory/)
    const newer = join(folder, 'newer')
    await (await DataDirectory.open(newer, { ...OWNER, formatVersion: FORMAT_VERSION + 1 })).close()
    const refused = await inspect(newer)
    assert.is(refused.code, 3)
    assert.match(refused.stderr, /has format \d+, but this binary reads \d+/)
    const older = join(folder, 'older')
    const directory = await DataDirectory.open(older, OWNER)
    await directory.setOwner({ ...OWNER, addresses: ['a:1', 'b:1', 'c:1'], formatVersion: 12 }, true)
    await directory.close()
    const outdated = await inspect(older)
    assert.is(outdated.code, 3)
    assert.match(outdated.stderr, /has format 12, .* final backup/, outdated.stderr)
    const absent = await inspect(join(folder, 'absent'))
    assert.is(absent.code, 3)
    assert.match(absent.stderr, /absent does not exist/)
    assert.is((await runCli(['inspect'])).code, 2)
    assert.is((await runCli(['inspect', 'a', 'b'])).code, 2)
  }))

test.run()
