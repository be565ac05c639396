import { mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { problemsOf } from '../../../src/cli/tools/demo.ts'
import { Cli, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { isRunning } from '../../support/running.ts'
import { until } from '../../support/until.ts'
import { volume } from '../../support/volumes.ts'

const test = suite('epaxos demo')

test.after(killAllCli)

test('three processes, one killed and restarted, print the same transcript, cycles included (scenario 14)', () =>
  withFolder(async (folder) => {
    const { code, stdout, stderr } = await runCli(['demo', '--data', join(folder, 'demo')])
    assert.is(code, 0, stdout + stderr)
    assert.match(stdout, /replica 2 killed after \d+/)
    assert.match(stdout, /replica 2 is back/)
    assert.match(stdout, /equal, byte for byte/)
    const cycles = Number(/dependency cycles +(\d+)/.exec(stdout)?.[1])
    assert.ok(cycles > 0, stdout)
    const identity = readFileSync(join(folder, 'demo', '0', 'identity.json'), 'utf8')
    assert.is(JSON.parse(identity).cluster, 'demo', 'no replica of a real cluster takes it for its own data')
    const transcripts = [0, 1, 2].map((id) => readFileSync(join(folder, 'demo', `transcript-${id}`)))
    const lines = (transcripts[0] as Buffer).toString().trimEnd().split('\n')
    assert.is(lines.length, 1500)
    assert.is(new Set(lines).size, 1500)
    for (const transcript of transcripts) assert.ok(transcript.equals(transcripts[0] as Buffer))
    volume('commands of the demo', lines.length)
    volume('dependency cycles in the demo', cycles)
  }))

test('a non-empty directory is refused with 2 and left untouched: it may hold the data of a cluster', () =>
  withFolder(async (folder) => {
    mkdirSync(join(folder, '0'))
    for (const [args, env] of [
      [['--data', folder], {}],
      [[], { EPAXOS_DATA: folder }],
    ] as const) {
      const { code, stdout, stderr } = await runCli(['demo', ...args], { env })
      assert.equal([code, stdout], [2, ''])
      assert.match(stderr, /the demo needs an empty directory, but this one contains 0/)
    }
    assert.equal(readdirSync(folder, { recursive: true }), ['0'])
  }))

test('a demo that exceeds its time limit exits, and so do its processes', () =>
  withFolder(async (folder) => {
    // The limit includes the start of three replicas, which can take more than 8 s on a busy machine.
    const cli = new Cli(['demo', '--commands', '100000', '--limit-ms', '20000', '--data', join(folder, 'demo')])
    const [, output = ''] = await cli.says(/pids (.+)/)
    const pids = output.split(', ').map(Number)
    // Stopped replicas cannot finish before the limit, however fast the machine is.
    for (const pid of pids) process.kill(pid, 'SIGSTOP')
    await until(() => cli.ended, 'its end')
    const { code, stderr } = await cli.exited()
    assert.equal([code, stderr], [1, 'epaxos: demo: timed out after 20 s\n'])
    assert.not(pids.some(isRunning))
  }))

test('finds a transcript that differs, or has a missing, duplicate or never proposed line', () => {
  const of = (...lines: string[]) => Buffer.from(lines.map((line) => `${line}\n`).join(''))
  const good = of('a', 'b')
  assert.equal(problemsOf([good, good, good], ['b', 'a']), [])
  assert.match(problemsOf([good, good, of('b', 'a')], ['a', 'b']).join(), /transcript 2 differs .* line 1: "a" and "b"/)
  assert.match(problemsOf([good, of('a'), good], ['a', 'b']).join(), /transcript 1 differs/)
  assert.match(problemsOf([good, good, good], ['a', 'b', 'c']).join(), /0 times: c/)
  assert.match(problemsOf([of('a', 'a')], ['a']).join(), /2 times: a/)
  assert.match(problemsOf([good], ['a']).join(), /never proposed: b/)
})

test.run()
