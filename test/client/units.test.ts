import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Tokens } from '../../src/client/connection/tokens.ts'
import { ReplicaUrls, socketUrl } from '../../src/client/connection/urls.ts'
import { connect } from '../../src/client/index.ts'
import { EpaxosError } from '../../src/core/base/errors.ts'
import { throws } from '../support/throws.ts'

const seen = suite('the state that a client has seen')

seen('the token covers all responses, over all connections', () => {
  const tokens = new Tokens()
  const [a, b] = [{}, {}]
  assert.is(tokens.token, '')
  tokens.record(a, 'c-0-5.0.0', '')
  tokens.record(b, 'c-0-1.4.0', '')
  assert.is(tokens.token, 'c-0-5.4.0')
  tokens.record(b, 'c-0-2.6.0', '')
  for (let connection = 0; connection < 1000; connection++) tokens.record({}, `c-0-0.0.${connection}`, '')
  assert.is(tokens.token, 'c-0-5.6.999')
  tokens.record(b, 'c-1-0.0', '')
  assert.is(tokens.token, 'c-1-0.0')
})

seen('the token of another client is kept, although the next response does not cover it', () => {
  const tokens = new Tokens()
  const connection = {}
  tokens.record(connection, 'c-0-5.9.0', 'c-0-0.9.0')
  tokens.record(connection, 'c-0-6.1.0', '')
  assert.is(tokens.token, 'c-0-6.9.0')
})

seen.run()

const urls = suite('Replica URLs')

const hostsOf = (order: readonly string[]) => order.map((url) => new URL(url).hostname).join('')

urls('http and ws name the same WebSocket', () => {
  assert.is(socketUrl('http://127.0.0.1:7001'), 'ws://127.0.0.1:7001/client')
  assert.is(socketUrl('ws://127.0.0.1:7001/'), 'ws://127.0.0.1:7001/client')
  assert.is(socketUrl('https://db.example/epaxos/'), 'wss://db.example/epaxos/client')
  assert.is(socketUrl('wss://db.example/client'), 'wss://db.example/client')
  for (const wrong of ['', '127.0.0.1:7001', 'ftp://a', 'http://', 'ws:///']) throws(() => socketUrl(wrong), /URL/)
})

urls('the given ones come first, then the learned ones', () => {
  const known = new ReplicaUrls(['ws://a', 'ws://b', 'ws://c', 'ws://a/'])
  known.learn(['http://b', 'http://d', '', 'nonsense', 'ftp://e'], 'ws://a/client', 0)
  assert.is(hostsOf(known.all), 'abcd')
})

urls('a TLS client learns no URL without TLS, and no client learns a wildcard address', () => {
  const known = new ReplicaUrls(['wss://a'])
  known.learn(['http://b', 'ws://c', 'https://d', 'wss://0.0.0.0:7001', 'https://[::]:7001'], 'wss://a/client', 0)
  assert.equal(known.all, ['wss://a/client', 'wss://d/client'])
  known.learn(['http://b'], 'ws://a/client', 0)
  assert.is(hostsOf(known.all), 'ab')
  known.learn(['http://e', 'http://f'], 'wss://a/client', 0)
  assert.is(hostsOf(known.all), 'ab', 'a report of which nothing is of use replaces nothing')
})

urls('a learned URL that leads to another cluster is dropped, and not learned again in its epoch', () => {
  const known = new ReplicaUrls(['ws://a', 'ws://b'])
  known.learn(['ws://c'], 'ws://a/client', 0)
  known.tried('ws://c/client', true)
  known.learn(['ws://c'], 'ws://a/client', 0)
  assert.is(hostsOf(known.all), 'ab')
  known.tried('ws://a/client', true)
  assert.not.ok(known.allForeign)
  known.tried('ws://b/client', true)
  assert.ok(known.allForeign)
  known.tried('ws://a/client', false)
  assert.equal([known.allForeign, known.hasMetForeign], [false, true])
  known.reached()
  assert.not.ok(known.hasMetForeign)
  for (const isForeign of [true, false]) known.tried('ws://b/client', isForeign)
  assert.not.ok(known.hasMetForeign, 'a URL counts only while it leads to another cluster')
  known.learn(['ws://c'], 'ws://a/client', 1)
  assert.is(hostsOf(known.all), 'abc')
})

urls('a report of all members of a later epoch replaces what was learned; one of an earlier epoch is ignored', () => {
  const known = new ReplicaUrls(['ws://a'])
  known.learn(['ws://a', 'ws://b', 'ws://c'], 'ws://a/client', 0)
  known.learn(['ws://a', 'ws://c', 'ws://d'], 'ws://a/client', 2)
  assert.is(hostsOf(known.all), 'acd')
  known.learn(['ws://a', 'ws://b', 'ws://c'], 'ws://b/client', 1)
  assert.is(hostsOf(known.all), 'acd')
})

urls('where a report lacks URLs, older ones stay until all members are known', () => {
  const known = new ReplicaUrls(['ws://a'])
  known.learn(['ws://a', 'ws://b', 'ws://c'], 'ws://a/client', 0)
  known.learn(['', 'ws://c', 'ws://d'], 'ws://a/client', 1)
  // Each may be a member that is briefly down: a replica that has just started knows no other URL.
  for (const host of 'abcd') known.tried(`ws://${host}/client`, false)
  assert.is(hostsOf(known.all), 'abcd')
  known.learn([], 'ws://d/client', 2)
  assert.is(hostsOf(known.all), 'abcd')
  known.learn(['ws://c', 'ws://d', 'ws://e'], 'ws://d/client', 2)
  assert.is(hostsOf(known.all), 'acde')
})

urls('an order that is under way loses what was dropped, and gets what was learned', () => {
  const known = new ReplicaUrls(['ws://a'])
  known.learn(['ws://b', 'ws://c'], 'ws://a/client', 0)
  const order = known.all.reverse()
  known.learn(['ws://d', 'ws://b'], 'ws://a/client', 1)
  assert.is(hostsOf(order), 'cba')
  assert.is(hostsOf(known.refreshed(order)), 'bad')
})

urls('URLs of an earlier epoch are evicted when the list is full', () => {
  const known = new ReplicaUrls(['ws://a'])
  const many = (name: string) => Array.from({ length: 40 }, (_, i) => `http://${name}${i}`)
  known.learn(many('old'), 'ws://a/client', 0)
  known.learn([...many('new'), ''], 'ws://a/client', 1)
  const hosts = hostsOf(known.all)
  assert.equal([known.all.length, hosts.includes('old3'), hosts.includes('new3')], [32, false, true])
})

urls('discovered URLs are bounded, and an empty list of URLs is an error', () => {
  const known = new ReplicaUrls(['ws://a'])
  known.learn(
    Array.from({ length: 1000 }, (_, i) => `http://h${i}`),
    'ws://a/client',
    0,
  )
  assert.is(known.all.length, 32)
  throws(() => new ReplicaUrls([]), /at least one replica URL/)
})

urls.run()

const times = suite('Times of a client')

const wrongTimes: readonly (readonly [string, readonly unknown[]])[] = [
  ['openTimeoutMs', [0, -1, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 31, '500', null]],
  ['silenceMs', [0, -1, Number.NaN, '500', null]],
]

for (const [name, values] of wrongTimes) {
  times(`${name} is a time that can be waited for`, async () => {
    for (const value of values) {
      const opened = connect('ws://127.0.0.1:1', { [name]: value })
      const { code, message } = await opened.then(
        () => new EpaxosError('closed', 'it has opened'),
        (error: EpaxosError) => error,
      )
      assert.is(code, 'configuration', `${value}: ${message}`)
      assert.match(message, name)
    }
  })
}

times.run()
