import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { contentsOf } from '../../../src/cli/diagnostics/inspect.ts'
import { DataDirectory } from '../../../src/consensus/storage/directory.ts'
import { InspectedDirectory } from '../../../src/consensus/storage/inspected.ts'
import { JOURNAL_KINDS, type Journal } from '../../../src/consensus/storage/journal.ts'
import { reduced, rounds, volume } from '../../support/volumes.ts'
import { owner, testValue, withDirectory } from './processes.ts'

const inspected = suite('a data directory that is read while it is used')

const VISITS = rounds(reduced(40, 15))

/** Uses a RAM disk if possible, so that one inspection overlaps many transactions. */
const DIRECTORY = existsSync('/dev/shm') ? '/dev/shm' : tmpdir()

async function withDataPath(body: (path: string) => Promise<void>): Promise<void> {
  const path = await mkdtemp(join(DIRECTORY, 'epaxos-inspected-'))
  try {
    await body(path)
  } finally {
    await rm(path, { recursive: true })
  }
}

/** Appends and trims continuously until it is stopped; then all values are durable. */
function writeTo(journal: Journal): () => Promise<void> {
  let goesOn = true
  const written = new Promise<void>((resolve, reject) => {
    journal.onDurable((upTo) => {
      if (!goesOn) return resolve()
      journal.append(testValue(upTo + 1))
      if (upTo % 100 === 0) journal.trim(upTo - 200)
    }, reject)
  })
  written.catch(() => {})
  journal.append(testValue(1))
  return () => {
    goesOn = false
    return written
  }
}

for (const kind of JOURNAL_KINDS) {
  inspected(`durable values stay, and each inspection finds what was written: ${kind}`, () =>
    withDirectory((_, start) =>
      withDataPath(async (path) => {
        const directory = await DataDirectory.open(path, owner, kind)
        const journal = await directory.openJournal()
        const end = writeTo(journal)
        const visitor = start(['visit', path])
        await visitor.printed(VISITS)
        await visitor.kill()
        await end()
        const { first, last } = journal
        await journal.close()
        const again = await directory.openJournal()
        const found = [...again.scan(first)]
        await again.close()
        await directory.close()
        assert.equal(
          found.map(({ number }) => number),
          Array.from({ length: last + 1 - first }, (_, i) => first + i),
        )
        for (const { number, value } of found) assert.equal(value, testValue(number))
        assert.not(
          visitor.lines.some((line) => !(Number(line) > 0)),
          visitor.lines.join(' '),
        )
        volume('values written while the journal was read', last)
      }),
    ),
  )
}

for (const kind of JOURNAL_KINDS) {
  inspected(`files that a running replica removes during inspection are not corruption: ${kind}`, () =>
    withDirectory((_, start) =>
      withDataPath(async (path) => {
        const replica = start(['replica', path, kind])
        await replica.printed(20)
        const problems: string[] = []
        for (let i = 0; i < VISITS; i++) {
          const directory = await InspectedDirectory.open(path)
          problems.push(...contentsOf(directory).corruption)
          directory.close()
        }
        await replica.kill()
        assert.equal(problems, [])
        volume('checkpoints taken while the directory was read', Number(replica.lines.at(-1)))
      }),
    ),
  )
}

inspected.run()
