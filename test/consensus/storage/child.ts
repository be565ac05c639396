/**
 * Operations that the storage tests run in child processes, to kill them or to make their disk fail: `child.ts VERB
 * DIRECTORY …`. Reports on stdout, line by line.
 */
import { closeSync, openSync } from 'node:fs'
import { open, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { open as openLmdb } from 'lmdb'
import { createJournal, DataDirectory, openJournal } from '../../../src/consensus/storage/directory.ts'
import { committed, loadLmdb, openEnvironment, reasonOf } from '../../../src/consensus/storage/environment.ts'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { InspectedDirectory } from '../../../src/consensus/storage/inspected.ts'
import type { JournalKind } from '../../../src/consensus/storage/journal.ts'
import { openCheckpoints } from '../../../src/consensus/storage/lmdb-checkpoints.ts'
import { DirectoryLock } from '../../../src/consensus/storage/lock.ts'
import { whyNoSpace } from '../../../src/consensus/storage/space.ts'
import type { EpaxosError } from '../../../src/core/base/errors.ts'
import { header, take } from './checkpoint-samples.ts'
import { failureCompliance, watchDurable } from './compliance.ts'
import { owner, testValue } from './processes.ts'

function print(line: string): void {
  process.stdout.write(`${line}\n`)
}

const verbs: Record<string, (directory: string, argument: string) => Promise<void>> = {
  /** Appends forever, a few values per turn, and reports up to which number they are durable. */
  async append(directory) {
    const journal = await openJournal(directory)
    let durable = journal.last
    journal.onDurable(
      (upTo) => {
        durable = upTo
        print(`${upTo}`)
      },
      (error) => {
        throw error
      },
    )
    const turn = () => {
      if (journal.last < durable + 50)
        for (let i = journal.last % 3; i >= 0; i--) journal.append(testValue(journal.last + 1))
      if (journal.last % 100 < 3) journal.trim(journal.last - 500)
      setImmediate(turn)
    }
    turn()
  },

  /** Appends `groups` values, each after the previous one is durable. */
  async groups(directory, groups) {
    const journal = await openJournal(directory)
    const first = journal.last
    await new Promise<void>((resolve, reject) => {
      journal.onDurable((upTo) => {
        if (upTo - first === Number(groups)) resolve()
        else journal.append(testValue(upTo + 1))
      }, reject)
      journal.append(testValue(first + 1))
    })
    await journal.close()
    print('done')
  },

  /** Exhausts the file descriptors of the process while a journal is open, and then releases them. */
  async crowded(directory) {
    const journal = await FileJournal.open(directory, { segmentBytes: 65_536 })
    const watch = watchDurable(journal)
    const write = async (bytes: number) => {
      const offset = journal.bytes
      while (journal.bytes - offset < bytes) await watch.reached(journal.append(testValue(journal.last + 1)))
    }
    await write(150_000)
    // The next file is being made.
    await pause(200)
    const taken: number[] = []
    try {
      for (;;) taken.push(openSync('/dev/null', 'r'))
    } catch {}
    for (let i = 0; i < 3; i++) {
      if (journal.read(1)?.length === testValue(1).length && i === 2) print('value 1 is read')
      // Takes any descriptors that a read has released.
      try {
        taken.push(openSync('/dev/null', 'r'))
      } catch {}
    }
    await write(60_000)
    print('the next file was there')
    const { length } = watch.reports
    while (journal.bytes < 400_000) journal.append(testValue(journal.last + 1))
    await pause(500)
    if (watch.reports.length - length <= 1) print('it waits')
    for (const one of taken) closeSync(one)
    await watch.reached(journal.last)
    print('all are durable')
    await journal.close()
  },

  /** Appends until the journal fails with an error that the starter of this process injects. */
  async fail(directory) {
    const journal = await openJournal(directory)
    const durable = await failureCompliance(journal, () => {}, 3000)
    print(`failed after ${durable}`)
  },

  /** Fills the disk below a file journal that is written to, and frees space again, several times. */
  async full(directory) {
    const [path, ballast] = [join(directory, 'journal'), join(directory, 'ballast')]
    await createJournal(path, 'file')
    const journal = await openJournal(path)
    const watch = watchDurable(journal)
    const append = () => journal.append(testValue(journal.last + 1))
    for (let round = 1; round <= 5; round++) {
      const file = await open(ballast, 'w')
      const isFull = () =>
        file.write(new Uint8Array(4096)).then(
          () => false,
          (error) => error.code === 'ENOSPC',
        )
      while (!(await isFull())) append()
      while (journal.noSpace === null) {
        for (let i = 0; i < 50; i++) append()
        await pause(1)
      }
      if (round === 2) journal.trim(journal.last - 300)
      if (round === 3) journal.cut(journal.last - 200)
      await pause(300)
      append()
      await file.close()
      await rm(ballast)
      await watch.reached(journal.last)
    }
    const { last, first } = journal
    await journal.close()
    const again = await openJournal(path)
    const isSame = [...again.scan(1)].every(({ number, value }) => Buffer.from(testValue(number)).equals(value))
    print(`${isSame} ${again.last - last} ${again.first - first}`)
    await again.close()
  },

  /** Tries 200 commits of LMDB on a full disk, and one with space. Reports the failures and the stored keys. */
  async 'failed-commits'(directory) {
    await loadLmdb()
    const environment = openEnvironment(directory)
    // LMDB puts positions and sizes into its error message, so they are large.
    const value = new Uint8Array(1_000_000)
    const commit = (...keys: number[]) =>
      committed(
        environment,
        keys.map((key) => environment.put(key, value)),
      )
    await commit(0, 1, 2, 3, 4, 5, 6, 7, 8, 9)
    const ballast = join(directory, 'ballast')
    await writeFile(ballast, new Uint8Array(16 << 20)).catch(() => {})
    let failures = 0
    for (let i = 0; i < 200; i++) {
      if (whyNoSpace(await commit(20, 21, 22).catch(reasonOf)) !== null) failures++
    }
    await rm(ballast)
    await commit(10)
    print(`${failures} ${[...environment.getKeys()]}`)
    await environment.close()
  },

  /** Takes checkpoints forever, and reports each that is finished. */
  async checkpoints(directory) {
    const store = await openCheckpoints(directory)
    const reader = store.latest()
    let number = reader?.header.journal ?? 0
    reader?.close()
    for (;;) {
      number++
      const core = new TextEncoder().encode(`${number}`)
      await take(store, { machine: new Uint8Array(2_000_000).fill(number % 251), core }, header(number))
      print(`${number}`)
    }
  },

  /** Takes three checkpoints, and reports the outcome of each. */
  async 'three-checkpoints'(directory) {
    const store = await openCheckpoints(directory)
    for (const [number, size] of [100_000, 3_000_000, 500_000].entries()) {
      const writer = store.begin(header(number + 1))
      try {
        for (let at = 0; at < size; at += 100_000) await writer.append('machine', new Uint8Array(100_000))
        await writer.finish()
        print(`finished ${number + 1}`)
      } catch (error) {
        print((error as EpaxosError).code)
        await writer.abandon()
      }
      if (number > 0) print(`latest ${store.latest()?.header.journal}`)
    }
    await store.close()
  },

  /** Reads the journal of a data directory from its first to its last value, forever, and reports each such visit. */
  async visit(directory) {
    for (;;) {
      const inspected = await InspectedDirectory.open(directory)
      let count = 0
      for (const { number, value } of inspected.journal()) {
        if (Buffer.compare(value, testValue(number)) !== 0) return print(`value ${number} is not what was written`)
        count++
      }
      await inspected.close()
      print(`${count}`)
    }
  },

  /** Reads the journal by LMDB, and keeps its snapshot until the process is killed. */
  async snapshot(directory) {
    const environment = openLmdb({ path: directory, noSubdir: false, readOnly: true })
    environment.useReadTransaction()
    print('reads')
    setInterval(() => {}, 1000)
  },

  /** A replica that writes forever, with many checkpoints. */
  async replica(directory, journal) {
    const { fill, openMember } = await import('../node/on-disk.ts')
    const { member } = await openMember(directory, journal as JournalKind)
    for (let i = 0; ; i += 10) {
      await fill(member, i, 10)
      print(`${member.metrics.checkpoints}`)
    }
  },

  /** Opens the data directory, and keeps it until the process is killed. */
  async hold(directory) {
    await DataDirectory.open(directory, owner)
    print('held')
    setInterval(() => {}, 1000)
  },

  /**
   * For each line on stdin, tries to lock the directory several times at once. Reports how often it succeeded, then
   * keeps the lock until the process is killed.
   */
  async race(directory) {
    print('ready')
    for await (const line of createInterface({ input: process.stdin })) {
      const attempts = Array.from({ length: Number(line) }, () => DirectoryLock.acquire(directory))
      const outcomes = await Promise.allSettled(attempts)
      const others = outcomes.filter((outcome) => outcome.status === 'rejected' && outcome.reason.code !== 'locked')
      for (const other of others) print(`${(other as PromiseRejectedResult).reason}`)
      print(`${outcomes.filter((outcome) => outcome.status === 'fulfilled').length}`)
    }
  },
}

// A test may have the product take the branches of another platform, once lmdb has chosen its binary.
if (process.env.PLATFORM) Object.defineProperty(process, 'platform', { value: process.env.PLATFORM })
const [verb = '', directory = '', argument = ''] = process.argv.slice(2)
await verbs[verb]?.(directory, argument)
