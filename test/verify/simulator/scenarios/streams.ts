import { inAllStreams, streamCounter } from '../applications/stream-events.ts'
import type { Options } from '../options.ts'
import { running } from './applications.ts'
import { isolate, type Scenario, type Script } from './scenario.ts'

/** The replicas are so far apart that Redis connections use streams, and they measure that soon. */
function distant(script: Script, applications: Parameters<typeof running>[0] = {}): Options {
  return running(
    { redis: 3, scenarios: ['streams'], thinkMs: 20, ...applications },
    {
      durationMs: 2500,
      requestTimeoutMs: 600,
      ...script,
      timing: { heartbeatMs: 25, idleHeartbeatMs: 50, suspectMs: 200, ...script.timing },
      network: { distanceMs: 30, ...script.network },
    },
  )
}

const REPLICAS = [0, 1, 2]

/** Clients with several groups in flight meet everything that could reorder them. Mutants run these scenarios too. */
export const STREAMS = {
  overload: {
    name: 'streams are refused and shed while the disks are slow',
    options: distant({
      window: 1,
      requestTimeoutMs: 200,
      // These clients fill the window with batches that wait for no other replica.
      clients: { count: 3, withSession: 0, window: 16, thinkMs: 50, timeoutMs: 1000 },
      keys: { pools: new Array(100).fill(1), reads: 0 },
      faults: REPLICAS.map((replica) => ({ atMs: 1200, kind: 'slowDisk', replica, addedMs: 150, forMs: 1300 })),
    }),
    reaches: [...inAllStreams('busy', 'shed', 'unknown'), 'ordered writes refused', 'ordered writes unknown'],
  },
  halts: {
    name: 'streams halt at small limits',
    options: distant({
      limits: [
        {
          commandLimits: { maxCommandWorkMs: 0.03, maxCommandMemoryBytes: 8 << 20, maxReplyBytes: 150 },
          memoryLimitBytes: 2000,
        },
      ],
    }),
    reaches: [...inAllStreams('halt'), 'groups halted: order', 'ordered reads done'],
  },
  partitions: {
    name: 'streams are forwarded, and fail over when a replica is cut off',
    options: distant({ durationMs: 3500, faults: [isolate(2500, 0, 700)] }, { breakMs: 3000 }),
    reaches: [...inAllStreams('forwarding'), streamCounter('library', 'failover')],
  },
  recoveries: {
    name: 'the groups of streams become no-ops, because most votes are lost',
    options: distant({
      durationMs: 3500,
      network: { lostOk: 0.9, split: true },
      timing: { retryMs: 50, recoverMs: 1 },
    }),
    reaches: inAllStreams('no-op'),
  },
  timeouts: {
    name: 'clients continue after timeouts while messages are lost',
    options: distant({ requestTimeoutMs: 200, network: { distanceMs: 15, loss: 0.1, lostCommit: 0.3 } }, { redis: 6 }),
    reaches: ['Redis error UNKNOWN', 'Redis error TRYAGAIN'],
  },
  expiries: {
    name: 'streams expire while they are in use',
    options: distant({ sessions: { sessions: 3 } }, { library: 5, breakMs: 500 }),
    reaches: inAllStreams('expiry'),
  },
  epochs: {
    name: 'streams continue through a read-only epoch and a change of the members',
    options: distant({
      durationMs: 3000,
      changes: {},
      faults: [
        { atMs: 1200, kind: 'change', what: 'add', replica: 0, member: 0, force: false },
        { atMs: 2200, kind: 'endWrites', forMs: 400 },
      ],
    }),
    reaches: inAllStreams('new epoch'),
  },
  reads: {
    name: 'the quorum reads of a connection overlap while commits are lost',
    options: distant(
      { durationMs: 4000, network: { distanceMs: 15, lostCommit: 0.4, split: true } },
      { scenarios: ['reads'], library: 0, delayMs: 0.1 },
    ),
    reaches: ['quorum reads behind another of their connection'],
  },
  pops: {
    name: 'the pops of a connection overlap while connections break',
    options: distant({}, { scenarios: ['queues'], redis: 6, library: 0, breakMs: 500 }),
    reaches: ['groups behind another of their connection', 'jobs put back'],
  },
} satisfies Record<string, Scenario>
