import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { memberAddress } from '../../../support/clusters/members.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'

const test = suite('Sentinels with a single master')

const withSingleMaster = (body: (sites: Sites) => Promise<void>) => withSites(body, { redis: { singleMaster: true } })

async function assertMaster(sites: readonly Site[], id: number): Promise<void> {
  for (const site of sites) {
    const address = await site.redis().call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')
    assert.equal(address, memberAddress(id).split(':'), `the master at replica ${site.runner.id}`)
  }
}

/** Returns the messages of `+switch-master` that the site publishes from now on. */
async function switchesAt(site: Site): Promise<string[]> {
  await site.redis().call('SUBSCRIBE', '+switch-master')
  const messages: string[] = []
  const { channels, sessions } = site.port
  channels.publish = ({ payload: message }) =>
    messages.push(String(typeof message === 'function' ? [...sessions].map(message)[0] : message))
  return messages
}

test('all name the first replica, the second one during its outage, and then the first one again', () =>
  withSingleMaster(async ({ sites, sleep }) => {
    await assertMaster(sites, 0)
    const switches = await switchesAt(sites[2])
    sites[0].process.pause()
    await sleep(5000)
    await assertMaster(sites.slice(1), 1)
    sites[0].process.resume()
    await sleep(5000)
    await assertMaster(sites, 0)
    // A replica that resumes is up before it reports its outage, so the message can be repeated.
    assert.equal([...new Set(switches)], [`mymaster ${memberAddress(0)} ${memberAddress(1)}`.replaceAll(':', ' ')])
  }))

test('a pause below the outage threshold does not change the master', () =>
  withSingleMaster(async ({ sites, sleep }) => {
    sites[0].process.pause()
    await sleep(2000)
    assert.equal(sites[1].port.replica.forWrites, [1, 2])
    await assertMaster(sites.slice(1), 0)
    sites[0].process.resume()
  }))

test('all name the second replica as soon as the first one drains', () =>
  withSingleMaster(async ({ sites, sleep }) => {
    sites[0].port.replica.drain.hasBegun = true
    await sleep(1000)
    await assertMaster(sites, 1)
  }))

test('a master without a quorum does not name itself', () =>
  withSingleMaster(async ({ sites: [first, ...others], sleep }) => {
    for (const { process } of others) process.pause()
    await sleep(5000)
    assert.equal(await first.redis().call('SENTINEL', 'MASTERS'), [])
    for (const { process } of others) process.resume()
  }))

test.run()
