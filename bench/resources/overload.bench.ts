/**
 * `npm run bench -- overload`: the goodput of 1 MB writes from 4 and from 600 clients, over HTTP and the Redis port, on
 * three replicas with 1 GiB and a quarter of a core each. A refused client retries after 100 ms. Needs Linux, the right
 * to create cgroups, and `npm run build`. `BENCH_PROGRAM` names the `dist/cli/main.js` of another build.
 */
import { connect, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { Cgroup } from '../../test/flood/cgroups.ts'
import { REQUESTS } from '../../test/flood/requests.ts'
import { LiveCluster } from '../../test/live/cluster.ts'
import { PROGRAM } from '../../test/support/cli.ts'

const CORES = 0.25
const VALUE_BYTES = 1_000_000
const RETRY_MS = 100
const WARM_MS = 8000
const MEASURE_MS = 15_000

/** Returns the successes, refusals and disconnections per second. */
async function measure(port: number, request: Uint8Array, clients: number): Promise<Record<string, number>> {
  const sockets = new Set<Socket>()
  let counts = { written: 0, failed: 0, disconnected: 0 }
  let isOpen = true
  const open = () => {
    if (!isOpen) return
    const socket = connect(port, '127.0.0.1').on('error', () => {})
    sockets.add(socket)
    socket.on('data', (reply) => {
      const isWritten = /^(\+OK|HTTP\/1.1 204)/.test(`${reply}`)
      counts[isWritten ? 'written' : 'failed']++
      setTimeout(() => socket.write(request), isWritten ? 0 : RETRY_MS)
    })
    socket.once('close', () => {
      counts.disconnected++
      sockets.delete(socket)
      setTimeout(open, RETRY_MS)
    })
    socket.write(request)
  }
  for (let i = 0; i < clients; i++) open()
  await pause(WARM_MS)
  counts = { written: 0, failed: 0, disconnected: 0 }
  await pause(MEASURE_MS)
  isOpen = false
  for (const socket of sockets) socket.resetAndDestroy()
  const perSecond = ([name, count]: [string, number]) => [name, Number(((1000 * count) / MEASURE_MS).toFixed(1))]
  return Object.fromEntries(Object.entries(counts).map(perSecond))
}

const cgroups = [0, 1, 2].flatMap((id) => Cgroup.withCores(`epaxos-overload-${process.pid}-${id}`, CORES) ?? [])
const options = {
  program: () => [process.execPath, process.env.BENCH_PROGRAM ?? PROGRAM],
  flags: ['--available-memory-bytes', `${1 << 30}`, '--drain-timeout-ms', '0'],
}
const rows: object[] = []
try {
  if (cgroups.length < 3) throw new Error('cannot create cgroups with a CPU quota')
  for (const name of ['http', 'redis'] as const) {
    await LiveCluster.use(options, async (cluster) => {
      for (const id of cluster.ids) cgroups[id]?.add(cluster.pid(id))
      const port = name === 'redis' ? cluster.redisPort(0) : Number(new URL(cluster.url(0)).port)
      const request = (REQUESTS[name].put ?? REQUESTS[name].set)?.(VALUE_BYTES, null) as Uint8Array
      for (const clients of [4, 600]) rows.push({ port: name, clients, ...(await measure(port, request, clients)) })
    })
  }
} finally {
  for (const cgroup of cgroups) cgroup.remove()
}
console.table(rows)
