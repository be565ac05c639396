/** After a failed write of its meta page, LMDB refuses all reads, even before it reports the failure. */
import { closeSync, constants, existsSync, openSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { devNull } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DATA_FILE, LmdbJournal } from '../../../src/consensus/storage/lmdb.ts'
import { requiring } from '../../support/requirements.ts'
import { throws } from '../../support/throws.ts'
import { text, watchDurable } from './compliance.ts'
import { failing } from './injection.ts'
import { withDirectory } from './processes.ts'

const test = suite('the LMDB journal after a failed commit')
const onLinux = requiring(test, 'Linux')

/** LMDB writes its meta pages through a descriptor of their own, which has O_DSYNC. */
function isForMetaPages(descriptor: string): boolean {
  const link = `/proc/self/fd/${descriptor}`
  if (!existsSync(link) || !readlinkSync(link).endsWith(DATA_FILE)) return false
  const [, flags = ''] = /flags:\s+(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8')) ?? []
  return (Number.parseInt(flags, 8) & constants.O_DSYNC) !== 0
}

/** Replaces that descriptor with a read-only one. */
function refuseMetaPages(): void {
  const descriptor = Number(readdirSync('/proc/self/fd').find(isForMetaPages))
  closeSync(descriptor)
  const lower: number[] = []
  for (let opened = openSync(devNull, 'r'); opened < descriptor; opened = openSync(devNull, 'r')) lower.push(opened)
  for (const opened of lower) closeSync(opened)
}

/** Runs `check` on a journal that has failed after three values. These must survive a restart. */
function afterFailure(check: (journal: LmdbJournal) => void): Promise<void> {
  return withDirectory(async (directory) => {
    const journal = await LmdbJournal.open(directory)
    try {
      const watch = watchDurable(journal)
      for (const value of 'abc') await watch.reached(journal.append(text(value)))
      refuseMetaPages()
      journal.append(text('d'))
      await new Promise((resolve) => journal.onDurable(resolve, resolve))
      // The read transaction from before the failure ends with a timer.
      await pause(1)
      check(journal)
    } finally {
      await journal.close()
    }
    const restarted = await LmdbJournal.open(directory)
    assert.equal([restarted.last, restarted.read(3)], [3, text('c')])
    await restarted.close()
  })
}

onLinux('the size of a backlog is an upper bound, and does not throw', () =>
  afterFailure((journal) => assert.is(journal.bytesFrom(2), journal.bytes)),
)

onLinux('the size of the file does not throw', () => afterFailure((journal) => assert.is(journal.fileBytes, 0)))

onLinux('a read reports the failure of the storage, not corruption', () =>
  afterFailure((journal) => {
    throws(() => journal.read(2), ['storage', /MDB_PANIC/])
    throws(() => [...journal.scan(1)], ['storage', /MDB_PANIC/])
  }),
)

const READS: Record<string, (journal: LmdbJournal) => void> = {
  'for a size': (journal) => assert.is(journal.bytesFrom(2), journal.bytes),
  'after a trim': (journal) => journal.trim(2),
}

for (const [name, read] of Object.entries(READS)) {
  test(`any other error of a read ${name} stops the journal`, () =>
    withDirectory(async (directory) => {
      const journal = await LmdbJournal.open(directory)
      const watch = watchDurable(journal)
      for (const value of 'abc') await watch.reached(journal.append(text(value)))
      const failures: string[] = []
      journal.onDurable(
        () => {},
        ({ message }) => failures.push(message),
      )
      read(Object.assign(journal, { offsetOf: failing('EIO') }))
      await journal.close()
      assert.match(failures.join(), /^failed to \w+ the journal: EIO: injected$/)
    }))
}

test.run()
