import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { Cli, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { serversFor } from '../../support/servers.ts'
import { until } from '../../support/until.ts'
import { allReadyAt, statusAt } from '../../system/live/cluster.ts'

const test = suite('epaxos replica --server and --journal')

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
    assert.match(missing.stderr, /unsupported_platform.*(is not installed|has no working binary)/)
  }))

for (const [journal, other] of [JOURNAL_KINDS, JOURNAL_KINDS.toReversed()]) {
  test(`a directory keeps its ${journal} journal, which is reported, with a warning only if the other is named`, () =>
    withFolder(async (folder) => {
      const [peer, client] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
      const args = ['replica', '--id', '0', '--peers', peer, '--client', client, '--data', folder, '--warm-up-ms', '0']
      const warning = new RegExp(`^ignoring journal ${other}, because .* has journal ${journal}: .*replace this member`)
      for (const named of [journal, undefined, other]) {
        const cli = new Cli([...args, ...(named === undefined ? [] : ['--journal', named])])
        await allReadyAt([`http://${client}`])
        const status = await statusAt(`http://${client}`)
        const metrics = await (await fetch(`http://${client}/metrics`)).text()
        await cli.kill('SIGTERM')
        assert.is(status.journal, journal)
        assert.match(metrics, new RegExp(`^epaxos_info.*server="${status.server}",journal="${journal}"`, 'm'))
        for (const texts of [status.warnings, cli.logs.map(({ msg }) => String(msg))]) {
          const found = texts.filter((text) => text.includes('ignoring journal'))
          assert.equal(
            found.map((text) => warning.test(text)),
            named === other ? [true] : [],
          )
        }
      }
    }))
}

test.run()
