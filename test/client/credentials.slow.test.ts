import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Failover } from '../../src/client/connection/failover.ts'
import { systemPlatform } from '../../src/client/connection/platform.ts'
import { ReplicaUrls } from '../../src/client/connection/urls.ts'
import { EpaxosError, type ErrorCode } from '../../src/core/base/errors.ts'
import { KeyValueStore } from '../../src/index.ts'
import { IN_PROCESS } from '../../src/store/base/in-process.ts'
import { testCluster } from '../../src/testing/index.ts'

const test = suite('when a client concludes that its credentials are rejected, in virtual time')

const requestTimeoutMs = 2000
const LASTS_MS = 180_000

interface Scene {
  /** The hosts of the URLs, each a letter. */
  readonly given: string
  readonly learned?: string
  /** The hosts that reject the credentials at a time. The others are unreachable. */
  rejecting(ms: number): string
  /** The code of a rejection; `unauthorized` by default. */
  code?(ms: number): ErrorCode
}

/** Resolves with the time of the first report, and the times of the rejected logins. */
async function dial(login: object, { given, learned = '', rejecting, code }: Scene) {
  await using cluster = await testCluster({ machine: () => new KeyValueStore(), replicas: 1 })
  const startMs = cluster.now
  const seen = { reportedMs: Number.POSITIVE_INFINITY, loginsMs: [] as number[] }
  const openSocket = async (url: string) => {
    const ms = cluster.now - startMs
    if (!rejecting(ms).includes(new URL(url).host)) throw new EpaxosError('unreachable', url)
    seen.loginsMs.push(ms)
    throw new EpaxosError(code?.(ms) ?? 'unauthorized', url)
  }
  const platform = { ...systemPlatform, ...cluster.replica(0)[IN_PROCESS]().runtime, openSocket }
  const urlsOf = (hosts: string) => [...hosts].map((host) => `ws://${host}`)
  const urls = new ReplicaUrls(urlsOf(given))
  urls.learn(urlsOf(learned), 'ws://a', 0)
  const failover = new Failover(urls, { ...login, learn: true, requestTimeoutMs }, platform, {
    wanted: () => true,
    up() {},
    notReady() {},
    rejected(why) {
      assert.is(why.code, 'unauthorized')
      seen.reportedMs = Math.min(seen.reportedMs, cluster.now - startMs)
    },
  })
  failover.want()
  await cluster.sleep('user' in login ? LASTS_MS : 5 * requestTimeoutMs)
  failover.close()
  return seen
}

const REPORTED: Record<string, Scene> = {
  'all replicas reject them': { given: 'abc', rejecting: () => 'abc' },
  'two reject them, and one is down': { given: 'abc', rejecting: () => 'bc' },
  'a load balancer rejects them, and hides the replicas': { given: 'l', learned: 'abc', rejecting: () => 'l' },
  'each replica rejects them behind a proxy': { given: 'xyz', learned: 'abc', rejecting: () => 'xyz' },
}

const NOT_REPORTED: Record<string, Scene> = {
  'one rejects them, and two are down': { given: 'abc', rejecting: () => 'a' },
  'a discovered one rejects them, and two are down': { given: 'a', learned: 'bc', rejecting: () => 'b' },
}

for (const [kind, login] of Object.entries({ secret: { secret: 's' }, user: { user: 'ann', password: 'p' } })) {
  for (const [name, scene] of Object.entries(REPORTED))
    test(`${kind}: it reports after a request timeout if ${name}`, async () => {
      const { reportedMs, loginsMs } = await dial(login, scene)
      assert.ok(reportedMs >= requestTimeoutMs && reportedMs < 3 * requestTimeoutMs, `${reportedMs} ms`)
      if (kind === 'secret') return
      // Replicas throttle wrong passwords, but a password that is put back must work within about a minute.
      assert.ok(loginsMs.length <= 12, `${loginsMs.length} logins`)
      const pausesMs = loginsMs.map((ms, at) => (loginsMs[at + 1] ?? LASTS_MS) - ms)
      assert.ok(Math.max(...pausesMs) < 62_000, `${pausesMs}`)
    })
  for (const [name, scene] of Object.entries(NOT_REPORTED))
    test(`${kind}: it goes on if ${name}`, async () => {
      assert.is((await dial(login, scene)).reportedMs, Number.POSITIVE_INFINITY)
    })
}

test('it goes on if all reject a secret for a moment, and then only one, while the others restart', async () => {
  const rejecting = (ms: number) => (ms < requestTimeoutMs / 4 ? 'abc' : 'b')
  assert.is((await dial({ secret: 's' }, { given: 'abc', rejecting })).reportedMs, Number.POSITIVE_INFINITY)
})

for (const [name, code, isReported] of [
  ['reject it, and then delay it', (ms: number) => (ms === 0 ? 'unauthorized' : 'timeout'), true],
  ['have too many failed logins', () => 'busy' as const, true],
  ['are only slow', () => 'timeout' as const, false],
] as const)
  test(`a password is ${isReported ? 'reported and seldom retried' : 'not reported'} if replicas ${name}`, async () => {
    const scene = { given: 'abc', rejecting: () => 'abc', code }
    const { reportedMs, loginsMs } = await dial({ user: 'ann', password: 'p' }, scene)
    assert.equal([reportedMs < 2 * requestTimeoutMs, loginsMs.length <= 12], [isReported, isReported])
  })

test.run()
