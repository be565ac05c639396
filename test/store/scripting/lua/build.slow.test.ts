import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../../support/requirements.ts'

const test = suite('the Lua of scripts')

const root = fileURLToPath(new URL('../../../..', import.meta.url))

const withTools = requiring(test, 'packages of scripts/lua')

withTools('matches the output of its build', () => {
  const { status, stderr } = spawnSync(process.execPath, ['scripts/lua/build.mjs', '--check'], {
    cwd: root,
    encoding: 'utf8',
  })
  assert.is(status, 0, stderr.slice(0, 1000))
})

test.run()
