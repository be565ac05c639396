import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf, type Status } from '../../../src/consensus/node/base/requests.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { killAllCli, runCli } from '../../support/cli.ts'
import { FakeRequests, fakeMember } from '../../support/clusters/fake-requests.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos status')

test.after(killAllCli)

test('reports a replica of another cluster at an advertised address', async () => {
  const other = await Replicas.open({ count: 1 })
  const replicas = await Replicas.open({ advertise: ['', other.url(0)] })
  try {
    await until(() => requestsOf(replicas.replica(0)).clientUrls.every((url) => url !== ''), 'addresses learned')
    const { stdout, code } = await runCli(['status', '--json', '--url', replicas.url(0)])
    assert.is(code, 0)
    const reports = JSON.parse(stdout) as { error?: string }[]
    assert.equal(
      reports.map(({ error = '' }) => error),
      ['', 'the replica at this URL belongs to another cluster', ''],
    )
  } finally {
    await replicas.close()
    await other.close()
  }
})

/** A fake replica, and the shard map of its port. */
type Fake = FakeRequests & { shards?: readonly string[] }

/** Serves fake replicas, and runs `epaxos status` at the first one. */
async function runStatus(fakes: readonly Fake[], ...args: string[]): ReturnType<typeof runCli> {
  const servers = await Promise.all(
    fakes.map((fake) => serveClients(fake, { host: '127.0.0.1', port: 0, shards: fake.shards ?? [] })),
  )
  const urls = servers.map(({ port }) => `http://127.0.0.1:${port}`)
  for (const fake of fakes) {
    const urlOf = (id: number) => urls[fakes.findIndex((other) => other.id === id)] ?? ''
    fake.present = fake.present.map((member) => ({ ...member, client: urlOf(member.id) || member.client }))
  }
  try {
    return await runCli(['status', ...args, '--url', urls[0] as string])
  } finally {
    await Promise.all(servers.map((server) => server.close()))
  }
}

async function statusOf(fakes: readonly Fake[], ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runStatus(fakes, ...args)
  assert.equal([code, stderr], [0, ''])
  return stdout
}

function fakeOf(id: number | null, epoch: number, members: readonly number[]): FakeRequests {
  const fake = new FakeRequests(id)
  fake.enter(
    epoch,
    members.map((member) => ({ ...fakeMember(member), up: member !== 9 })),
  )
  return fake
}

const STACK = /^.* {2}journal \w+, peer server \w+\n/gm

/** Leaves out the lines that name the journal and the peer server. */
const lines = (text: string) => text.replace(STACK, '').trimEnd().split('\n')

/** The cells of the columns, of each replica. */
function cells(text: string, ...titles: string[]): string[][] {
  const [head, ...rows] = lines(text).map((line) => line.split(/ {2,}/))
  return rows.map((row) => titles.map((title) => row[(head as string[]).indexOf(title)] as string))
}

test("ids are not indexes: it shows the epoch and visible peers, and queries each replica's own URL", async () => {
  const text = await statusOf([fakeOf(9, 5, [4, 7, 9]), fakeOf(4, 5, [4, 7, 9]), fakeOf(7, 4, [2, 7, 4])])
  assert.equal(cells(text, 'id', 'epoch', 'sees', 'lag'), [
    ['4', '5', '4,7', '0'],
    ['7', '4', '2,7,4', 'an epoch'],
    ['9', '5', '4,7', '0'],
  ])
  const urls = cells(text, 'client').map(([client]) => client as string)
  assert.is(new Set(urls).size, 3)
  for (const client of urls) assert.match(client, /^http:/)
})

test('names the journal and the peer server of each replica', async () => {
  const ids = [0, 1, 2, 3]
  const reported = [{}, { journal: 'lmdb', server: 'uws' }, {}, { journal: null }]
  const fakes = ids.map((id) => {
    const fake = fakeOf(id, 0, ids)
    const status = fake.status.bind(fake)
    return Object.assign(fake, { status: () => ({ ...status(), ...reported[id] }) as Status })
  })
  assert.equal(
    (await statusOf(fakes)).match(STACK)?.map((line) => line.trim()),
    ['0,2  journal file, peer server node', '1  journal lmdb, peer server uws', '3  journal none, peer server node'],
  )
})

test('a learner and a removed replica are shown beside the members', async () => {
  const learner = fakeOf(null, 0, [])
  learner.clusterId = null
  assert.equal(cells(await statusOf([learner]), 'id', 'epoch'), [['learner', '0']])
  const removed = await statusOf([fakeOf(0, 6, [4]), fakeOf(4, 6, [4])])
  assert.equal(cells(removed, 'id', 'sees'), [
    ['0', '4'],
    ['4', '4'],
  ])
  const reports = JSON.parse(await statusOf([fakeOf(0, 6, [4]), fakeOf(4, 6, [4])], '--json')) as Status[]
  assert.equal(
    reports.map(({ id, epoch, replicas }) => [id, epoch, replicas.map((member) => member.id)]),
    [
      [0, 6, [4]],
      [4, 6, [4]],
    ],
  )
})

test('the table fits 100 columns however long the URLs are, and problems are listed below it', async () => {
  const ids = [0, 1, 2, 3, 4, 5, 6, 7, 8]
  const fakes = ids.slice(0, 8).map((id) => fakeOf(id, 10_000, ids))
  const why = 'it waits until the disk has space again, and for replicas that are down'
  Object.assign(fakes[1] as FakeRequests, { notReady: { kind: 'catching up', text: why } })
  const gone = { ...fakeMember(8, 'http://127.0.0.1:1/as-long-as-the-name-of-a-pod-in-a-service'), up: false }
  for (const fake of fakes) fake.enter(10_000, [...fake.present.slice(0, 8), gone])
  const [head, ...rest] = lines(await statusOf(fakes))
  const table = [head as string, ...rest.slice(0, 9)]
  assert.ok(
    table.every((line) => line.length <= 100),
    table.join('\n'),
  )
  assert.equal(cells(table.join('\n'), 'id', 'ready')[1], ['1', 'no'])
  assert.equal(cells(table.join('\n'), 'id', 'ready')[8], ['8', 'down'])
  assert.is(rest[9], `1  not ready: ${why}`)
  assert.match(rest[10] ?? '', /^8 {2}down: /)
})

test('--check fails unless every member responds, is ready and sees all others', async () => {
  const healthy = (...ids: number[]) => ids.map((id) => fakeOf(id, 0, [0, 1, 2]))
  assert.is(cells(await statusOf(healthy(0, 1, 2), '--check'), 'id').length, 3)
  const notReady = Object.assign(fakeOf(2, 0, [0, 1, 2]), { notReady: { kind: 'catching up', text: 'catching up' } })
  for (const [fakes, why] of [
    [[fakeOf(0, 0, [0, 9])], 'replica 0 does not see 9; replica 9 is down'],
    [[...healthy(0, 1), notReady], 'replica 2 is not ready'],
    [[...healthy(0, 1), fakeOf(2, 0, [0, 9, 2])], 'replica 2 does not see 9'],
    [[fakeOf(null, 0, [])], 'a queried replica is not a member'],
  ] as const) {
    const { code, stderr } = await runStatus(fakes, '--check')
    assert.equal([code, stderr], [1, `epaxos: status: check failed: ${why}\n`])
  }
})

test('it warns if the shard maps differ, but not of a member that reports none, and --check passes', async () => {
  const [right, wrong] = [
    ['0-8191=a:1', '8192-16383=b:1'],
    ['0-8191=a:1', '8192-16383=c:1'],
  ]
  // A member on 0.3.0 serves the status of its replica, without a map.
  const older = createHttpServer((_, response) => response.end(JSON.stringify(fakeOf(2, 0, [0, 1, 2]).status())))
  const olderMember = fakeMember(2, `http://127.0.0.1:${await portOf(older)}`)
  const warningsOf = async (cluster: string, ...maps: string[][]) => {
    const fakes = maps.map((shards, id) => {
      const fake = fakeOf(id, 0, [])
      fake.enter(0, [fakeMember(0), fakeMember(1), olderMember])
      const status = fake.quickStatus.bind(fake)
      return Object.assign(fake, { shards, quickStatus: () => ({ ...status(), cluster }) })
    })
    return lines(await statusOf(fakes, '--check')).slice(4)
  }
  const warning = (id: number, map: string) => `${id}  warning: the members differ in --redis-shards; it has ${map}`
  try {
    assert.equal(await warningsOf('shop.slots-0-8191', right, right.toReversed()), [])
    assert.equal(await warningsOf('shop.slots-0-8191', right, wrong), [warning(0, `${right}`), warning(1, `${wrong}`)])
    assert.equal(await warningsOf('shop', [], ['0-16383=a:1']), [warning(0, 'none'), warning(1, '0-16383=a:1')])
  } finally {
    older.close()
  }
})

test('it shows the used share of the memory limit, or that no limit applies', async () => {
  const fakes = [0, 1].map((id) => fakeOf(id, 0, [0, 1]))
  Object.assign(fakes[0] as FakeRequests, { liveBytes: 425 })
  Object.assign(fakes[1] as FakeRequests, { liveBytes: null })
  assert.equal(cells(await statusOf(fakes), 'memory'), [['42%'], ['no limit']])
})

test('it shows which replica runs which version, as an upgrade needs to know', async () => {
  const fakes = [0, 1, 2].map((id) => fakeOf(id, 0, [0, 1, 2]))
  Object.assign(fakes[1] as FakeRequests, { version: '1.3.0', format: 11 })
  assert.equal(cells(await statusOf(fakes), 'id', 'version', 'format'), [
    ['0', '1.2.0', '10'],
    ['1', '1.3.0', '11'],
    ['2', '1.2.0', '10'],
  ])
  const reports = JSON.parse(await statusOf(fakes, '--json')) as Status[]
  assert.equal(
    reports.map(({ version, format }) => [version, format]),
    [
      ['1.2.0', 10],
      ['1.3.0', 11],
      ['1.2.0', 10],
    ],
  )
})

test('reports a URL that names another port of a replica, or has the wrong scheme', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const redis = createServer((socket) => socket.once('data', () => socket.end("-ERR unknown command 'GET'\r\n")))
  const tls = createServer((socket) => socket.once('data', () => socket.end()))
  try {
    const [redisPort, tlsPort] = await Promise.all([redis, tls].map(portOf))
    for (const [url, why] of [
      [`http://127.0.0.1:${replicas.peerPort(0)}`, /HTTP status 404: the response is not from a replica's client port/],
      [replicas.url(0).replace('http:', 'https:'), /the server does not use TLS$/m],
      [`http://127.0.0.1:${redisPort}`, /the response is not HTTP$/m],
      [`http://127.0.0.1:${tlsPort}`, /the port may require TLS\)$/m],
    ] as const) {
      const { code, stderr } = await runCli(['status', '--url', url])
      assert.is(code, 4)
      assert.match(stderr, why)
    }
  } finally {
    redis.close()
    tls.close()
    await replicas.close()
  }
})

function portOf(server: Server): Promise<number> {
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => resolve((server.address() as AddressInfo).port))
  })
}

test('a member that is up but advertises no URL is not reported as down', async () => {
  const fake = fakeOf(0, 0, [0, 1, 9])
  fake.present = fake.present.map((member) => ({ ...member, client: '' }))
  const { code, stdout, stderr } = await runStatus([fake], '--check')
  assert.equal(cells(stdout, 'ready').slice(0, 3), [['yes'], ['unknown'], ['down']])
  assert.match(stdout, '1  unknown: it is up, but advertises no URL')
  assert.match(stderr, 'check failed: replica 0 does not see 9; replica 1 advertises no URL; replica 9 is down')
  assert.is(code, 1)
})

test.run()
