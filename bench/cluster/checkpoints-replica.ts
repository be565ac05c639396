/**
 * The replica of checkpoints.bench.ts: a single-member cluster in the given directory, with a client port. It reports
 * to its parent that it is listening, each checkpoint with its duration, and, on request, the longest turn since the
 * last request, both in wall time and without the time that its thread waited for a core.
 */
import { existsSync, readFileSync } from 'node:fs'
import { Replica } from '../../src/embedded/replica.ts'
import { serveClients } from '../../src/server/http/server.ts'
import { KeyValueMachine } from '../../src/store/key-value/machine.ts'

const [data, peerPort, clientPort] = process.argv.slice(2)

const report = (message: object) => process.send?.(message)
const startedAt = performance.now()
const cpuBefore = process.cpuUsage()
const replica = await Replica.create({
  id: 0,
  peers: [`127.0.0.1:${peerPort}`],
  data: data as string,
  machine: new KeyValueMachine(),
  logger: {
    info: (fields, message) => {
      if (message === 'checkpoint taken') report({ ...fields, at: Date.now(), kind: 'checkpoint' })
    },
    warn: () => {},
    error: (_, message) => console.error(message),
  },
})
await serveClients(replica, { host: '127.0.0.1', port: Number(clientPort) })
await replica.start()
while (replica.notReady !== null) await new Promise((done) => setTimeout(done, 1))
const { user, system } = process.cpuUsage(cpuBefore)
report({ kind: 'ready', ms: performance.now() - startedAt, cpuMs: (user + system) / 1000 })

let longestMs = 0
let longestRunMs = 0
process.on('message', () => {
  report({ kind: 'turns', longestMs, longestRunMs })
  longestMs = 0
  longestRunMs = 0
})
watch()

function watch(): void {
  const startedAt = performance.now()
  const waitedBefore = waitedMs()
  setTimeout(() => {
    const ms = performance.now() - startedAt - 1
    longestMs = Math.max(longestMs, ms)
    longestRunMs = Math.max(longestRunMs, ms - (waitedMs() - waitedBefore))
    watch()
  }, 1)
}

/** Returns how long the main thread was runnable but waiting for a core; 0 if the system does not report it. */
function waitedMs(): number {
  const path = '/proc/self/schedstat'
  return existsSync(path) ? Number(readFileSync(path, 'utf8').split(' ')[1]) / 1e6 : 0
}
