import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { freePortRange } from '../../src/cli/base/ports.ts'
import { allReady } from '../../src/cli/cluster/cluster.ts'
import { cloudTable } from '../../src/cli/tools/plan.ts'
import { connect } from '../../src/client/index.ts'
import type { Status } from '../../src/consensus/node/base/requests.ts'
import { positionsOf } from '../../src/tools/planner/regions.ts'
import { EtcdClient, etcd, etcdArgs, moveLeader } from '../comparisons/drivers/etcd.ts'
import { endServers, type PeerSystem, pidsOf, startServers } from '../comparisons/drivers/server.ts'
import { PROGRAM } from '../harness/replicas.ts'
import { ETCD } from '../harness/result.ts'
import { delayLinks, HOST } from './links.ts'

const READY_LIMIT_MS = 60_000

/** The AWS region of each site. A cluster of n members uses the first n. */
const REGIONS = {
  Virginia: 'us-east-1',
  Ireland: 'eu-west-1',
  Tokyo: 'ap-northeast-1',
  Oregon: 'us-west-2',
  California: 'us-west-1',
}
export const NAMES = Object.keys(REGIONS)

/** Of three sites, Virginia is the best for the leader of etcd, as the nearest peer of both others. */
export const BEST = 0

/** The site of the follower, and the member that is nearest to it. */
export const FOLLOWER = { name: 'Sydney', region: 'ap-southeast-2', source: NAMES.indexOf('Tokyo') }

export const MAX_AGE_MS = 600

/** Returns the round trips between the first `count` sites and those of other regions, in ms. */
export function roundTripsOf(count: number, ...others: readonly string[]): number[][] {
  const table = cloudTable('aws')
  const positions = positionsOf(table, [...Object.values(REGIONS).slice(0, count), ...others])
  return positions.map((from) => positions.map((to) => table.roundTripMs[from]?.[to] as number))
}

/** A connection to the member at one site. */
export interface Connection {
  /** Resolves when the write is acknowledged. */
  put(key: string, value: string): Promise<unknown>
  /** Reads linearizably. */
  get(key: string): Promise<unknown>
  /** Reads with a weaker guarantee: within {@link MAX_AGE_MS} in epaxos, and without a bound in etcd. */
  getLocally(key: string): Promise<unknown>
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
  connect(url: string): Promise<Connection>
}

/** Both systems run with their default settings, so every acknowledged write is durable on a majority. */
export const SYSTEMS: Readonly<Record<'epaxos' | 'etcd', System>> = {
  epaxos: {
    needs: null,
    program: process.execPath,
    args: (site, { clients, peers, relays }, data) => [
      ...[PROGRAM, 'replica', '--id', String(site), '--data', data, '--log-level', 'error'],
      ...['--peers', relays.join(','), '--listen', peers[site] as string, '--client', clients[site] as string],
    ],
    settle: (urls) =>
      allReady(
        urls.map((url) => ({ url })),
        AbortSignal.timeout(READY_LIMIT_MS),
      ),
    // The connections of clients are not delayed, so a client must not fail over to another site.
    async connect(url) {
      const db = await connect(url, { learn: false })
      return {
        put: (key, value) => db.put(key, value),
        get: (key) => db.get(key),
        getLocally: (key) => db.get(key, { maxAgeMs: MAX_AGE_MS }),
        close: () => db.close(),
      }
    },
  },
  etcd: {
    needs: etcd.needs,
    program: ETCD,
    args: (site, { clients, peers, relays }, data) =>
      etcdArgs(site, { data, client: clients[site] as string, peer: peers[site] as string, members: relays }),
    settle: moveLeader,
    async connect(url) {
      const client = new EtcdClient(url)
      await client.ready()
      return {
        put: (key, value) => client.request('writes', key, value),
        get: (key) => client.request('reads', key),
        getLocally: (key) => client.request('serializable reads', key),
        close: () => client.close(),
      }
    },
  },
}

export type Cluster = Awaited<ReturnType<typeof startCluster>>

/** Starts a member at each of `count` sites, behind delayed links. Call `settle` before the first `connect`. */
export async function startCluster(system: System, count: number, folder: string) {
  const roundTripMs = roundTripsOf(count)
  const first = await freePortRange(3 * count)
  const ports = (range: number) => roundTripMs.map((_, site) => first + range * count + site)
  const at = (range: number) => ports(range).map((port) => `${HOST}:${port}`)
  const addresses = { clients: at(0), peers: at(1), relays: at(2) }
  const urls = addresses.clients.map((address) => `http://${address}`)
  const servers: ChildProcess[] = []
  const pids = () => pidsOf(servers)
  const network = { roundTripMs, peerPorts: ports(1), relayPorts: ports(2), pids }
  const stopRelays = [await delayLinks(network)]
  const commands = urls.map((_, site) => system.args(site, addresses, join(folder, String(site))))
  servers.push(...startServers(system.program, commands))
  return {
    network,
    settle: () => system.settle(urls, BEST),
    connect: (site: number) => system.connect(urls[site] as string),
    /** Starts a follower of epaxos as the next site. The result throws if it has left its delayed link. */
    async addFollower(): Promise<() => Promise<void>> {
      const port = await freePortRange(count + 1)
      const relayPorts = urls.map((_, site) => port + site)
      const [source, client] = [`http://${HOST}:${port + FOLLOWER.source}`, `${HOST}:${port + count}`]
      const trips = roundTripsOf(count, FOLLOWER.region)
      stopRelays.push(await delayLinks({ roundTripMs: trips, peerPorts: ports(0), relayPorts, pids }))
      servers.push(
        ...startServers(process.execPath, [
          [PROGRAM, 'replica', '--follow', source, '--client', client, '--log-level', 'error'],
        ]),
      )
      urls.push(`http://${client}`)
      await system.settle(urls, BEST)
      return async () => {
        const { following } = (await (await fetch(`http://${client}/status`)).json()) as Status
        if (following?.source !== source) throw new Error(`the follower has bypassed the delays: ${following?.source}`)
      }
    },
    signal: (site: number, signal: NodeJS.Signals) => void servers[site]?.kill(signal),
    async end() {
      await endServers(servers)
      for (const stop of stopRelays) stop()
    },
  }
}
