import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isRunning } from '../../support/running.ts'
import { until } from '../../support/until.ts'
import { KNOWN_FAILURE } from '../campaign/campaign.ts'

const test = suite('test runner')

const root = fileURLToPath(new URL('../../..', import.meta.url))
const HEAD = `import { suite } from 'uvu'
import * as assert from 'uvu/assert'
const test = suite('made')
`
const PASSING = `${HEAD}
test('passes', () => assert.ok(true))
test.run()
`

interface Run {
  readonly code: number | null
  readonly output: string
  readonly lastLine: string
}

/** Runs the runner on files with these contents, outside CI unless `env` says otherwise. */
async function run(files: Record<string, string>, args: string[] = [], env = {}): Promise<Run> {
  mkdirSync(join(root, 'build'), { recursive: true })
  const folder = mkdtempSync(join(root, 'build/runner-'))
  try {
    for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, `${name}.test.ts`), content)
    const runner = [...process.execArgv, 'test/run.ts', '--folder', folder, ...args]
    const child = spawn(process.execPath, runner, {
      cwd: root,
      env: { ...process.env, CI: '', ...env },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const [output] = await Promise.all([text(child.stdout), once(child, 'exit')])
    return { code: child.exitCode, output, lastLine: output.trimEnd().split('\n').at(-1) as string }
  } finally {
    rmSync(folder, { recursive: true })
  }
}

test('passes when all tests pass, and prints the sum of their volumes', async () => {
  const counted = `import { volume } from '../../test/support/volumes.ts'\nvolume('things', 20)\n${PASSING}`
  const { code, output, lastLine } = await run({ one: counted, two: counted, three: PASSING }, ['one.test', 'two.test'])
  assert.is(code, 0)
  assert.is(lastLine, '2 passed, 0 failed')
  assert.match(output, /things: 40\n/)
  assert.match(output, /CPU time of the dearest files, of [\d.]+ s in all:\n +[\d.]+ s {2}\S+(one|two)\.test\.ts\n/)
})

test('reports a run that is too long only for a slow machine apart, and it hides no failure', async () => {
  const slow = `import { assertRunsWithin } from '../../test/support/time-limits.ts'
assertRunsWithin(() => {}, 1000, 0, 'the run')\n${PASSING}`
  const env = { EPAXOS_TIME_LIMITS: '1' }
  const { code, output } = await run({ slow }, [], env)
  assert.is(code, KNOWN_FAILURE)
  assert.match(output, /known failures.*\n +the run: \d+ ms on this machine, limit 0 ms\n/)
  assert.is((await run({ slow, bad: `${HEAD}test('fails', () => assert.is(1, 2))\ntest.run()` }, [], env)).code, 1)
})

test('prints one line for a file that passes, and details for a failure, in CI and for chosen files', async () => {
  const files = {
    good: `import { volume } from '../../test/support/volumes.ts'\nvolume('things', 1)\nconsole.log('hi')\n${PASSING}`,
    bad: `${HEAD}console.log('a clue')\ntest('fails', () => assert.is(1, 2))\ntest.run()`,
  }
  const { output } = await run(files)
  assert.match(output, /good\.test\.ts: 1 passed, 0 failed, [\d.]+ s\n/)
  assert.match(output, '\na clue\n')
  assert.not.match(output, /\nhi\n|things: 1/)
  for (const detailed of [await run(files, [], { CI: 'true' }), await run(files, ['good.test'])]) {
    assert.match(detailed.output, /\nhi\n.*things: 1/s)
  }
})

test('prints stack traces with the positions in the sources', async () => {
  const failing = `${HEAD}test('fails', () => {\n  throw new Error('here')\n})\ntest.run()`
  const { output } = await run({ one: failing, two: failing })
  for (const name of ['one', 'two']) assert.match(output, `${name}.test.ts:5:9`)
})

test('selects files by tier, by path and by content', async () => {
  const withTests = (count: number) => `${HEAD}for (let i = 0; i < ${count}; i++) test('a', () => {})\ntest.run()`
  const files = { quick: withTests(1), 'long.slow': withTests(2), 'long.campaign': withTests(4) }
  for (const [args, passed] of [
    [[], 1],
    [['--tiers', 'fast,slow'], 3],
    [['long.'], 6],
    [['--tiers', 'fast,slow,campaign', '--containing', 'i < [14]'], 5],
  ] as const) {
    assert.is((await run(files, [...args])).lastLine, `${passed} passed, 0 failed`)
  }
})

test('in CI, fails at a skip that is not listed, and names its file', async () => {
  const files = {
    bare: `${PASSING}test.skip('not today', () => {})`,
    needs: `import { canRun } from '../../test/support/requirements.ts'\n${PASSING}canRun('a part', 'no-such-program')`,
  }
  const { code, output, lastLine } = await run(files, [], { CI: 'true' })
  assert.equal([code, lastLine], [1, '2 passed, 2 failed, 2 skipped'])
  assert.match(output, 'bare.test.ts: skipped "not today"')
  assert.match(output, 'needs.test.ts: skipped "a part"')
})

test('fails at tests that are defined but never run', async () => {
  const { code, output } = await run({
    forgotten: `${PASSING}suite('other')('never', () => {})`,
    only: `${HEAD}test.only('this', () => {})\ntest('never', () => {})\ntest.run()`,
  })
  assert.is(code, 1)
  for (const name of ['forgotten', 'only']) assert.match(output, `${name}.test.ts: 1 tests never ran`)
})

test('skips a test whose requirement is missing, and says which', async () => {
  const needs = `import { requiring } from '../../test/support/requirements.ts'
${HEAD}requiring(test, 'sh')('runs', () => {})
requiring(test, 'sh', 'no-such-program')('would fail', () => assert.unreachable())
test.run()`
  const { code, output, lastLine } = await run({ needs }, ['needs.test'])
  assert.equal([code, lastLine], [0, '1 passed, 0 failed, 1 skipped'])
  assert.match(output, 'skipped, needs no-such-program: would fail')
})

test('fails when a test fails, when a hook fails and when one is left out, saying how many', async () => {
  const { code, output, lastLine } = await run({
    fails: `${HEAD}test('fails', () => assert.is(1, 2))\ntest('passes', () => {})\ntest.run()`,
    hook: `${HEAD}test.before(() => { throw new Error('x') })\ntest('never runs', () => {})\ntest.run()`,
    skips: `${HEAD}test.skip('not here', () => {})\ntest('passes', () => {})\ntest.run()`,
  })
  assert.is(code, 1)
  assert.is(lastLine, '2 passed, 2 failed, 1 skipped')
  assert.match(output, /a hook failed: Error: x\n/)
  assert.match(output, /a hook failed: 1 tests did not run/)
})

test('names a test that throws something other than an Error, says what it was, and goes on', async () => {
  const { code, output, lastLine } = await run({
    odd: `${HEAD}test('a text', () => Promise.reject('what was thrown'))
test('an object', () => { throw { why: 5 } })
test('nothing', () => Promise.reject())
test('passes', () => {})
test.run()`,
  })
  assert.equal([code, lastLine], [1, '1 passed, 3 failed'])
  for (const [name, what] of [
    ['a text', "'what was thrown'"],
    ['an object', '{ why: 5 }'],
    ['nothing', 'undefined'],
  ]) {
    assert.match(output, new RegExp(`"${name}"\n.* no Error, but ${what}\n`))
  }
})

test('fails when a word selects no file, or a file has no test', async () => {
  const nothing = await run({ one: PASSING }, ['one.test', 'no-such-file'])
  assert.is(nothing.code, 1)
  assert.match(nothing.output, 'matches "no-such-file"')
  assert.is(nothing.lastLine, '0 passed, 0 failed')
  const empty = await run({ empty: 'export {}' })
  assert.is(empty.code, 1)
  assert.match(empty.output, /holds no test/)
})

test('names a handle that a file left open', async () => {
  const { code, output, lastLine } = await run({ open: `setInterval(() => {}, 1000)\n${PASSING}` })
  assert.is(code, 1)
  assert.match(output, /open\.test\.ts: left open: .*Timeout/)
  assert.is(lastLine, '1 passed, 1 failed')
})

/** A file that prints the id of its process to stdout and its name to stderr, and then runs `more`. */
const printing = (name: string, more = '') =>
  `console.log('pid of ${name}:', process.pid)\nconsole.error('${name} warns')\n${PASSING}${more}`

const pidsIn = (output: string, names: string) => [...names].map((name) => output.match(`pid of ${name}: (.+)`)?.[1])

test('files share a process unless they run alone, and each has its own output and volumes', async () => {
  const counting = "import { volume } from '../../test/support/volumes.ts'\nvolume('things', 1)\n"
  const files = { a: printing('a', counting), b: printing('b'), c: printing('c', counting), 'd.slow': printing('d') }
  const { output, lastLine } = await run(files, ['.test'])
  const [a, b, c, d] = pidsIn(output, 'abcd')
  assert.equal([lastLine, b, c, d === a], ['4 passed, 0 failed', a, a, false])
  for (const name of 'abc') assert.match(output, new RegExp(`${name}.test.ts: .*\npid of ${name}.*\n${name} warns\n`))
  assert.match(output, /things: 2\n/)
  assert.is(new Set(pidsIn((await run(files, ['.test', '--alone'])).output, 'abcd')).size, 4)
})

test('in a shared process, only the file that leaks or fails is named, and the next gets a new process', async () => {
  const spoilers = {
    b: 'setInterval(() => {}, 1000)',
    d: "test('fails', () => assert.is(1, 2))\ntest.run()",
    f: "test('exits', () => process.exit(0))\ntest.run()",
    h: "process.env.CHANGED = '1'",
    j: "import { spawn } from 'node:child_process'\nspawn('true')",
  }
  const names = 'abcdefghijk'
  const files = Object.fromEntries([...names].map((name) => [name, printing(name, spoilers[name as 'b'])]))
  const { output } = await run(files, ['.test'])
  assert.match(output, /^failed: \S+\/b.test.ts, \S+\/d.test.ts, \S+\/f.test.ts$/m)
  assert.match(output, /to run them again: npm test -- \S+\/c.test.ts \S+\/d.test.ts$/m)
  const pids = pidsIn(output, names)
  assert.equal(pids.map((pid) => names[pids.indexOf(pid)]).join(''), 'aacceeggiik')
})

test('each file of a process has the whole timeout, and one that measures memory runs alone', async () => {
  const waiting = (name: string) => printing(name, 'await new Promise((done) => setTimeout(done, 2000))')
  const files = { a: waiting('a'), b: waiting('b'), c: waiting('c'), d: printing('d', 'process.memoryUsage()') }
  const slow = Object.fromEntries(Object.entries(files).map(([name, text]) => [`${name}.slow`, text]))
  const { output, lastLine } = await run(slow, ['.test', '--timeout', '6'])
  const [a, , c, d] = pidsIn(output, 'abcd')
  assert.equal([lastLine, c, d === a], ['4 passed, 0 failed', a, false])
})

test('names a file that crashed, or ended before its last test', async () => {
  const { code, output, lastLine } = await run({
    crashes: `${HEAD}test('crashes', () => process.kill(process.pid, 'SIGKILL'))\ntest.run()`,
    exits: `${HEAD}test('exits', () => process.exit(0))\ntest.run()`,
    hangs: `${HEAD}test('waits for nothing', () => new Promise(() => {}))\ntest.run()`,
    throws: `throw new Error('at import')`,
  })
  assert.is(code, 1)
  assert.match(output, /crashes\.test\.ts: ended before its last test \(SIGKILL\)/)
  for (const name of ['exits', 'hangs', 'throws']) assert.match(output, new RegExp(`${name}\\.test\\.ts: ended before`))
  assert.is(lastLine, '0 passed, 4 failed')
})

test('names and ends a process that a file left behind', async () => {
  const leave = `import { spawn } from 'node:child_process'
const child = spawn('sleep', ['1234'], { stdio: 'ignore' })
console.log('pid of sleep:', child.pid)
child.unref()
${PASSING}`
  const { code, output } = await run({ leaves: leave })
  assert.is(code, 1)
  assert.match(output, /left a process behind: sleep 1234/)
  const pid = Number(/pid of sleep: (\d+)/.exec(output)?.[1])
  await until(() => !isRunning(pid), 'the process has ended')
})

test('kills a hanging file with all its processes, prints its output and failures, and runs the next', async () => {
  const hangs = `import { spawn } from 'node:child_process'
${HEAD}test('fails', () => assert.ok(false, 'an earlier failure'))
test('endless', () => {
  console.log('pid of sleep:', spawn('sleep', ['1234'], { stdio: 'inherit', detached: true }).pid)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
})
test.run()`
  const { code, output, lastLine } = await run({ hangs, next: PASSING }, ['--timeout', '10', '--jobs', '1'])
  assert.equal([code, lastLine], [1, '1 passed, 1 failed'])
  assert.match(output, 'hangs.test.ts: timed out; the last test to start was "endless"')
  assert.match(output, '"fails" failed: an earlier failure')
  const pid = Number(/pid of sleep: (\d+)/.exec(output)?.[1])
  assert.ok(pid > 0, output)
  await until(() => !isRunning(pid), 'the process has ended')
})

test.run()
