import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, killAllCli } from '../support/cli.ts'

const test = suite('the walk of a PUT')

test.after(killAllCli)

const WALK = [process.execPath, ...process.execArgv, join(import.meta.dirname, '../../bench/walk.bench.ts')]

/**
 * A lone write runs in cold code, where each call costs. Lower these when the way becomes shorter; the same code
 * differs by some 20 entries from run to run, because messages meet in one turn or not.
 */
const MOST_ENTRIES = {
  'a PUT over HTTP': 820,
  'a PUT over WebSocket': 850,
  'a PreAccept with its Commit': 620,
}
const MOST_FILES = 79

test('enters no more functions than it did, in no more files', async () => {
  const { code, stdout, stderr } = await new Cli(['--put'], {}, WALK).exited()
  assert.is(code, 0, stderr)
  for (const [walk, most] of Object.entries(MOST_ENTRIES)) {
    const [, entries, files] =
      new RegExp(`^${walk}: (\\d+) entries, \\d+ functions in (\\d+) files`, 'm').exec(stdout) ?? []
    assert.ok(Number(entries) <= most, `${walk}: at most ${most} entries: ${stdout}`)
    assert.ok(Number(files) <= MOST_FILES, `${walk}: at most ${MOST_FILES} files: ${stdout}`)
  }
})

test.run()
