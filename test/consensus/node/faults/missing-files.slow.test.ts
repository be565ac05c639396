/** Files of a running replica are deleted or replaced. A copy of its directory stands for what kill -9 would leave. */
import { cpSync, readdirSync, renameSync, rmSync, statSync, truncateSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import type { Logger } from '../../../../src/consensus/node/base/logger.ts'
import { type GroupResponse, requestsOf } from '../../../../src/consensus/node/base/requests.ts'
import { Checkpointer } from '../../../../src/consensus/node/checkpoints/checkpointer.ts'
import type { ReplicaOptions } from '../../../../src/consensus/node/options.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import type { CheckpointStore } from '../../../../src/consensus/storage/checkpoints.ts'
import { DiskJournal } from '../../../../src/consensus/storage/file-journal.ts'
import { JOURNAL_KINDS, type JournalKind } from '../../../../src/consensus/storage/journal.ts'
import { RequiredFiles } from '../../../../src/consensus/storage/required-files.ts'
import { DiskSpace } from '../../../../src/consensus/storage/space.ts'
import { withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { requiring } from '../../../support/requirements.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { TcpProxy } from '../../../support/tcp-proxy.ts'
import { until } from '../../../support/until.ts'

const suite = sideBySide('a replica that misses a file', 8)
const test = requiring(suite, 'removal of open files')

/** Two such commands do not fit into one file of the journal. */
const LARGE = new Uint8Array(2_200_000)
const SMALL = new Uint8Array(1)

/** Counts its commands. It has an initial state on disk, unlike the key-value store. */
class Counter implements StateMachine {
  count = 0
  canSnapshot = true
  footprint: StateMachine['footprint'] = (_bytes, _start, _end, keys) => void keys.write(SMALL)

  apply(): void {
    this.count++
  }

  snapshot(): Uint8Array[] {
    if (!this.canSnapshot) throw new Error('no snapshot today')
    return [Buffer.from(`${this.count}`)]
  }

  restore(chunks: Iterable<Uint8Array>): void {
    this.count = Number(Buffer.concat([...chunks]))
  }
}

type Options = Pick<ReplicaOptions, 'id' | 'peers' | 'journal' | 'checkpointIntervalBytes' | 'requestTimeoutMs'>

/** A replica with what it has logged and acknowledged. */
class Subject {
  readonly machine = new Counter()
  readonly log: string[] = []
  failure: (Error & { code?: string }) | null = null
  acknowledged = 0
  replica!: Replica
  onLog: (message: string) => void = () => {}

  static async open(data: string, options: Options): Promise<Subject> {
    const subject = new Subject()
    const record = (_: object, message: string) => {
      subject.log.push(message)
      subject.onLog(message)
    }
    const logger: Logger = { info: record, warn: record, error: record }
    const onFailure = (error: Error) => {
      subject.failure = error
    }
    const { machine } = subject
    subject.replica = await Replica.open({ requestTimeoutMs: 30_000, ...options, data, machine, logger, onFailure })
    return subject
  }

  async write(...commands: Uint8Array[]): Promise<void> {
    for (const command of commands) {
      await this.replica.propose(command)
      this.acknowledged++
    }
  }

  get losses(): string[] {
    return this.replica.status().warnings.filter((warning) => warning.includes('was deleted or replaced'))
  }

  get isRepaired(): boolean {
    if (this.failure !== null) throw this.failure
    return this.log.includes('repaired the data directory')
  }

  /** Writes until the condition holds. */
  writeUntil(condition: () => boolean, what: string): Promise<void> {
    return until(() => this.write(SMALL).then(condition), what, 30_000)
  }

  async checkpoint(): Promise<void> {
    ;(await requestsOf(this.replica).backup()).close()
  }
}

/** The number of finished checks, by data directory. */
const checks = new Map<string, number>()
const stores = new Map<string, CheckpointStore>()
const { missing } = RequiredFiles.prototype
const { of } = RequiredFiles
RequiredFiles.of = async (directory, journal, store) => {
  const files = await of(directory, journal, store)
  stores.set(directory.path, store)
  files.missing = (checksAll) =>
    missing.call(files, checksAll).finally(() => checks.set(directory.path, checksOf(directory.path) + 1))
  return files
}
const checksOf = (data: string) => checks.get(data) ?? 0

/** The data directories that have room for writes, but not for a checkpoint of a large state. */
const short = new Set<string>()
const { of: spaceOf } = DiskSpace
DiskSpace.of = async (directory, ...others) => {
  const space = await spaceOf(directory, ...others)
  const free = space.free.bind(space)
  space.free = async () => (short.has(directory) ? 10 << 20 : free())
  return Object.defineProperties(space, { nearlyFullBytes: { value: 4 << 20 }, fullBytes: { value: 1 << 20 } })
}

let repairsWithoutSpace = 0
const { repair } = Checkpointer.prototype
Checkpointer.prototype.repair = function () {
  const repaired = repair.call(this)
  repaired.catch(({ code }) => code === 'disk_full' && repairsWithoutSpace++)
  return repaired
}

/** Waits for a whole check. A checkpoint is recognized as replaced only if a check has seen it before. */
function checked(subject: Subject, data: string): Promise<void> {
  const before = checksOf(data)
  return subject.writeUntil(() => checksOf(data) > before + 1, 'a check of the files')
}

const localPeers = async (count: number) => (await freePorts(count)).map((port) => `127.0.0.1:${port}`)

function withSingle(options: Partial<Options>, body: (subject: Subject, data: string) => Promise<void>) {
  return withFolder(async (folder) => {
    const data = join(folder, 'data')
    const subject = await Subject.open(data, { id: 0, peers: await localPeers(1), ...options })
    await body(subject, data).finally(() => subject.replica.close())
  })
}

function copyOf(data: string): string {
  const filter = (path: string) => !/\/(lock$|\.unfinished-)/.test(path)
  // The replica removes files in the background.
  for (let attempt = 0; ; attempt++) {
    try {
      cpSync(data, `${data}.copy${attempt}`, { recursive: true, filter })
      return `${data}.copy${attempt}`
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || attempt === 10) throw error
    }
  }
}

async function assertRestartsWith(count: number, data: string): Promise<void> {
  const restarted = await Subject.open(data, { id: 0, peers: await localPeers(1) })
  // Reading a checkpoint or the initial state must not look like a change of its file.
  await checked(restarted, data).finally(() => restarted.replica.close())
  assert.equal([restarted.machine.count, restarted.losses], [count + restarted.acknowledged, []])
}

/** Leaves a checkpoint if wanted, and for the file journal two closed files after it, the current one and the next. */
async function fill(subject: Subject, data: string, journal: JournalKind, hasCheckpoint: boolean): Promise<void> {
  await subject.write(SMALL)
  if (hasCheckpoint) await subject.checkpoint()
  if (journal === 'lmdb') return subject.write(SMALL)
  await subject.write(LARGE, LARGE, LARGE)
  await until(() => readdirSync(join(data, 'journal')).includes('4'), 'the next file of the journal')
}

const remove = (path: string) => rmSync(path, { recursive: true, maxRetries: 3 })

/** The other file has the same size. */
function replace(path: string): void {
  writeFileSync(`${path}.other`, Buffer.alloc(statSync(path).size, 'x'))
  renameSync(`${path}.other`, path)
}

const FILES = {
  file: ['identity.json', 'journal/1', 'journal/2', 'journal/3', 'journal/4', 'checkpoints/1/data.mdb'],
  lmdb: ['identity.json', 'journal/data.mdb', 'checkpoints/1/data.mdb'],
}
const DIRECTORIES = ['journal', 'checkpoints', 'checkpoints/1']
const INITIAL_STATE = 'initial-state/1/data.mdb'

for (const journal of JOURNAL_KINDS) {
  const cases = [
    ...[...FILES[journal], INITIAL_STATE, ...DIRECTORIES].map((name) => [name, remove] as const),
    ...[...FILES[journal], INITIAL_STATE].map((name) => [name, replace] as const),
  ]
  for (const [name, lose] of cases) {
    test(`warns, and restarts with every acknowledged write: ${journal} journal, ${lose.name} ${name}`, () =>
      withSingle({ journal }, async (subject, data) => {
        await fill(subject, data, journal, name !== INITIAL_STATE)
        if (lose === replace) await checked(subject, data)
        lose(join(data, name))
        await subject.writeUntil(() => subject.isRepaired, 'the repair')
        await subject.write(SMALL)
        const isAbout = (text: string) => text.startsWith(join(data, name))
        assert.match(subject.log.find(isAbout) ?? '', 'was deleted or replaced: do not stop the replica')
        assert.match(subject.losses.find(isAbout) ?? '', 'has repaired its data directory')
        await assertRestartsWith(subject.acknowledged, copyOf(data))
      }))
  }
}

test('the files above are all that a start reads', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    const files = readdirSync(data, { recursive: true, encoding: 'utf8' })
    const isData = (name: string) => statSync(join(data, name)).isFile() && !/lock|attempts/.test(name)
    assert.equal(files.filter(isData).sort(), [...FILES.file, INITIAL_STATE].sort())
  }))

test('a restart that reads the initial state raises no alarm', () =>
  withSingle({}, async (subject, data) => {
    await subject.write(SMALL)
    await assertRestartsWith(1, copyOf(data))
  }))

test('an idle replica repairs its directory too', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    for (const name of ['journal', 'checkpoints', 'identity.json']) remove(join(data, name))
    await until(() => subject.isRepaired, 'the repair')
    await assertRestartsWith(subject.acknowledged, copyOf(data))
  }))

test('a shutdown during the repair waits for it', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    const { snapshot } = subject.machine
    const closed = new Promise((resolve) => {
      subject.machine.snapshot = () => {
        if (subject.losses.length > 0) setImmediate(() => resolve(subject.replica.close()))
        return snapshot.call(subject.machine)
      }
    })
    remove(join(data, 'journal/1'))
    await closed
    await assertRestartsWith(subject.acknowledged, data)
  }))

for (const name of ['identity.json', 'journal/1', 'journal/3', 'checkpoints/1']) {
  test(`a shutdown repairs a loss that no check has noticed: ${name}`, () =>
    withSingle({}, async (subject, data) => {
      await fill(subject, data, 'file', true)
      remove(join(data, name))
      await subject.replica.close()
      assert.ok(subject.isRepaired)
      await assertRestartsWith(subject.acknowledged, data)
    }))
}

/** By journal directory: what happens when a repair has made the directory, and is about to copy the open files. */
const beforeCopy = new Map<string, () => void>()
const { rewriteOpenFiles } = DiskJournal.prototype
DiskJournal.prototype.rewriteOpenFiles = function () {
  beforeCopy.get(dirname(this.openFiles[0]?.path ?? ''))?.()
  return rewriteOpenFiles.call(this)
}

for (const when of ['while it runs', 'during its shutdown']) {
  test(`the journal is deleted again during its repair: ${when}`, () =>
    withSingle({}, async (subject, data) => {
      await fill(subject, data, 'file', true)
      const journal = join(data, 'journal')
      beforeCopy.set(journal, () => beforeCopy.delete(journal) && remove(journal))
      remove(journal)
      if (when === 'while it runs') await subject.writeUntil(() => subject.isRepaired, 'the repair')
      else await subject.replica.close()
      assert.equal([subject.isRepaired, beforeCopy.has(journal)], [true, false])
      await assertRestartsWith(subject.acknowledged, copyOf(data))
    }))
}

test('a shutdown does not report a repair if the journal is deleted each time', () =>
  withSingle({}, async (subject, data) => {
    await subject.write(SMALL)
    const journal = join(data, 'journal')
    beforeCopy.set(journal, () => remove(journal))
    remove(journal)
    await subject.replica.close()
    assert.equal([subject.isRepaired, subject.log.includes('failed to repair the data directory')], [false, true])
  }))

for (const [when, deletions] of Object.entries({ 'while it runs': 3, 'during its shutdown': 1 })) {
  test(`the checkpoints are deleted again during their repair: ${when}`, () =>
    withSingle({}, async (subject, data) => {
      await fill(subject, data, 'file', true)
      const store = stores.get(data) as CheckpointStore
      const { begin } = store
      let begun = 0
      store.begin = (header) => {
        const writer = begin.call(store, header)
        if (++begun <= deletions) remove(join(data, 'checkpoints'))
        return writer
      }
      remove(join(data, 'checkpoints'))
      if (when === 'while it runs') await until(() => subject.isRepaired, 'the repair', 60_000)
      else await subject.replica.close()
      assert.ok(subject.isRepaired && begun > deletions, `${begun} checkpoints`)
      await assertRestartsWith(subject.acknowledged, copyOf(data))
    }))
}

test('a shutdown that cannot repair the directory logs that, and ends', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    subject.machine.canSnapshot = false
    remove(join(data, 'checkpoints/1'))
    await subject.replica.close()
    assert.ok(subject.log.includes('failed to repair the data directory'))
  }))

test('a remote client waits for a short repair', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    const requests = requestsOf(subject.replica)
    const seen = new Promise((resolve) => {
      subject.onLog = (message) => {
        if (!message.includes('do not stop')) return
        const sinceMs = performance.now()
        requests.submit(encodeGroup([SMALL]), ({ outcome }) => {
          // On a slow machine, the repair can outlast the wait of a second.
          resolve(outcome === 'done' ? subject.isRepaired : performance.now() - sinceMs > 900)
        })
      }
    })
    remove(join(data, 'checkpoints/1'))
    assert.is(await seen, true)
  }))

for (const name of ['identity.json', 'journal/1', 'checkpoints/1/data.mdb']) {
  test(`${name} is repaired after it was overwritten in place`, () =>
    withSingle({}, async (subject, data) => {
      const path = join(data, name)
      await fill(subject, data, 'file', true)
      await checked(subject, data)
      // The file seems to have been written long ago.
      utimesSync(path, 1, 1)
      await checked(subject, data)
      writeFileSync(path, Buffer.alloc(statSync(path).size, 'x'), { flag: 'r+' })
      await checked(subject, data)
      assert.is(subject.losses.length, 1)
      await subject.writeUntil(() => subject.isRepaired, 'the repair')
      await assertRestartsWith(subject.acknowledged, copyOf(data))
    }))
}

test('touch raises no alarm, and neither does reading a checkpoint', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    await checked(subject, data)
    for (const name of FILES.file) utimesSync(join(data, name), 1, 1)
    await checked(subject, data)
    stores.get(data)?.read(1).close()
    await checked(subject, data)
    // The files are touched, and then read before the next check.
    for (const name of FILES.file) utimesSync(join(data, name), 11, 10)
    await checked(subject, data)
    assert.equal(subject.losses, [])
  }))

test('a change of epoch right after the loss of a checkpoint does not end the repair', () =>
  withSingle({ checkpointIntervalBytes: 1 << 20 }, async (subject, data) => {
    await subject.write(LARGE, LARGE, LARGE, LARGE)
    // A backup would leave its checkpoint open.
    await subject.writeUntil(() => subject.replica.metrics().checkpoints > 0, 'a checkpoint')
    await checked(subject, data)
    const numbers = readdirSync(join(data, 'checkpoints')).map(Number).filter(Boolean)
    remove(join(data, 'checkpoints', `${Math.max(...numbers)}`))
    for (const isReadOnly of [true, false]) {
      // The replica refuses a change once it has noticed the loss.
      const change = () => requestsOf(subject.replica).change({ kind: 'writes', isReadOnly }, false)
      await change().catch(() => subject.replica.ready().then(change))
    }
    await checked(subject, data)
    await until(() => subject.isRepaired || subject.losses.length === 0, 'the repair')
    const copy = copyOf(data)
    // After a change, the membership has the address, so the copy listens on the same port.
    await subject.replica.close()
    await assertRestartsWith(subject.acknowledged, copy)
  }))

test('the repair waits for space, and no write is acknowledged meanwhile', () =>
  withSingle({}, async (subject, data) => {
    subject.machine.snapshot = () => [Buffer.from(`${subject.machine.count}`.padEnd(12 << 20))]
    await fill(subject, data, 'file', true)
    short.add(data)
    await checked(subject, data)
    remove(join(data, 'checkpoints/1'))
    await until(() => repairsWithoutSpace > 3 || subject.isRepaired, 'four attempts', 30_000)
    const remote = await new Promise<GroupResponse>((resolve) =>
      requestsOf(subject.replica).submit(encodeGroup([SMALL]), resolve),
    )
    assert.equal([remote.outcome, subject.replica.notReady], ['refused', 'repairing the data directory'])
    const embedded = subject.write(SMALL).then(() => subject.isRepaired)
    short.delete(data)
    assert.is(await embedded, true)
    await assertRestartsWith(subject.acknowledged, copyOf(data))
  }))

test('stops if it cannot write a checkpoint', () =>
  withSingle({}, async (subject, data) => {
    await fill(subject, data, 'file', true)
    subject.machine.canSnapshot = false
    remove(join(data, 'checkpoints/1'))
    await until(() => subject.failure !== null, 'the failure')
    assert.is(subject.failure?.code, 'storage')
    assert.match(subject.failure?.message ?? '', /data.mdb was deleted or replaced; failed to take a checkpoint/)
  }))

test('stops if the current file of the journal is truncated', () =>
  withSingle({}, async (subject, data) => {
    await subject.write(SMALL)
    truncateSync(join(data, 'journal/1'))
    await until(() => subject.failure !== null, 'the failure')
    assert.match(subject.failure?.message ?? '', 'journal/1 was truncated')
  }))

for (const journal of JOURNAL_KINDS) {
  test(`its own checkpoints, trimming and changes of epoch raise no alarm: ${journal} journal`, () =>
    withSingle({ journal, checkpointIntervalBytes: 1 << 20 }, async (subject, data) => {
      for (let round = 0; round < 6; round++) {
        await subject.write(LARGE, SMALL, LARGE)
        await subject.checkpoint()
        for (const isReadOnly of [true, false])
          await requestsOf(subject.replica).change({ kind: 'writes', isReadOnly }, false)
        await checked(subject, data)
      }
      assert.equal([subject.losses, subject.failure], [[], null])
    }))
}

// A stall that other tests cause would make the replica refuse the second write.
const alone = sideBySide('a member without a quorum that misses a file', 1)

requiring(alone, 'removal of open files')(
  'its votes on an instance that has not executed survive the loss of the file that held them',
  () =>
    withFolder(async (folder) => {
      const ports = await freePorts(2)
      const proxies = await Promise.all(ports.map((port) => TcpProxy.open(port)))
      const optionsOf = (id: number) => ({
        id,
        peers: ports.map((port, peer) => `127.0.0.1:${peer === id ? port : proxies[peer]?.port}`),
        requestTimeoutMs: 1000,
      })
      const data = join(folder, '0')
      const [subject, peer] = await Promise.all([
        Subject.open(data, optionsOf(0)),
        Subject.open(`${data}1`, optionsOf(1)),
      ])
      try {
        await Promise.all([subject.replica.ready(), peer.replica.ready()])
        for (const proxy of proxies) proxy.shut()
        const votes = ({ replica }: Subject) => {
          const { instances } = requestsOf(replica)
          const steps = Array.from({ length: 10 }, (_, slot) => instances.account(0, slot + 1)?.events ?? [])
          return steps
            .flat()
            .filter(({ commands }) => commands > 0)
            .map(({ slot }) => slot)
        }
        for (const count of [1, 2]) {
          subject.replica.propose(LARGE).catch(() => {})
          await until(() => new Set(votes(subject)).size === count, 'the vote')
        }
        await until(() => readdirSync(join(data, 'journal')).includes('3'), 'the second file of the journal')
        remove(join(data, 'journal/1'))
        await until(() => subject.isRepaired, 'the repair')
        const [before, copy] = [new Set(votes(subject)), copyOf(data)]
        await subject.replica.close()
        const restarted = await Subject.open(copy, optionsOf(0))
        const after = new Set(votes(restarted))
        await restarted.replica.close()
        assert.equal([...after], [...before])
      } finally {
        await Promise.all([subject.replica.close(), peer.replica.close(), ...proxies.map((proxy) => proxy.close())])
      }
    }),
)

suite.run()
alone.run()
