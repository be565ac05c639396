import { spawn } from 'node:child_process'
import * as assert from 'uvu/assert'
import { converse } from '../../server/redis/compatibility/conversation.ts'
import { RedisPorts } from '../../server/redis/ports.ts'
import { runCli } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { KVROCKS, requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { until } from '../../support/until.ts'
import { cleanUp, cleanups, newFolder } from './redis-servers.ts'

const test = suite('epaxos import and export with Kvrocks')

/** Runs `body` with the ports of an empty Kvrocks and of an empty cluster. */
function withBoth(title: string, body: (theirs: number, ours: number) => Promise<void>): void {
  requiring(test, 'Kvrocks')(title, async () => {
    const [port] = (await freePorts(1)) as [number]
    const server = spawn(KVROCKS, ['--port', `${port}`, '--dir', newFolder(), '--log-dir', 'stdout'])
    cleanups.push(() => server.kill('SIGKILL'))
    let log = ''
    server.stdout.on('data', (text) => {
      log += text
    })
    const ports = await RedisPorts.open()
    try {
      await until(() => log.includes('Ready to accept'), 'Kvrocks')
      await body(port, ports.port(0))
    } finally {
      await ports.close()
      cleanUp()
    }
  })
}

const urlOf = (port: number) => `redis://127.0.0.1:${port}`

withBoth('--delete does not fill a second database with a copy of the first', async (theirs, ours) => {
  await converse(theirs, ['set a 1'])
  await converse(ours, ['select 1', 'set old 1'])
  assert.is((await runCli(['import', urlOf(theirs), '--to', urlOf(ours), '--delete'])).code, 0)
  assert.equal(await converse(ours, ['get a', 'select 1', 'dbsize']), ['$1 1', '+OK', ':0'])
})

withBoth('an export does not merge a second database into the first', async (theirs, ours) => {
  await converse(ours, ['select 1', 'set other 1'])
  const { code, stderr } = await runCli(['export', urlOf(theirs), '--from', urlOf(ours)])
  assert.match(stderr, 'Kvrocks has only database 0')
  assert.equal([code, ...(await converse(theirs, ['exists other']))], [4, ':0'])
})

withBoth('short collections are exported, each in one transaction', async (theirs, ours) => {
  await converse(ours, ['rpush list a b', 'hset hash a 1', 'sadd set a b', 'zadd zset 1 a', 'set text a'])
  const { code, stdout, stderr } = await runCli(['export', urlOf(theirs), '--from', urlOf(ours)])
  assert.match(stdout, /^5 keys +copied\n$/, stdout + stderr)
  assert.equal([code, ...(await converse(theirs, ['lrange list 0 -1']))], [0, '*2 $1 a $1 b'])
})

withBoth('a stream with a consumer group is refused, and one without is copied', async (theirs, ours) => {
  await converse(theirs, ['xadd plain 1-1 a b', 'xadd jobs 1-1 a b', 'xgroup create jobs g 0'])
  const { code, stdout, stderr } = await runCli(['import', urlOf(theirs), '--to', urlOf(ours)])
  assert.match(stdout, /^1 keys +copied\n1 keys +refused\n$/)
  assert.match(stderr, /unsupported consumer groups.*"jobs"/)
  assert.equal([code, ...(await converse(ours, ['xlen plain', 'exists jobs']))], [1, ':1', ':0'])
})

test.run()
