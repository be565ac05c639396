import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Health } from '../../../src/tools/dashboard/health.ts'
import { killAllCli, runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'

const test = suite('epaxos top and explain')
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ durability: 'fsync' })
})
test.after(async () => {
  killAllCli()
  await replicas.close()
})

test('top shows all replicas in 80 columns, once, for people and as JSON', async () => {
  const [text, json] = await Promise.all(
    [[], ['--json']].map((more) => runCli(['top', '--once', ...more, '--url', replicas.url(0)])),
  )
  assert.equal([text!.code, text!.stderr, json!.code], [0, '', 0])
  const lines = text!.stdout.split('\n')
  assert.is(lines[0], 'Cluster is healthy. All 3 replicas are up; it tolerates 1 failure.')
  assert.match(lines[2]!, /^\d+ commands\/s, .* 3 of 3 replicas up$/)
  assert.match(lines[4]!, /^id +state +commands\/s +fast +disk write +lag +RTT from 0$/)
  assert.ok(
    lines.every((line) => line.length <= 80),
    text!.stdout,
  )
  const health = JSON.parse(json!.stdout) as Health
  assert.equal(
    health.replicas.map(({ id, isUp }) => [id, isUp]),
    [0, 1, 2].map((id) => [id, true]),
  )
})

test('explain shows which replica proposed a write, and when it reached each replica', async () => {
  await replicas.replica(2).put('greeting', 'hello')
  const { code, stdout } = await runCli(['explain', 'greeting', '--url', replicas.url(2)])
  assert.is(code, 0)
  assert.match(stdout, /^2\.\d+\nReplica 2 proposed 1 command, for greeting\.\n/)
  assert.match(stdout, / {2}replica 2 +0\.0 ms/)
  assert.match(stdout, 'No conflict with concurrent commands of other replicas was found.')
})

test('an unknown or truncated instance gets a clear message', async () => {
  const explain = async (...args: string[]) => await runCli(['explain', ...args, '--url', replicas.url(0)])
  assert.match((await explain('missing')).stdout, 'This replica has no trace of a command for missing.')
  assert.match((await explain('missing')).stdout, /This replica has traces by key for the last \d+ m?s\.\n$/)
  assert.match((await explain('0.99999')).stdout, 'No replica knows this instance.')
  assert.match((await explain('--key', '0.1')).stdout, 'no trace of a command for 0.1.')
})

test('without a replica both report why, and exit with 4', async () => {
  for (const args of [
    ['top', '--once'],
    ['explain', 'a'],
  ]) {
    const { code, stderr } = await runCli([...args, '--url', 'http://127.0.0.1:1'])
    assert.is(code, 4)
    assert.match(stderr, 'http://127.0.0.1:1')
  }
})

test.run()
