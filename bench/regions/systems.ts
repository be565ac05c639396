import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { allReady } from '../../src/cli/cluster/cluster.ts'
import { connect } from '../../src/client/index.ts'
import { EtcdClient, etcd, etcdArgs, moveLeader } from '../comparisons/drivers/etcd.ts'
import { endServers, type PeerSystem, pidsOf, startServers } from '../comparisons/drivers/server.ts'
import { PROGRAM } from '../harness/replicas.ts'
import { delayLinks, HOST, type Network } from './links.ts'

const READY_LIMIT_MS = 60_000

/** A connection to the member at one site. */
export interface Writer {
  /** Resolves when the write is acknowledged. */
  put(key: string): Promise<unknown>
  close(): Promise<void> | void
}

/** The `HOST:PORT` addresses of the members, by site. */
interface Addresses {
  readonly clients: readonly string[]
  readonly peers: readonly string[]
  readonly relays: readonly string[]
}

export interface System {
  readonly needs: PeerSystem['needs']
  readonly program: string
  args(site: number, addresses: Addresses, data: string): string[]
  /** Resolves when all members serve clients, and the leader, if the system has one, is at the site `leader`. */
  settle(urls: readonly string[], leader: number): Promise<void>
  connect(url: string): Promise<Writer>
}

/** Both systems run with their default settings, so every acknowledged write is durable on a majority. */
export const SYSTEMS: Readonly<Record<string, System>> = {
  epaxos: {
    needs: null,
    program: process.execPath,
    args: (site, { clients, peers, relays }, data) => [
      ...[PROGRAM, 'replica', '--id', String(site), '--data', data, '--log-level', 'error'],
      ...['--peers', relays.with(site, peers[site] as string).join(','), '--client', clients[site] as string],
    ],
    settle: (urls) =>
      allReady(
        urls.map((url) => ({ url })),
        AbortSignal.timeout(READY_LIMIT_MS),
      ),
    async connect(url) {
      // The connections of clients are not delayed, so a client must not fail over to another site.
      const db = await connect(url, { learn: false })
      return { put: (key) => db.put(key, 'vvvvvvvv'), close: () => db.close() }
    },
  },
  etcd: {
    needs: etcd.needs,
    program: 'etcd',
    args: (site, { clients, peers, relays }, data) =>
      etcdArgs(site, { data, client: clients[site] as string, peer: peers[site] as string, members: relays }),
    settle: moveLeader,
    async connect(url) {
      const client = new EtcdClient(url)
      await client.ready()
      return { put: (key) => client.request('writes', key), close: () => client.close() }
    },
  },
}

export type Cluster = Awaited<ReturnType<typeof startCluster>>

/** Starts one member per site, behind delayed links. Call `settle` before the first `connect`. */
export async function startCluster(system: System, roundTripMs: Network['roundTripMs'], folder: string) {
  const count = roundTripMs.length
  const first = await freePortRange(3 * count)
  const ports = (range: number) => roundTripMs.map((_, site) => first + range * count + site)
  const at = (range: number) => ports(range).map((port) => `${HOST}:${port}`)
  const addresses = { clients: at(0), peers: at(1), relays: at(2) }
  const urls = addresses.clients.map((address) => `http://${address}`)
  const servers: ChildProcess[] = []
  const pids = () => pidsOf(servers)
  const stopRelays = await delayLinks({ roundTripMs, peerPorts: ports(1), relayPorts: ports(2), pids })
  const commands = urls.map((_, site) => system.args(site, addresses, join(folder, String(site))))
  servers.push(...startServers(system.program, commands))
  return {
    settle: (leader: number) => system.settle(urls, leader),
    connect: (site: number) => system.connect(urls[site] as string),
    signal: (site: number, signal: NodeJS.Signals) => void servers[site]?.kill(signal),
    async end() {
      await endServers(servers)
      stopRelays()
    },
  }
}
