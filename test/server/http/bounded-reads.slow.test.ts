import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until } from '../../support/until.ts'
import { ask } from './ask.ts'

const test = suite('reads with a bound on their age, over HTTP and the command line')

const HOUR = { 'Epaxos-Max-Age-Ms': '3600000' }

test('every read takes the bound, and is served within it by a replica without a quorum', async () => {
  const replicas = await Replicas.open()
  try {
    const [url, replica] = [replicas.url(0), replicas.replica(0)]
    assert.is((await ask(url, 'PUT', '/kv/k', 'v', HOUR)).status, 204)
    await ask(url, 'POST', '/list/l/push', '["e"]')
    await until(() => replica.ageMs !== null, 'the age is known')
    for (const bound of ['-1', '1.5', 'soon', '86400001'])
      assert.is((await ask(url, 'GET', '/kv/k', '', { 'Epaxos-Max-Age-Ms': bound })).status, 400, bound)
    assert.is((await ask(url, 'GET', '/kv/k?consistency=stale', '', HOUR)).status, 400)
    await Promise.all([1, 2].map((id) => replicas.replica(id).close()))
    await until(() => replica.notReady !== null, 'the quorum is lost')
    const reads = [
      ['GET', '/kv/k', '', '^v$'],
      ['GET', '/keys', '', '"k".*"l"'],
      ['GET', '/list/l', '', '"e"'],
      ['GET', '/browse/l', '', '"e"'],
      ['POST', '/transaction', '{"then": [{"get": "k"}]}', '"v"'],
    ] as const
    for (const [method, path, body, expected] of reads) {
      assert.match((await ask(url, method, path, body, HOUR)).text, new RegExp(expected))
      assert.is((await ask(url, method, path, body, { 'Epaxos-Max-Age-Ms': '1' })).status, 503, path)
    }
    assert.is((await ask(url, 'POST', '/transaction', '{"then": [{"delete": "k"}]}', HOUR)).status, 503)
    assert.is((await runCli(['get', 'k', '--url', url, '--max-age-ms', '3600000'])).stdout, 'v\n')
  } finally {
    await replicas.close()
  }
})

test.run()
