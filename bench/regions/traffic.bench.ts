/**
 * Measures what the members of epaxos and of etcd send to each other at three and at five sites, when idle and per
 * write: `npm run bench -- traffic`. Clouds charge for this traffic. It needs Linux with `ss`, and takes a minute.
 */
import { execFile } from 'node:child_process'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { installedOf, withServers } from '../comparisons/drivers/server.ts'
import { type Run, runPart } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'
import type { Network } from './links.ts'
import { VALUE } from './loads.ts'
import { type Cluster, NAMES, SYSTEMS, startCluster } from './systems.ts'

/** The size of the IPv4 and TCP headers of a packet, with timestamps. */
const HEADER_BYTES = 52
const WRITES_PER_SECOND = 100

const FULL = { quietSeconds: 2, idleSeconds: 5, writes: 300 }
const SMOKE = { quietSeconds: 0, idleSeconds: 0.3, writes: 20 }

const NOTES = [
  `The sites are the first three, or all, of ${NAMES.join(', ')}. The figures are the sum over all members, with TCP ` +
    `and IP headers and without TLS. The idle traffic is extrapolated from ${FULL.idleSeconds} s.`,
  `The sites take turns to write a new key with ${VALUE.length} bytes, about ${WRITES_PER_SECOND} times a second in ` +
    'total. The traffic per write includes the heartbeats of that time.',
]

// The warm-up takes time, and has no effect on traffic.
process.env.EPAXOS_WARM_UP_MS = '0'

if (process.platform === 'linux') await runPart('traffic', measure, NOTES)
else console.error('traffic: skipped, because the relays need /proc of Linux')

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const traffic: Row[] = []
  const { installed, missing } = installedOf('traffic', SYSTEMS)
  await steps(
    installed.flatMap(([name, system]) =>
      [3, 5].map((sites) => ({
        name: `${name}, ${sites} sites`,
        seconds: 15,
        run: () =>
          withServers(
            (folder) => startCluster(system, sites, folder),
            async (cluster) => {
              traffic.push({ system: name, sites, ...(await trafficOf(cluster, smoke ? SMOKE : FULL)) })
            },
          ),
      })),
    ),
  )
  return { traffic, missing }
}

async function trafficOf(cluster: Cluster, { quietSeconds, idleSeconds, writes }: typeof FULL): Promise<Row> {
  const { network } = cluster
  await cluster.settle()
  await pause(1000 * quietSeconds)
  const idle = await sentDuring(network, () => pause(1000 * idleSeconds))
  const connections = await Promise.all(network.peerPorts.map((_, site) => cluster.connect(site)))
  // The first write also opens a session.
  await Promise.all(connections.map((connection, site) => connection.put(`first${site}`, VALUE)))
  const write = async (_: unknown, i: number) => {
    await pause((1000 * i) / WRITES_PER_SECOND)
    await connections[i % connections.length]?.put(`key${i}`, VALUE)
  }
  const busy = await sentDuring(network, () => Promise.all(Array.from({ length: writes }, write)))
  await Promise.all(connections.map((connection) => connection.close()))
  return { idleMbPerHour: round((3600 * idle.bytes) / 1e6 / idle.seconds), bytesPerWrite: round(busy.bytes / writes) }
}

async function sentDuring(network: Network, work: () => Promise<unknown>) {
  const before = await sentBySocket(network)
  const beginMs = performance.now()
  await work()
  const after = await sentBySocket(network)
  const bytes = [...after].reduce((sum, [socket, sent]) => sum + sent - (before.get(socket) ?? 0), 0)
  return { bytes, seconds: (performance.now() - beginMs) / 1000 }
}

/** Returns the bytes that each open peer socket of the members has sent, by the kernel's count. */
async function sentBySocket({ peerPorts, relayPorts }: Network): Promise<Map<string, number>> {
  const filter = [...peerPorts.map((port) => `sport = :${port}`), ...relayPorts.map((port) => `dport = :${port}`)]
  const args = ['--tcp', '--info', '--numeric', '--oneline', '--no-header', filter.join(' or ')]
  const { stdout } = await promisify(execFile)('ss', args)
  const lines = stdout.trim().split('\n')
  return new Map(
    lines.map((line) => {
      const [, , , local, remote] = line.split(/\s+/)
      const count = (name: string) => Number(line.match(` ${name}:(\\d+)`)?.[1] ?? 0)
      return [`${local} ${remote}`, count('bytes_sent') + HEADER_BYTES * count('segs_out')]
    }),
  )
}
