import * as assert from 'uvu/assert'
import { Credentials } from '../../../src/consensus/tls/credentials.ts'
import type { LookUp } from '../../../src/consensus/transport/resolver.ts'
import { secureServer } from '../../../src/consensus/transport/server.ts'
import { WebSocketTransport, type WebSocketTransportOptions } from '../../../src/consensus/transport/websocket.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { freePorts } from '../../support/ports.ts'
import { serverSuite } from '../../support/servers.ts'
import { until } from '../../support/until.ts'
import { claimOf, identityOf, Observer } from './observer.ts'
import { RawPeer } from './raw-peer.ts'

const test = serverSuite('a peer that connects from an address that DNS does not know')

const secret = Buffer.from('the secret of the cluster')
const [SOURCE, IN_DNS] = ['127.0.0.8', '127.0.0.9']

type Changes = Partial<WebSocketTransportOptions>

/** Replica 0, which dials the name `replica-1`, and the servers that listen on the port of that name. */
class Scene {
  readonly seen = new Observer()
  readonly transports: WebSocketTransport[] = []
  readonly #ports: readonly [number, number]
  lookUps = 0

  constructor(ports: number[]) {
    this.#ports = ports as [number, number]
  }

  async dial(changes: Changes = {}): Promise<void> {
    const lookUp: LookUp = async () => {
      this.lookUps++
      return [{ address: IN_DNS, family: 4 }]
    }
    const peers = new Map([[1, `replica-1:${this.#ports[1]}`]])
    await this.#start(0, '127.0.0.1', this.#ports[0], { peers, lookUp, ...changes }, this.seen)
  }

  listen(id: number, host: string, changes: Changes = {}): Promise<Observer> {
    return this.#start(id, host, this.#ports[1], changes, new Observer())
  }

  /** Connects to replica 0 as replica 1, from the source address. */
  connect(proof = secret, tls = {}): Promise<void> {
    return new RawPeer(this.#ports[0], { localAddress: SOURCE, ...tls }).hello(claimOf(1, 3), 0, proof)
  }

  /** Resolves when a large frame has arrived, which takes both connections of the link. */
  async reaches(peer: Observer): Promise<void> {
    await until(() => this.seen.linked.has(1), 'the link')
    this.transports[0]?.sendBulk(1, new Uint8Array(8))
    await until(() => peer.from(0).length > 0, 'the frame')
  }

  async #start(id: number, host: string, port: number, changes: Changes, seen: Observer): Promise<Observer> {
    const server = changes.tls ? await secureServer() : test.server()
    const options = { identity: identityOf(id, 3), listen: { host, port }, peers: new Map(), secret, server }
    const transport = new WebSocketTransport({ ...options, ...changes })
    this.transports.push(transport)
    await transport.start(seen)
    return seen
  }
}

function scenario(title: string, body: (scene: Scene) => Promise<void>): void {
  test(title, async () => {
    const scene = new Scene(await freePorts(2))
    await body(scene).finally(() => Promise.all(scene.transports.map((transport) => transport.close())))
  })
}

scenario('it is dialled there, although another replica has its old address', async (scene) => {
  await scene.dial()
  await scene.listen(2, IN_DNS)
  const moved = await scene.listen(1, SOURCE)
  await scene.connect()
  await scene.reaches(moved)
})

scenario('it is dialled there, although its name does not resolve', async (scene) => {
  await scene.dial({ lookUp: () => Promise.reject(new Error('no such name')) })
  const moved = await scene.listen(1, SOURCE)
  await scene.connect()
  await scene.reaches(moved)
})

scenario('behind NAT it is dialled by name, and a refusal at the source address does not count', async (scene) => {
  await scene.dial()
  const other = await scene.listen(2, SOURCE)
  await scene.connect()
  await until(() => other.faults.length > 0, 'a dial of the source address')
  await scene.reaches(await scene.listen(1, IN_DNS))
  assert.equal(scene.seen.refusals, [])
})

scenario('it is dialled by name if nothing listens at the source address', async (scene) => {
  await scene.dial()
  await scene.connect()
  await until(() => scene.seen.known.has(1), 'the incoming link')
  await scene.reaches(await scene.listen(1, IN_DNS))
})

scenario('a connection without the secret does not attract dials', async (scene) => {
  await scene.dial()
  const impostor = await scene.listen(1, SOURCE)
  await scene.connect(Buffer.from('another secret'))
  await until(() => scene.seen.drops.includes('link refused: secret'), 'the refusal')
  const { lookUps } = scene
  await until(() => scene.lookUps > lookUps + 1, 'further dials')
  assert.equal([impostor.known.size, impostor.drops], [0, []])
})

scenario('with TLS, the server there must have a certificate for the name', async (scene) => {
  const ca = await TestCa.make()
  const tlsOf = async (host: string) => ({ tls: await Credentials.open(await ca.sign([host, '127.0.0.1']), host) })
  await scene.dial(await tlsOf('replica-0'))
  await scene.listen(1, SOURCE, await tlsOf(SOURCE))
  const files = await ca.sign(['replica-1'])
  await scene.connect(secret, files)
  await until(() => /does not match certificate/.test(scene.seen.drops.join()), 'the rejection')
  assert.equal(scene.seen.ups, [])
  await scene.transports[1]?.close()
  const moved = await scene.listen(1, SOURCE, await tlsOf('replica-1'))
  await scene.connect(secret, files)
  await scene.reaches(moved)
})

test.run()
