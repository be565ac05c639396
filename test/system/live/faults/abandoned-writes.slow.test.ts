/** A client gives up on a replica, and overwrites its keys at another. The abandoned values must never return. */
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { TcpProxy } from '../../../support/tcp-proxy.ts'
import { some } from '../../../support/volumes.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = sideBySide('abandoned writes', 2)

/** The replica that fails. Across regions it is the farthest, so it forwards the writes of contended keys. */
const FAILING = 2

/** The guarantee holds for outages of more than 2.5 s. */
const OUTAGE_MS = 3200

/** So many connections wait to be accepted that the replica is ready again before it has seen them all. */
const NEW_CONNECTIONS = 100

const PROTOCOLS = {
  Redis: {
    port: (cluster: LiveCluster) => cluster.redisPort(FAILING),
    write: (key: string) => `set ${key} old\r\n`,
  },
  HTTP: {
    port: (cluster: LiveCluster) => Number(new URL(cluster.url(FAILING)).port),
    write: (key: string) => `PUT /kv/${key} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 3\r\n\r\nold`,
  },
}

/** Each key is named after where its abandoned write waits. */
const KEYS = ['first', 'pipelined', 'unaccepted', 'incomplete']

const CASES = (['freeze', 'cut', 'restart'] as const).flatMap((fault) =>
  (['Redis', 'HTTP'] as const).flatMap((protocol) => [false, true].map((forwards) => ({ fault, protocol, forwards }))),
)

/** Repeats a request until it succeeds, and returns the body. A starved replica may hang up at any time. */
async function request(cluster: LiveCluster, id: number, path: string, init?: RequestInit): Promise<string> {
  let body = ''
  await until(`replica ${id} serves ${path}`, async () => {
    assert.equal(cluster.crashes, [])
    const response = await fetch(cluster.url(id) + path, init).catch(() => null)
    body = (await response?.text()) ?? ''
    return response?.ok === true
  })
  return body
}

function put(cluster: LiveCluster, id: number, key: string, body: string): Promise<string> {
  return request(cluster, id, `/kv/${key}`, { method: 'PUT', body })
}

function contendUntilForwarded(cluster: LiveCluster): Promise<void> {
  const write = async (id: number) => {
    for (let i = 0; i < 5; i++) await put(cluster, id, 'first', 'contended')
  }
  let before = 0
  return until('writes are forwarded', async () => {
    await Promise.all(cluster.ids.map(write))
    const metrics = await request(cluster, FAILING, '/metrics')
    const more = Number(/^epaxos_forwarded_commands_total\S* (\d+)/m.exec(metrics)?.[1]) - before
    before += more
    return more >= 3
  })
}

async function run(cluster: LiveCluster, links: TcpProxy[], { fault, protocol, forwards }: (typeof CASES)[number]) {
  const { port, write } = PROTOCOLS[protocol]
  if (forwards) await contendUntilForwarded(cluster)
  const [client, slow] = [new Client(port(cluster)), new Client(port(cluster))]
  for (const one of [client, slow]) one.write(write('other'))
  await until('both are accepted', async () =>
    [client, slow].every(({ received, isClosed }) => received !== '' || isClosed),
  )
  slow.write(write('incomplete').slice(0, -2))

  if (fault === 'freeze') cluster.signal(FAILING, 'SIGSTOP')
  else for (const link of links) link.shut()
  const outage = pause(OUTAGE_MS)
  client.write(write('first'))
  await pause(100)
  client.write(write('pipelined').repeat(20))
  const others = Array.from({ length: NEW_CONNECTIONS }, () => new Client(port(cluster)))
  for (const other of others) other.write(write('unaccepted'))
  await pause(200)
  if (fault === 'restart') await cluster.stop(FAILING)
  await outage
  for (const one of [client, ...others]) one.end()
  await Promise.all(KEYS.map((key) => put(cluster, 0, key, 'new')))

  for (const link of links) link.reopen()
  if (fault === 'restart') cluster.start(FAILING)
  else cluster.signal(FAILING, 'SIGCONT')
  await put(cluster, FAILING, 'other', 'back')
  // TCP delivers this late if the outage has also cut the client off.
  slow.write(write('incomplete').slice(-2))
  slow.end()
  await until('all input is handled', async () => [client, slow, ...others].every(({ isClosed }) => isClosed))
  await put(cluster, FAILING, 'other', 'last')
  await cluster.converged()
  const values = await Promise.all(KEYS.map((key) => request(cluster, 0, `/kv/${key}`)))
  const returned = KEYS.filter((_, at) => values[at] !== 'new')
  assert.equal(returned, [], `abandoned writes have returned: ${returned}`)
  assert.not.match(client.received, '-UNKNOWN')
}

for (const one of some('outages with abandoned writes', CASES, 2)) {
  const where = one.forwards ? 'with forwarding' : 'on a LAN'
  test(`none returns after a ${one.fault}: ${one.protocol}, ${where}`, async () => {
    const [near, far]: [TcpProxy[], TcpProxy[]] = [[], []]
    const via = async (from: number, to: number, port: number) => {
      const proxy = await TcpProxy.open(port)
      const links = from === FAILING || to === FAILING ? far : near
      if (one.forwards) proxy.delayMs = links === far ? 50 : 15
      links.push(proxy)
      return proxy.port
    }
    // After a stall of a peer, as on a busy machine, a replica takes up to 2.5 s to notice a cut. Until then it is
    // ready, and rightly replies UNKNOWN to a command that times out.
    const flags = one.fault === 'cut' ? ['--request-timeout-ms', '3000'] : []
    try {
      await LiveCluster.use({ via, flags }, (cluster) => run(cluster, far, one))
    } finally {
      await Promise.all([...near, ...far].map((proxy) => proxy.close()))
    }
  })
}

test.run()
