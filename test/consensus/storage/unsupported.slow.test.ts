import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { requiring } from '../../support/requirements.ts'
import { withDirectory } from './processes.ts'

/** Network and FUSE file systems do not support every call, or return nonsense. */
const test = suite('unsupported file system calls')

/** All fields of the result are zero but the type. */
const ZEROS = `poke_exit=@arg2=00000000${'00'.repeat(108)}`

const RESULTS: readonly [what: string, call: string, result: string][] = [
  ['no directory can be synced', 'fsync', 'error=EINVAL'],
  ['nothing is known of its space', 'statfs', 'error=ENOSYS'],
  ['it has no space by its own account', 'statfs', ZEROS],
]

/** For two checkpoints. */
const LONGEST_MS = 60_000

const withStrace = requiring(test, 'strace')

for (const [what, call, result] of RESULTS) {
  for (const kind of JOURNAL_KINDS) {
    withStrace(`a replica starts, writes and takes checkpoints though ${what}: ${kind}`, () =>
      withDirectory(async (directory, start) => {
        // With -D the process that is started, and killed at the end, is the replica.
        const strace = [
          'strace',
          '-D',
          '-f',
          '-o',
          '/dev/null',
          '-e',
          `trace=${call}`,
          '-e',
          `inject=${call}:${result}`,
        ]
        const replica = start(['replica', join(directory, 'data'), kind], strace)
        const end = setTimeout(() => replica.process.kill('SIGKILL'), LONGEST_MS)
        while (Number(replica.lines.at(-1) ?? 0) < 2) await replica.printed(replica.lines.length + 1)
        clearTimeout(end)
        assert.equal(replica.errors, [])
      }),
    )
  }
}

test.run()
