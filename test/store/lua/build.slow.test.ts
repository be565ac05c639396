import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'

const test = suite('the Lua of scripts')

const root = fileURLToPath(new URL('../../..', import.meta.url))

const run = (command: string, ...args: string[]) => spawnSync(command, args, { cwd: root, encoding: 'utf8' })

/** Installs the tools of the build; returns false if the npm registry cannot be reached. */
function install(): boolean {
  if (existsSync(`${root}/scripts/lua/node_modules`)) return true
  const { status, stderr } = run('npm', 'ci', '--prefix', 'scripts/lua', '--ignore-scripts', '--no-audit', '--no-fund')
  if (/ENOTFOUND|ECONNREFUSED|EAI_AGAIN|ETIMEDOUT/.test(stderr)) return false
  assert.is(status, 0, stderr.slice(0, 1000))
  return true
}

const withTools = install() ? test : test.skip

withTools('is what its build makes', () => {
  const { status, stderr } = run(process.execPath, 'scripts/lua/build.mjs', '--check')
  assert.is(status, 0, stderr.slice(0, 1000))
})

test.run()
