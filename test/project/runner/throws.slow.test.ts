import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CommandError, EpaxosError } from '../../../src/core/base/errors.ts'
import { withFolder } from '../../support/cli.ts'
import { type Expected, rejects, throws } from '../../support/throws.ts'

const test = suite('the comparison of errors')

const busy = new EpaxosError('busy', 'too much is waiting')

const fitting: [thrown: unknown, expected: Expected][] = [
  [busy, 'busy'],
  [busy, EpaxosError],
  [busy, /is waiting/],
  [busy, ['busy', /is waiting/]],
  [new CommandError('busy', 'refused', ''), 'busy'],
  [new TypeError('not a function'), TypeError],
  [new TypeError('not a function'), [TypeError, /function/]],
]
const other: [thrown: unknown, expected: Expected][] = [
  [busy, 'closed'],
  [busy, RangeError],
  [busy, Error],
  [busy, /is closed/],
  [busy, ['busy', /is closed/]],
  [busy, ['closed', /is waiting/]],
  [Object.assign(new Error('another class'), { code: 'busy' }), 'busy'],
  [new TypeError('a defect that names what was expected'), /what was expected/],
  ['too much is waiting', /is waiting/],
  [undefined, /undefined/],
]

/** Returns the assertion's failure message for this error; null if it accepts the error. */
async function verdicts(thrown: unknown, expected: Expected): Promise<(string | null)[]> {
  const act = () => {
    throw thrown
  }
  const said = (error: Error) => error.message
  return [
    await Promise.resolve()
      .then(() => throws(act, expected, 'here'))
      .then(() => null, said),
    await rejects(Promise.reject(thrown), expected, 'here').then(() => null, said),
  ]
}

test('an error passes by its code, its class and its message', async () => {
  for (const [thrown, expected] of fitting) assert.equal(await verdicts(thrown, expected), [null, null])
})

test('another error fails, and so does none; the failure says what was thrown', async () => {
  for (const [thrown, expected] of other) {
    for (const verdict of await verdicts(thrown, expected))
      assert.match(verdict ?? 'passed', /^here: expected .* thrown/)
  }
  await rejects(
    Promise.resolve().then(() => throws(() => 5, 'busy')),
    /nothing was thrown, but 5/,
  )
  await rejects(rejects(Promise.resolve(5), 'busy'), /resolved with 5/)
})

test("the linter refuses uvu's comparison, which accepts any error", () =>
  withFolder(async (folder) => {
    const biome = fileURLToPath(new URL('../../../node_modules/@biomejs/biome/bin/biome', import.meta.url))
    mkdirSync(join(folder, 'test'))
    for (const path of ['biome.json', 'scripts/uvu-throws.grit']) cpSync(path, join(folder, path))
    const lint = (text: string) => {
      writeFileSync(join(folder, 'test/a.test.ts'), text)
      const { status, stdout, stderr } = spawnSync(process.execPath, [biome, 'lint'], { cwd: folder, encoding: 'utf8' })
      return { status, said: stdout + stderr }
    }
    const head = "import * as assert from 'uvu/assert'\n"
    const good = lint(`${head}assert.ok(1)\n`)
    assert.is(good.status, 0, good.said)
    const bad = [
      `${head}assert.throws(() => {}, RangeError)\n`,
      `${head}assert.not.throws(() => {})\n`,
      `${head}export const check = assert.throws\n`,
      "import { throws } from 'uvu/assert'\nthrows(() => {})\n",
      "import { ok, throws as fails } from 'uvu/assert'\nok(fails)\n",
    ]
    for (const text of bad) {
      const { status, said } = lint(text)
      assert.is(status, 1, text)
      assert.match(said, /Compare errors by throws/, text)
    }
  }))

test.run()
