import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../../support/requirements.ts'

const test = suite('a replica in a worker thread')
// Where uWebSockets.js does not load, it is refused with the same code, and the test would prove nothing.
const withUws = requiring(test, 'uWebSockets.js')

withUws('the process continues when the thread ends without closing it; uWebSockets.js is refused there', () => {
  const script = fileURLToPath(new URL('thread-child.ts', import.meta.url))
  const { stdout, stderr, signal } = spawnSync(process.execPath, [...process.execArgv, script], { encoding: 'utf8' })
  assert.equal([signal, stderr], [null, ''], stdout)
  const lines = ['default', 'node', 'uws'].flatMap((server) =>
    ['exit', 'error', 'terminate'].map(
      (end) => `${server} ${end}: ${server === 'uws' ? 'unsupported_platform' : 'node'}\n`,
    ),
  )
  assert.is(stdout, lines.join(''))
})

test.run()
