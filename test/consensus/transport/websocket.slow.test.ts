import { Credentials } from '../../../src/consensus/tls/credentials.ts'
import { type ChosenServer, secureServer } from '../../../src/consensus/transport/server.ts'
import { WebSocketTransport } from '../../../src/consensus/transport/websocket.ts'
import { TestCa } from '../../support/certificates.ts'
import { memberAddress } from '../../support/members.ts'
import { freePorts, peersAt } from '../../support/ports.ts'
import { testServers } from '../../support/servers.ts'
import { until } from '../../support/until.ts'
import { complianceSuite } from './compliance.ts'
import { type Fabric, PLACES } from './fabric.ts'

for (const server of testServers) complianceSuite(`WebSocket (${server.kind})`, () => fabric(server))

const server = await secureServer()
const hosts = Array.from({ length: PLACES }, (_, id) => memberAddress(id).replace(/:.*/, ''))
const tls = await Credentials.open(await (await TestCa.make()).sign(['127.0.0.1', ...hosts]), '127.0.0.1')
complianceSuite('WebSocket with TLS', () => fabric(server, tls))

async function fabric(server: ChosenServer, tls: Credentials | null = null): Promise<Fabric> {
  const ports = await freePorts(PLACES)
  const places = peersAt(ports)
  return {
    transport: ({ identity, secret = null, address = identity.id, peers }) => {
      const initialMembers = identity.members?.members.map(({ id }) => [id, places.get(id) as string] as const)
      return new WebSocketTransport({
        identity,
        secret,
        tls,
        server,
        peers: peers ?? new Map(initialMembers),
        listen: { host: '127.0.0.1', port: ports[address] as number },
      })
    },
    address: (place) => places.get(place) as string,
    keepsFrames: server.kind === 'node',
    until: (condition, what) => until(condition, what),
    pass: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
  }
}
