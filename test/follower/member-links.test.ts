import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Connection, ConnectionResponse } from '../../src/client/connection/connection.ts'
import { EpaxosError, ErrorCode } from '../../src/core/base/errors.ts'
import { MemberLinks, type MemberLinksOptions } from '../../src/follower/member-links.ts'

const test = suite('the links of a follower to the members')

/** What is at a URL: a member of the follower's cluster, a member of another one, or nothing. */
type Found = 'own' | 'other' | 'down'

const URLS = ['a', 'b', 'c'].map((host) => `ws://${host}/client`)

/**
 * Returns the codes of the failures of a follower that is given the first two of three members.
 *
 * @param phases what is at each URL, and for how many reports
 */
async function failuresAfter(...phases: readonly (readonly [readonly Found[], number])[]): Promise<string[]> {
  let found: readonly Found[] = []
  const failures = new Set<string>()
  const links = new MemberLinks({
    follow: { urls: URLS.slice(0, 2), secret: null },
    platform: { now: () => 0 },
    report: () => ({ name: '', known: { format: 17, machine: 0 }, ageMs: 0, isWatched: false }),
    onLink() {},
    failed: ({ code }: EpaxosError) => failures.add(code),
  } as unknown as MemberLinksOptions)
  links.open = async (url) => {
    const at = () => found[URLS.indexOf(url)]
    if (at() !== 'own') throw new EpaxosError(at() === 'other' ? ErrorCode.foreignCluster : ErrorCode.unreachable, '')
    return {
      clusterId: 'own',
      clientUrls: URLS,
      epoch: 0,
      get closed() {
        return at() !== 'own'
      },
      send: (_: Uint8Array, respond: (response: ConnectionResponse) => void) =>
        respond({ outcome: 'done', results: new Uint8Array(0), token: '', ageMs: null }),
    } as unknown as Connection
  }
  for (const [now, reports] of [[['own', 'own', 'own'], 1] as const, ...phases]) {
    found = now
    for (let i = 0; i < reports; i++) {
      links.report()
      await new Promise(setImmediate)
    }
  }
  return [...failures]
}

test('a follower stops once another cluster has taken the place of its own, as after a restore', async () => {
  assert.equal(await failuresAfter([['other', 'other', 'other'], 20]), ['foreign_cluster'])
  assert.equal(await failuresAfter([['down', 'down', 'down'], 20], [['other', 'other', 'down'], 1]), [
    'foreign_cluster',
  ])
  assert.equal(await failuresAfter([['other', 'down', 'down'], 20]), ['foreign_cluster'])
  assert.equal(await failuresAfter([['down', 'down', 'other'], 20]), ['foreign_cluster'])
})

test('it goes on if a member responds or is only briefly away, or if no other cluster appears', async () => {
  assert.equal(await failuresAfter([['other', 'other', 'own'], 20]), [])
  assert.equal(await failuresAfter([['other', 'other', 'own'], 20], [['other', 'other', 'down'], 5]), [])
  assert.equal(await failuresAfter([['own', 'own', 'other'], 5], [['down', 'down', 'down'], 20]), [])
  assert.equal(await failuresAfter([['other', 'down', 'down'], 2], [['down', 'down', 'down'], 20]), [])
})

test.run()
