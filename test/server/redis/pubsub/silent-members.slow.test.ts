import * as assert from 'uvu/assert'
import { RETAIN_MS } from '../../../../src/consensus/node/notices/notice-exchange.ts'
import { type Site, type Sites, withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('subscribers while another member is down')

const NEAR = { roundTripMs: times(3, (from) => times(3, (to) => (from === to ? 0 : 30))) }

/** After this long, a member has been down for as long as it retains its messages. */
const GONE_MS = RETAIN_MS + 8000

async function subscribe(site: Site, channel = 'news') {
  const connection = site.redis()
  await connection.call('SUBSCRIBE', channel)
  return connection
}

function separate({ network }: Sites, id: number, others: number[]): void {
  for (const other of others) {
    network.cut(id, other, 'silent')
    network.cut(other, id, 'silent')
  }
}

test('they are disconnected once if it may have taken an acknowledged message with it', () =>
  withSites(async (all) => {
    const { sites, sleep } = all
    const [subscriber, ofKeys] = [await subscribe(sites[1]), await subscribe(sites[1], '__keyevent@0__:set')]
    await sleep(100)
    separate(all, 0, [1, 2])
    assert.is(await sites[0].redis().call('PUBLISH', 'news', 'lost'), 1)
    sites[0].process.pause()
    await sleep(RETAIN_MS)
    assert.ok(subscriber.isOpen)
    await sleep(GONE_MS - RETAIN_MS)
    assert.equal([subscriber.isOpen, subscriber.messages, ofKeys.isOpen], [false, [], true])
    const again = await subscribe(sites[1])
    await sleep(GONE_MS)
    assert.ok(again.isOpen)
  }, NEAR))

test('they stay if it has announced its last message', () =>
  withSites(async ({ sites, sleep }) => {
    const subscriber = await subscribe(sites[1])
    sites[0].process.run(() => sites[0].runner.shared.notices.end())
    await sleep(100)
    sites[0].process.pause()
    await sleep(GONE_MS)
    assert.ok(subscriber.isOpen)
  }, NEAR))

test('they stay while a third member relays its messages, until it fails', () =>
  withSites(async (all) => {
    const { sites, sleep } = all
    const subscriber = await subscribe(sites[1])
    separate(all, 0, [1])
    await sleep(GONE_MS)
    await sites[0].redis().call('PUBLISH', 'news', 'relayed')
    await sleep(1000)
    assert.equal([subscriber.isOpen, subscriber.messages], [true, ['relayed']])
    sites[0].process.pause()
    await sleep(GONE_MS)
    assert.not(subscriber.isOpen)
  }, NEAR))

test.run()
