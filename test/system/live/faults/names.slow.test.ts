import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../../support/requirements.ts'
import { assertWithin } from '../../../support/time-limits.ts'

const test = suite('live cluster, peers by name')

/** A network, files and processes of its own, which end with it. Needs root. */
const NAMESPACES = ['--net', '--mount', '--pid', '--fork', '--kill-child']
const LIMIT_MS = 120_000

const title =
  'with a silent name server, one peer and its name gone: another one that comes back makes a quorum at once'
requiring(
  test,
  'network namespaces',
  'process namespaces',
)(title, () => {
  const node = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'silent-names.ts')]
  const output = execFileSync('unshare', [...NAMESPACES, ...node], { encoding: 'utf8', timeout: LIMIT_MS })
  const tookMs = Number(output.trim())
  console.log(`a quorum ${tookMs} ms after the restart`)
  assert.ok(tookMs > 0, output)
  assertWithin(tookMs, 30_000, 'the time until a quorum')
})

test.run()
