import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../support/cli.ts'

const test = suite('the check of the package')

const all = { types: './lib/part.d.ts', default: './lib/part.js' }
const GOOD = {
  name: 'made',
  version: '1.0.0',
  type: 'module',
  license: 'MIT',
  files: ['lib'],
  exports: { '.': all, './part': all },
  types: './lib/part.d.ts',
  typesVersions: { '*': { part: ['./lib/part.d.ts'] } },
}

test('a package that every program finds passes; one that some do not find, or that lacks a file, fails', () =>
  withFolder(async (folder) => {
    mkdirSync(join(folder, 'lib'))
    writeFileSync(join(folder, 'lib/part.js'), 'export const part = 1\n')
    writeFileSync(join(folder, 'lib/part.d.ts'), 'export declare const part: number\n')
    const check = (manifest: object) => {
      writeFileSync(join(folder, 'package.json'), JSON.stringify(manifest))
      const { status, stdout } = spawnSync(process.execPath, ['scripts/package.mjs', folder], { encoding: 'utf8' })
      return { status, stdout }
    }
    assert.equal(check(GOOD), { status: 0, stdout: '' })
    const { typesVersions, ...hidden } = GOOD
    const unresolved = check(hidden)
    assert.is(unresolved.status, 1)
    assert.match(unresolved.stdout, /Resolution failed/)
    const missing = check({ ...GOOD, files: ['lib/part.d.ts'] })
    assert.is(missing.status, 1)
    assert.match(missing.stdout, /part\.js/)
    writeFileSync(join(folder, 'README.md'), '[here](lib/part.js), [elsewhere](more/part.js#top)')
    assert.equal(check(GOOD), { status: 1, stdout: 'README.md: more/part.js is not packed\n' })
  }))

test.run()
