import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../src/consensus/node/base/logger.ts'
import { ANONYMOUS, ANY_REQUESTER, type GroupResponse } from '../../src/consensus/node/base/requests.ts'
import { Security } from '../../src/consensus/node/base/security.ts'
import type { FollowSettings } from '../../src/consensus/node/followers/options.ts'
import { resolveOptions } from '../../src/consensus/node/options.ts'
import { Follower } from '../../src/follower/follower.ts'
import { encodeGroup, KeyValueStore, putCommand } from '../../src/index.ts'
import { memberAddress, urlOf } from '../support/clusters/members.ts'
import { withSites } from '../support/sites/sites.ts'

const test = suite('a follower whose machine was suspended')

test('is as old as the suspension, forwards no write that has waited, and disconnects its clients', () =>
  withSites(async ({ sites: [site], sleep }) => {
    const { cluster } = site.runner.node.identity
    const options = resolveOptions({
      follow: [urlOf(memberAddress(0))],
      tls: false,
      machine: new KeyValueStore(),
      cluster,
    })
    const client = site.platform()
    let [suspendedMs, outages] = [0, 0]
    const clock = { ...client, wall: () => client.wall() + suspendedMs }
    const platform = { random: client.random, client }
    const [follow, security] = [options.follow as FollowSettings, new Security(null, SILENT)]
    const follower = new Follower({ options, follow, security, clock, runtime: client, platform }, (error) =>
      assert.unreachable(error.message),
    )
    follower.events.outage.add(() => outages++)
    const write = () =>
      new Promise<GroupResponse>((resolve) =>
        follower.submit(encodeGroup([putCommand('k', 'v')]), resolve, { ...ANY_REQUESTER, login: ANONYMOUS }),
      )
    await follower.start()
    await sleep(3000)
    assert.is((await write()).outcome, 'done')
    suspendedMs = 3000
    assert.ok((follower.ageMs as number) > 3000)
    assert.equal([(await write()).outcome, follower.notReady?.kind], ['refused', 'paused'])
    await sleep(1000)
    assert.equal([outages, (await write()).outcome], [1, 'done'])
    await follower.close()
  }))

test.run()
