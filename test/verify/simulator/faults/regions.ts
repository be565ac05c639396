import { DEFAULT_TIMING } from '../../../../src/core/protocol/timing.ts'
import { type Options, stream } from '../options.ts'

/** Contention is detected only after the distances have been measured. */
const MIN_DURATION_MS = 3000

/** Places the replicas in different regions in a fifth of the runs. */
export function withRegions(options: Options): Options {
  const isOrdinary = options.network.farMs === 0 && options.strings?.absence === undefined
  const isDrawn = isOrdinary && options.replicas >= 3 && stream(options.seed, 'regions or not').chance(0.2)
  if (!isDrawn) return options
  // Few runs have enough time between their faults for full forwarding to start by itself.
  const fullForwardingMs = stream(options.seed, 'full forwarding').pick([0, 0, 300, 2000])
  return { ...acrossRegions(options), ...(fullForwardingMs > 0 && { fullForwardingMs }) }
}

/**
 * Makes the replicas distant, and their clients busy on few keys. The replicas then forward batches, and Redis
 * connections have several groups in flight. The faults stay as they were drawn.
 */
export function acrossRegions(options: Options): Options {
  const random = stream(options.seed, 'regions')
  const { network, disk, clients, keys, applications, durationMs, requestTimeoutMs } = options
  return {
    ...options,
    isAcrossRegions: true,
    durationMs: Math.max(durationMs, MIN_DURATION_MS),
    network: {
      ...network,
      distanceMs: random.pick([15, 30]),
      jitterMs: Math.min(network.jitterMs, random.pick([1, 10])),
      loss: Math.min(network.loss, 0.02),
      lostCommit: Math.min(network.lostCommit, random.pick([0, 0.1])),
      lostOk: 0,
      deaf: 0,
      bytesPerMs: 0,
    },
    disk: { ...disk, maxMs: Math.min(disk.maxMs, disk.minMs + 2) },
    timing: { ...DEFAULT_TIMING, heartbeatMs: 25, idleHeartbeatMs: 50, suspectMs: random.pick([200, 450]) },
    requestTimeoutMs: Math.max(requestTimeoutMs, 1000),
    keys: { ...keys, pools: keys.pools.slice(0, 2), reads: 0.1 },
    clients: {
      ...clients,
      count: Math.max(clients.count, 4),
      thinkMs: 30,
      operations: Math.max(clients.operations, 60),
    },
    ...(applications !== undefined && { applications: { ...applications, redis: 5, thinkMs: 20 } }),
  }
}
