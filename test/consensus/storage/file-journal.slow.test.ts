import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FileJournal } from '../../../src/consensus/storage/file-journal.ts'
import { type Numbered, readValues } from '../../../src/consensus/storage/segment.ts'
import { canRun } from '../../support/requirements.ts'
import { journalCompliance, until, watchDurable } from './compliance.ts'
import { testValue, withDirectory } from './processes.ts'

/** With short segments nearly every group begins one, and many values need one that is made longer. */
const LAYOUTS = [
  ['file', {}],
  ['file, short segments', { segmentBytes: 4096, isFlushed: true }],
] as const

for (const [name, options] of LAYOUTS) {
  journalCompliance(
    name,
    async () => {
      const directory = await mkdtemp(join(tmpdir(), 'epaxos-journal-'))
      return {
        open: () => FileJournal.open(directory, options),
        // The next segment cannot be made.
        breakDisk: () => {
          rmSync(directory, { recursive: true })
          writeFileSync(directory, '')
        },
        remove: () => rm(directory, { recursive: true, force: true }),
      }
    },
    { breaks: 'segmentBytes' in options && canRun('a disk that fails', 'removal of open files') },
  )
}

const file = suite('journal in files')

file('a value is readable in any turn, even while its file is being closed because the next one has started', () =>
  withDirectory(async (directory) => {
    const journal = await FileJournal.open(directory, { segmentBytes: 4096 })
    const watch = watchDurable(journal)
    for (let number = 1; number <= 300; number++) {
      journal.append(testValue(number))
      await until(() => {
        const durable = watch.reports.at(-1) ?? 0
        if (durable > 0) assert.equal(journal.read(durable), testValue(durable))
        return durable === number
      })
    }
    await journal.close()
  }),
)

file('the files of trimmed values are removed, also after a scan that still reads them', () =>
  withDirectory(async (directory) => {
    const journal = await FileJournal.open(directory, { segmentBytes: 16_384 })
    const watch = watchDurable(journal)
    for (let number = 1; number <= 500; number++) {
      journal.append(testValue(number))
      if (number % 10 === 0) await watch.reached(number)
    }
    const oldest = readFileSync(join(directory, '1'))
    const scan = journal.scan(1)[Symbol.iterator]()
    assert.equal(scan.next().value?.value, testValue(1))
    journal.trim(500)
    await until(() => journal.bytes === testValue(500).length)
    assert.ok(journal.fileBytes > 200_000)
    for (let number = 2; number <= 500; number++) assert.equal(scan.next().value?.value, testValue(number))
    assert.is(scan.next().done, true)
    assert.ok(journal.fileBytes <= 3 * 16_384, `${journal.fileBytes} bytes`)
    await journal.close()
    // As after a crash before the file was gone.
    writeFileSync(join(directory, '1'), oldest)
    const next = await FileJournal.open(directory)
    next.append(testValue(501))
    await next.close()
    assert.not(existsSync(join(directory, '1')))
    const sizes = readdirSync(directory).map((name) => statSync(join(directory, name)).size)
    assert.ok(sizes.length <= 3, `${sizes}`)
  }),
)

file('an external reader may lose files meanwhile, and then continues with the next ones', () =>
  withDirectory(async (directory) => {
    const journal = await FileJournal.open(directory, { segmentBytes: 16_384 })
    const watch = watchDurable(journal)
    const write = async (upTo: number) => {
      while (journal.last < upTo) journal.append(testValue(journal.last + 1))
      await watch.reached(upTo)
    }
    await write(300)
    const reader: Generator<Numbered> = readValues(directory, true)
    assert.is(reader.next().value?.number, 1)
    await write(600)
    journal.trim(500)
    await until(() => !existsSync(join(directory, '2')))
    const rest = [...reader]
    assert.is(rest.at(-1)?.number, 600)
    assert.ok(rest.every(({ number }, i) => i === 0 || number > (rest[i - 1]?.number ?? 0)))
    for (const { number, value } of rest) assert.equal(value, testValue(number))
    await journal.close()
  }),
)

file.run()
