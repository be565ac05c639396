import { get, type IncomingMessage } from 'node:http'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { statesOfSilent } from '../../../src/server/http/diagnostics.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import type { InstanceTraces } from '../../../src/tools/dashboard/explanation.ts'
import { type StreamEvent, StreamEventReader, unpack, type Vitals } from '../../../src/tools/dashboard/wire.ts'
import { FakeRequests, fakeMember } from '../../support/clusters/fake-requests.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until } from '../../support/until.ts'
import { ask, codeOf } from './ask.ts'

const test = suite('cluster diagnostics')
const SECRET = 'open sesame'
const HEADERS = { Authorization: `Bearer ${SECRET}` }
const WHY = new TextEncoder().encode('why')
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ secret: SECRET })
})
test.after(() => replicas.close())

/** A client of the event stream. */
class Viewer {
  readonly told: StreamEvent[] = []
  ended = false
  #response: IncomingMessage | null = null

  static async open(url: string): Promise<Viewer> {
    const viewer = new Viewer()
    const lines = new StreamEventReader()
    await new Promise<void>((resolve, reject) => {
      const request = get(`${url}/events`, { headers: HEADERS, agent: false }, (response) => {
        viewer.#response = response
        if (response.headers['content-type'] !== 'text/event-stream') {
          response.resume()
          return reject(new Error(`status ${response.statusCode}`))
        }
        response.setEncoding('utf8').on('data', (text: string) => viewer.told.push(...lines.read(text)))
        response.on('error', () => {}).on('close', () => (viewer.ended = true))
        resolve()
      })
      request.on('error', reject)
    })
    return viewer
  }

  get events() {
    return this.told.flatMap((told) => ('instances' in told ? told.instances.map(unpack) : []))
  }

  get vitals(): Vitals[] {
    return this.told.flatMap((told) => ('vitals' in told ? [told.vitals] : []))
  }

  /** Reads nothing more. */
  stall(): void {
    this.#response?.pause()
  }

  close(): void {
    this.#response?.destroy()
  }
}

const put = (id: number, key: string) => ask(replicas.url(id), 'PUT', `/kv/${key}`, 'x', HEADERS)

test('the stream reports each step of an instance, and the status of all members', async () => {
  const viewer = await Viewer.open(replicas.url(0))
  try {
    await until(() => viewer.vitals.some(({ replicas }) => replicas.length === 3), 'the state of all')
    await put(0, 'stream')
    const own = () => viewer.events.filter(({ row }) => row === 0)
    await until(() => own().some(({ phase }) => phase === 'executed'), 'the execution')
    const steps = own().map(({ phase, path }) => `${phase} ${path}`)
    assert.equal([steps[0], steps.at(-1)], ['preaccepted null', 'executed null'])
    assert.ok(steps.includes('committed fast') || steps.includes('committed slow'), String(steps))
    assert.equal(own()[0]!.keys, ['stream'])
    assert.equal(viewer.vitals[0]!.silent, {})
  } finally {
    viewer.close()
  }
})

test('silent members are reported with their own readiness error, if that needs no secret', async () => {
  const full = new FakeRequests(1)
  full.notReady = { kind: 'disk full', text: 'the disk is full' }
  const host = { host: '127.0.0.1', port: 0, secret: SECRET }
  const servers = [await serveClients(full, host), await serveClients(full, { ...host, openPaths: [] })]
  const own = new FakeRequests(0)
  own.present = servers.map(({ port }, i) => ({ ...fakeMember(i + 1, `http://127.0.0.1:${port}`), up: false }))
  assert.equal(await statesOfSilent(own), { 1: 'not ready: the disk is full' })
  for (const server of servers) await server.close()
})

test('diagnostics require the secret, and the page itself contains no data', async () => {
  for (const path of ['/events', '/instances/0.1', '/instances?key=a']) {
    assert.equal(codeOf(await ask(replicas.url(0), 'GET', path)), 'unauthorized', path)
  }
  const page = await ask(replicas.url(0), 'GET', '/')
  assert.equal([page.status, page.headers['content-type']], [200, 'text/html; charset=utf-8'])
  const policy = String(page.headers['content-security-policy'])
  assert.match(policy, /^default-src 'none'; script-src 'sha256-[^']+'; style-src 'sha256-[^']+'; connect-src 'self'/)
  assert.not.match(policy, 'unsafe')
})

test('an instance is explained with what every member knows, and so is a key', async () => {
  await put(1, 'why')
  const explain = async (id: number, path: string) => {
    const { status, text } = await ask(replicas.url(id), 'GET', path, '', HEADERS)
    assert.is(status, 200, text)
    return JSON.parse(text) as InstanceTraces
  }
  const areLinked = ({ replica }: (typeof replicas.served)[number]) => replica.members().members.every(({ up }) => up)
  await until(() => replicas.served.every(areLinked), 'all links')
  await until(
    () => replicas.served.every(({ replica }) => requestsOf(replica).instances.touching(WHY, 1).length === 1),
    'the write',
  )
  await until(() => new Set(replicas.served.map(({ replica }) => replica.status().stateHash)).size === 1, 'all')
  const explanations = await explain(2, '/instances?key=why')
  const [{ instance, accounts }] = explanations.instances as [InstanceTraces['instances'][number]]
  assert.equal([accounts.map(({ replica }) => replica), explanations.silent], [[0, 1, 2], []])
  assert.is(accounts[1]!.events[0]!.phase, 'preaccepted')
  const same = await explain(0, `/instances/${instance}`)
  assert.equal(
    same.instances[0]!.accounts.map(({ state }) => state),
    ['executed', 'executed', 'executed'],
  )
  const none = await explain(0, '/instances/2.999999')
  assert.equal(
    none.instances[0]!.accounts.map(({ state }) => state),
    ['unknown', 'unknown', 'unknown'],
  )
  assert.equal((await explain(0, '/instances?key=missing')).instances, [])
})

test('an invalid query is refused', async () => {
  for (const path of [
    '/instances',
    '/instances/',
    '/instances/0',
    '/instances/0.0',
    '/instances/a.b',
    '/instances/1.2?x',
  ]) {
    assert.is((await ask(replicas.url(0), 'GET', path, '', HEADERS)).status, 400, path)
  }
  const beyond = await ask(replicas.url(0), 'GET', '/instances/7.1', '', HEADERS)
  assert.equal([beyond.status, codeOf(beyond)], [400, 'malformed'])
})

test('up to 16 viewers are served, and one that leaves frees its slot', async () => {
  const viewers = await Promise.all(Array.from({ length: 16 }, () => Viewer.open(replicas.url(1))))
  const refused = await ask(replicas.url(1), 'GET', '/events', '', HEADERS)
  assert.equal([refused.status, codeOf(refused)], [429, 'busy'])
  viewers.pop()!.close()
  for (let status = 429; status === 429;) {
    const viewer = await Viewer.open(replicas.url(1)).catch(() => null)
    if (viewer !== null) {
      viewers.push(viewer)
      status = 200
    }
  }
  for (const viewer of viewers) viewer.close()
})

test('a port that closes ends the streams', async () => {
  const alone = await Replicas.open({ count: 1, secret: SECRET })
  const viewer = await Viewer.open(alone.url(0))
  await alone.close()
  await until(() => viewer.ended, 'the end')
})

test.run()
