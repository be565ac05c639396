import { spawnSync } from 'node:child_process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { growth } from '../../../src/cli/replica/v8.ts'

const test = suite('the settings of V8')

test('a small heap may grow to several times its size, a large one as V8 decides', () => {
  assert.ok(growth(20 << 20) >= 100)
  assert.is(growth(1 << 30), 0)
})

test('this version of Node.js knows them, and they keep no process running', () => {
  const file = new URL('../../../src/cli/replica/v8.ts', import.meta.url).href
  const code = `const { tuneV8 } = await import(${JSON.stringify(file)}); tuneV8(1); setTimeout(() => {}, 100)`
  const { status, stderr } = spawnSync(process.execPath, [...process.execArgv, '--input-type=module', '--eval', code], {
    encoding: 'utf8',
    timeout: 30_000,
  })
  // V8 itself complains about what it does not know.
  assert.is(stderr, '')
  assert.is(status, 0)
})

test.run()
