import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { allReadyAt, statusAt } from '../../live/cluster.ts'
import { Cli, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { serversFor } from '../../support/servers.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos replica --server')

test('the server of the peer port can be named, and the status and the log say which it is', () =>
  withFolder(async (folder) => {
    const [peer, client] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
    const args = ['replica', '--id', '0', '--peers', peer, '--client', client, '--data', folder]
    const kinds = serversFor('--server').map(({ kind }) => kind)
    for (const server of kinds) {
      const cli = new Cli(args, { env: { EPAXOS_SERVER: server } })
      await allReadyAt([`http://${client}`])
      assert.is((await statusAt(`http://${client}`)).server, server)
      await until(() => cli.logs.some((line) => line.server === server), 'the log to name the server')
      await cli.kill('SIGTERM')
    }
    assert.is((await runCli([...args, '--server', 'other'])).code, 2)
    if (kinds.includes('uws')) return
    const missing = await runCli([...args, '--server', 'uws'])
    assert.is(missing.code, 2)
    assert.match(missing.stderr, /unsupported_platform.*has no working binary/)
  }))

test.run()
