import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../src/consensus/node/base/logger.ts'
import { ANONYMOUS, ANY_REQUESTER, type GroupResponse } from '../../src/consensus/node/base/requests.ts'
import { Security } from '../../src/consensus/node/base/security.ts'
import type { FollowSettings } from '../../src/consensus/node/followers/options.ts'
import { resolveOptions } from '../../src/consensus/node/options.ts'
import { Follower } from '../../src/follower/follower.ts'
import { encodeGroup, KeyValueStore, putCommand } from '../../src/index.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { memberAddress, urlOf } from '../support/clusters/members.ts'
import { type Sites, withSites } from '../support/sites/sites.ts'

const test = suite('a follower whose machine was suspended, or whose wall clock was stepped')

interface Scene extends Sites {
  readonly follower: Follower
  /** How far the wall clock of the follower is ahead. */
  readonly host: { aheadMs: number }
}

function withFollower(body: (scene: Scene) => Promise<void>): Promise<void> {
  return withSites(async (cluster) => {
    const [site] = cluster.sites
    const options = resolveOptions({
      follow: [urlOf(memberAddress(0))],
      tls: false,
      machine: new KeyValueStore(),
      cluster: site.runner.node.identity.cluster,
    })
    const [client, host] = [site.platform(), { aheadMs: 0 }]
    const clock = { ...client, wall: () => client.wall() + host.aheadMs }
    const platform = { random: client.random, client }
    const [follow, security] = [options.follow as FollowSettings, new Security(null, SILENT)]
    const follower = new Follower({ options, follow, security, clock, runtime: client, platform }, (error) =>
      assert.unreachable(error.message),
    )
    await follower.start()
    await cluster.sleep(3000)
    try {
      await body({ ...cluster, follower, host })
    } finally {
      site.process.resume()
      await follower.close()
    }
  })
}

test('is as old as the suspension, forwards no write that has waited, and disconnects its clients', () =>
  withFollower(async ({ follower, host, sleep }) => {
    let outages = 0
    follower.events.outage.add(() => outages++)
    const write = () =>
      new Promise<GroupResponse>((resolve) =>
        follower.submit(encodeGroup([putCommand('k', 'v')]), resolve, { ...ANY_REQUESTER, login: ANONYMOUS }),
      )
    assert.is((await write()).outcome, 'done')
    host.aheadMs = 3000
    assert.ok((follower.ageMs as number) > 3000)
    assert.equal([(await write()).outcome, follower.notReady?.kind], ['refused', 'paused'])
    await sleep(1000)
    assert.equal([outages, (await write()).outcome], [1, 'done'])
  }))

for (const stepsMs of [[3_600_000, 0], [3_600_000], [-3_600_000, 0], [60_000, 0, 60_000, 0]]) {
  test(`shows the TTLs of keys and fields while its member is away, and its clock is off by ${stepsMs} ms`, () =>
    withFollower(async ({ sites: [site], follower, host, sleep }) => {
      await site.redis().pipeline([
        ['SET', 'k', 1, 'EX', 600],
        ['HSETEX', 'h', 'EX', 600, 'FIELDS', 1, 'f', 1],
      ])
      await sleep(1000)
      site.process.pause()
      for (const aheadMs of stepsMs) {
        host.aheadMs = aheadMs
        await sleep(1000)
        for (const read of [dataCommand('ttl', ['k'], []), dataCommand('httl', ['h'], ['FIELDS', '1', 'f'])])
          assert.match(Buffer.from(follower.readStale(read)).toString(), /:59\d\r\n$/)
      }
    }))
}

test.run()
