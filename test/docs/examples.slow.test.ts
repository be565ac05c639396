import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freePorts } from '../support/ports.ts'

const test = suite('the examples')

const COUNTER = fileURLToPath(new URL('../../examples/counter.mjs', import.meta.url))

test('counter.mjs counts at three replicas, and continues with two', async () => {
  const ports = (await freePorts(3)).map(String)
  const { stdout } = await promisify(execFile)(process.execPath, [COUNTER, ...ports])
  assert.equal(stdout.trimEnd().split('\n'), [
    'replica 0 adds 1: 1',
    'replica 1 adds 1: 2',
    'replica 2 adds 1: 3',
    'without replica 0, replica 1 adds 10: 13',
  ])
})

test.run()
