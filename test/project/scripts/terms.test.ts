import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../support/cli.ts'

const test = suite('the terminology check')

/** Checks a file with these lines. Returns the exit code, and each report as `LINE word`. */
function check(name: string, lines: readonly string[]) {
  return withFolder(async (folder) => {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), lines.join('\n'))
    const { status, stdout } = spawnSync(process.execPath, ['scripts/terms.mjs', join(folder, name)], {
      encoding: 'utf8',
    })
    return { status, reports: [...stdout.matchAll(/:(\d+): "(.+?)"/g)].map(([, line, word]) => `${line} ${word}`) }
  })
}

test('rejects a nonstandard word in prose, in a message and in any kind of name', async () => {
  const lines = [
    '// Whoever asks is answered.',
    "throw new Error('not a whole number')",
    'export interface ReadAnswer { sessionLifetimeMs: number }',
    "export const MAX_JOINERS = '--no-founding'",
  ]
  assert.equal(await check('bad.ts', lines), {
    status: 1,
    reports: ['1 answered', '1 whoever', '2 whole number', '3 answer', '3 lifetime', '4 founding', '4 joiners'],
  })
})

test('accepts words that only contain one, and an explained exception', async () => {
  const passed = { status: 0, reports: [] }
  const lines = ['// The history of this key was not found; elapsedMs.', "seed('damage') // terms-ignore: a label."]
  assert.equal(await check('good.ts', lines), passed)
  assert.is((await check('start.md', ['Pass `--no-founding`.'])).status, 1)
})

test('rejects a term of the glossary only in folders where it would mean something else', async () => {
  const lines = ['/** See {@link open}. */', 'const link = rows[0]']
  assert.equal((await check('src/client/a.ts', lines)).reports, ['2 link'])
  assert.equal((await check('src/store/a.ts', lines)).reports, ['2 rows'])
  assert.equal(await check('src/consensus/transport/a.ts', lines), { status: 0, reports: [] })
})

test.run()
