import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../../support/cli.ts'
import { requiring } from '../../../support/requirements.ts'

const test = suite('the build of Lua')

const ROOT = join(import.meta.dirname, '../../../..')

const withTools = requiring(test, 'clang-19', 'wasm-ld-19', 'curl', 'dpkg-deb', 'patch')

/** Builds a copy in a new directory, after an optional edit. Returns the error, or '' if the output is as committed. */
function check(file = 'build.mjs', from = '', to = ''): Promise<string> {
  return withFolder(async (folder) => {
    for (const path of ['scripts/lua', 'src/store/scripting/lua/generated'])
      cpSync(join(ROOT, path), join(folder, path), { recursive: true })
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'))
    const edited = join(folder, 'scripts/lua', file)
    writeFileSync(edited, readFileSync(edited, 'utf8').replace(from, to))
    const { status, stderr } = spawnSync(process.execPath, ['scripts/lua/build.mjs', '--check'], { cwd: folder })
    return status === 0 ? '' : `exit code ${status}: ${stderr}`
  })
}

withTools('two builds in different directories give the committed bytes', async () => {
  assert.equal([await check(), await check()], ['', ''])
})

withTools('another source, input or compiler fails the check', async () => {
  assert.match(await check('glue.h', 'HOST_STEPS = ', 'HOST_STEPS = 1 + '), 'is stale')
  assert.match(await check('build.mjs', ".tar.gz': '", ".tar.gz': '0"), 'invalid SHA-256')
  assert.match(await check('build.mjs', "'wasm-ld-19', '", "'wasm-ld-19', '1"), 'invalid version of clang-19')
})

test.run()
