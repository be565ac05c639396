import * as assert from 'uvu/assert'
import { LISTEN_MS } from '../../../../src/consensus/node/identity/bootstrap-guard.ts'
import { runCli } from '../../../support/cli.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { ByHand, type HandStarted } from '../by-hand.ts'
import { membersAt } from '../changing-cluster.ts'
import { until } from '../cluster.ts'

/** As in a StatefulSet, each replica always has the same command line, whatever happens to its volume. */
const test = sideBySide('one command line')

/** Returns the command that a replica suggests as the remedy. */
async function named(replica: HandStarted, id: number): Promise<string[]> {
  await replica.notReady(new RegExp(`\`epaxos members replace ${id} --url \\S+\``))
  const { reason } = await replica.status()
  const [, command = ''] = /`epaxos (members replace .+?)`/.exec(reason) ?? []
  return command.split(' ')
}

test('a replica that loses its volume, twice, is back after the one command that it names', () =>
  ByHand.use(3, async (cluster) => {
    const all = await cluster.startAll()
    const [zero, one] = all as [HandStarted, HandStarted]
    assert.is(await zero.put('k', 'v'), 204)
    let last = all[2] as HandStarted
    for (const id of [2, 3]) {
      await last.cli.kill()
      cluster.erase('2')
      last = await cluster.start(2)
      const command = await named(last, id)
      assert.is(await last.get('k'), 503)
      const says = async () => last.cli.stderr.includes(command.join(' '))
      await until('the log says it', says)
      const { code, stderr } = await runCli(command)
      assert.is(code, 0, stderr)
      await Promise.all([zero, one, last].map((replica) => replica.ready()))
      assert.is(await last.get('k'), 200)
      assert.equal(
        (await membersAt(last.url)).members.map((member) => member.id),
        [0, 1, id + 1],
      )
    }
    // With its volume it comes back by itself.
    await last.cli.kill()
    last = await cluster.start(2)
    await last.ready()
  }))

test('a sole initial member that lost its volume and restarts does not serve in place of the cluster', () =>
  ByHand.use(1, async (cluster) => {
    const [initialMember] = (await cluster.startAll()) as [HandStarted]
    assert.is(await initialMember.put('k', 'v'), 204)
    const { replica: learner, address } = await cluster.join()
    await learner.notReady(/waiting to be added/)
    assert.is((await runCli(['members', 'add', address, '--url', initialMember.url])).code, 0)
    await learner.ready()
    await initialMember.cli.kill()
    cluster.erase('0')
    const back = await cluster.start(0)
    await back.notReady(/replace 0 .* needs 2 of the 2 members, and 1 is up: .*`epaxos restore --from-survivor`/)
    assert.is(await back.get('k'), 503)
    assert.is(await back.put('k', 'other'), 503)
    await back.cli.kill()
    const refused = await cluster.start(0, { flags: ['--exit-if-refused'] })
    assert.is(await refused.ends(), 5)
  }))

test('with --no-bootstrap a replica waits, indefinitely if no peer dials it', () =>
  ByHand.use(1, async (cluster) => {
    const alone = await cluster.start(0, { flags: ['--no-bootstrap'] })
    await alone.notReady(/waiting to be added to a cluster/)
    await new Promise((resolve) => setTimeout(resolve, LISTEN_MS + 1000))
    assert.is((await alone.status()).id, null)
    await alone.cli.kill()
    const initialMember = await cluster.start(0)
    await initialMember.notReady(/^bootstrap: listening for 3 s/)
    await initialMember.ready()
    await initialMember.cli.kill()
    await (await cluster.start(0, { flags: ['--no-bootstrap'] })).ready()
  }))

test.run()
