import { Credentials } from '../../../src/consensus/tls/credentials.ts'
import type { ChosenServer } from '../../../src/consensus/transport/server.ts'
import { WebSocketTransport } from '../../../src/consensus/transport/websocket.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { memberAddress } from '../../support/clusters/members.ts'
import { freePorts, peersAt } from '../../support/ports.ts'
import { serversFor } from '../../support/servers.ts'
import { until } from '../../support/until.ts'
import { complianceSuite } from './compliance.ts'
import { ADDRESS_COUNT, type Fabric } from './fabric.ts'

const hosts = Array.from({ length: ADDRESS_COUNT }, (_, id) => memberAddress(id).replace(/:.*/, ''))
const tls = await Credentials.open(await (await TestCa.make()).sign(['127.0.0.1', ...hosts]), '127.0.0.1')

for (const server of serversFor('WebSocket')) {
  complianceSuite(`WebSocket (${server.kind})`, () => fabric(server))
  if (server.kind === 'node') complianceSuite('WebSocket with TLS', () => fabric(server, tls))
}

async function fabric(server: ChosenServer, tls: Credentials | null = null): Promise<Fabric> {
  const ports = await freePorts(ADDRESS_COUNT)
  const indexes = peersAt(ports)
  return {
    transport: ({ identity, secret = null, address = identity.id, peers }) => {
      const initialMembers = identity.members?.members.map(({ id }) => [id, indexes.get(id) as string] as const)
      return new WebSocketTransport({
        identity,
        secret,
        tls,
        server,
        peers: peers ?? new Map(initialMembers),
        listen: { host: '127.0.0.1', port: ports[address] as number },
      })
    },
    address: (index) => indexes.get(index) as string,
    keepsFrames: server.kind === 'node',
    until: (condition, what) => until(condition, what),
    pass: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
  }
}
