import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, killAllCli } from '../support/cli.ts'

const test = suite('the walk of a PUT')

test.after(killAllCli)

const WALK = [process.execPath, ...process.execArgv, join(import.meta.dirname, '../../bench/walk.bench.ts')]

/**
 * A single write runs in cold code, where every call is expensive. Lower these limits when the path gets shorter. The
 * walk includes the responses of both peers, and varies by about 20 entries with the messages that share a turn.
 */
const MAX_ENTRIES = {
  'a PUT over HTTP': 900,
  'a PUT over WebSocket': 935,
  'a PreAccept with its Commit': 620,
}
const MAX_FILES = 79

/**
 * A run reports the shortest of its walks. On a busy machine, all walks of a run may need one more turn. That only
 * ever adds entries, so the shortest walk of several runs counts.
 */
const MAX_RUNS = 5

test('stays within the limits on function entries and files', async () => {
  let tooLong = Object.entries(MAX_ENTRIES)
  let output = ''
  for (let run = 0; run < MAX_RUNS && tooLong.length > 0; run++) {
    const { code, stdout, stderr } = await new Cli(['--put'], {}, WALK).exited()
    assert.is(code, 0, stderr)
    output += stdout
    tooLong = tooLong.filter(([walk, max]) => {
      const [, entries, files] =
        new RegExp(`^${walk}: (\\d+) entries, \\d+ functions in (\\d+) files`, 'm').exec(stdout) ?? []
      return !(Number(entries) <= max && Number(files) <= MAX_FILES)
    })
  }
  assert.equal(tooLong, [], `each in at most ${MAX_FILES} files: ${output}`)
})

test.run()
