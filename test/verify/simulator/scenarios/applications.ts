import { REFUSAL_MS } from '../../../../src/consensus/node/clients/time/time-hold.ts'
import type { ApplicationOptions } from '../applications/applications.ts'
import { acrossRegions } from '../faults/regions.ts'
import { type Options, stream } from '../options.ts'
import { injected, isolate, type Scenario, type Script, scripted, sent } from './scenario.ts'

/** Returns a run in which the applications send nearly all requests. */
export function running(applications: Partial<ApplicationOptions>, script: Script): Options {
  return scripted({
    clients: { operations: 1 },
    ...script,
    applications: { redis: 4, library: 3, scenarios: ['writes'], thinkMs: 50, delayMs: 1, breakMs: 0, ...applications },
  })
}

/** A lost message makes a read wait for one key, while its other keys are written and their writers are truncated. */
export const ATOMIC_READS: Scenario = {
  name: 'reads of several keys overlap independent writes, while messages are lost and batches are applied in parts',
  options: running(
    { scenarios: ['atomic'], redis: 2, library: 1, thinkMs: 10, delayMs: 0.1 },
    {
      durationMs: 2000,
      workPerTurn: 1,
      timing: { heartbeatMs: 10, idleHeartbeatMs: 20, lazyMs: 5, askMs: 10, retryMs: 80 },
      network: { loss: 0.15, lostCommit: 0.2, split: true },
    },
  ),
  reaches: [
    'reads of several keys',
    'reads of several keys by the library',
    'reads of several keys by an embedding application',
    'blocking reads of a stream',
    'reads of several keys repeated in the log',
  ],
}

/** The member is cut off during both faults: a ready one would wait for the agreed time after a suspension anyway. */
export const BOUNDED_READS: Scenario = {
  name: 'reads have a bound, while a member with a slow clock is cut off and suspended, and another is added',
  options: running(
    { scenarios: ['bounded', 'followers'], redis: 6, library: 2, thinkMs: 40, delayMs: 0.1 },
    {
      durationMs: 7500,
      changes: {},
      faults: [
        isolate(1000, 0, 2700),
        { atMs: 2000, kind: 'sleep', replica: 0, forMs: 1600 },
        { atMs: 4400, kind: 'slew', replica: 0, rate: -0.1, forMs: 2800 },
        isolate(4700, 0, 2400),
        { atMs: 7200, kind: 'change', what: 'add', replica: 2, member: 0, force: false },
      ],
    },
  ),
  reaches: [
    'reads with a bound at a member: local',
    'reads with a bound at a member: later',
    'reads with a bound at a follower: local',
    'writes that have settled',
  ],
}

const BOUNDED_INSTALL: Scenario = {
  name: 'reads have a bound, while a member that was cut off loads a checkpoint',
  options: running(
    { scenarios: ['bounded', 'followers'], library: 1, thinkMs: 60, delayMs: 0.1 },
    {
      durationMs: 4000,
      loadMs: 200,
      checkpoints: { minBytes: 100, sliceBytes: 1 << 20, bytesPerMs: 1000, longFactor: 0 },
      faults: [isolate(700, 2, 1500)],
    },
  ),
  reaches: ['states released', 'checkpoints installed', 'reads with a bound at a member: local'],
}

export const MIRRORS: Scenario = {
  name: 'every site has a mirror, while a member that was cut off loads a checkpoint, and another is killed',
  options: running(
    { scenarios: ['mirrors', 'followers'], redis: 0, library: 4, thinkMs: 30, delayMs: 0.1 },
    {
      durationMs: 5000,
      loadMs: 200,
      checkpoints: { minBytes: 100, sliceBytes: 1 << 20, bytesPerMs: 1000, longFactor: 0 },
      faults: [isolate(1200, 2, 1500), { atMs: 3800, kind: 'crash', replica: 0, forMs: 300 }],
    },
  ),
  reaches: [
    'checkpoints installed',
    'mirrors at a member that are behind',
    'mirrors at a member that are up to date',
    'mirrors at a follower that are up to date',
  ],
}

export const WATCH_AND_LEARNER: Scenario = {
  name: 'transactions contend while a learner joins',
  options: running(
    { scenarios: ['transactions'], redis: 6, library: 0, thinkMs: 20 },
    {
      durationMs: 2000,
      changes: {},
      network: { jitterMs: 10 },
      faults: [{ atMs: 700, kind: 'change', what: 'add', replica: 0, member: 0, force: false }],
    },
  ),
  reaches: ['EXEC done under WATCH', 'EXEC aborted by WATCH', 'learners that join with the replicated state'],
}

/** The isolated member misses a change of epoch, so it installs a checkpoint. Restarts take many turns to replay. */
export function publishing(seed: number): Options {
  const random = stream(seed, 'faults of publishers')
  const [first, second, third] = [0, 1, 2].map((id) => (id + seed) % 3) as [number, number, number]
  const near = (ms: number) => ms + random.below(200)
  const options = running(
    { scenarios: ['messages'], redis: 5, library: 0, thinkMs: 30, breakMs: 4000 },
    {
      durationMs: 6000,
      workPerTurn: 1,
      changes: {},
      network: { jitterMs: 5, split: true },
      faults: [
        { atMs: near(800), kind: 'cut', from: first, to: second, how: random.pick(['closed', 'silent']), forMs: 700 },
        { atMs: near(1800), kind: 'crash', replica: first, forMs: 100 },
        { atMs: near(2500), kind: 'crashSending', replica: second, messageType: 'commit', afterMs: 0, forMs: 100 },
        { atMs: near(3300), kind: 'partition', side: [third], how: 'closed', forMs: 1200 },
        { atMs: near(3600), kind: 'endWrites', forMs: 100 },
        { atMs: near(5200), kind: 'change', what: 'add', replica: second, member: 0, force: false },
      ],
    },
  )
  return { ...options, seed }
}

/** The isolated member misses a change of epoch, so it installs a checkpoint that has pending and failed timers. */
export const TIMERS: Scenario = {
  name: 'timers fire through a crash, a change of epoch, an install, clock jumps and a blackout',
  options: running(
    { scenarios: ['timers'], redis: 0, library: 4, thinkMs: 60 },
    {
      machine: 'json',
      durationMs: 5000,
      changes: {},
      network: { jitterMs: 5 },
      faults: [
        { atMs: 900, kind: 'crashSending', replica: 1, messageType: 'commit', afterMs: 0, forMs: 100 },
        { atMs: 1300, kind: 'wrongClock', replica: 0, offMs: 3_600_000, forMs: 400 },
        { atMs: 2000, kind: 'partition', side: [2], how: 'closed', forMs: 1200 },
        { atMs: 2300, kind: 'endWrites', forMs: 100 },
        { atMs: 3700, kind: 'jump', replica: 1, byMs: 5000 },
        { atMs: 4000, kind: 'wrongClock', replica: 2, offMs: -3_600_000, forMs: 400 },
        { atMs: 4600, kind: 'blackout', forMs: 200 },
      ],
    },
  ),
  reaches: [
    'timers fired',
    'timers cancelled',
    'timers failed',
    'views of timers',
    'epochs closed by the own checkpoint',
    "epochs entered by a peer's checkpoint",
    ...injected('wrongClock', 'jump', 'blackout'),
  ],
}

/** Applications on the Redis port and the client library. */
export const APPLICATIONS: readonly Scenario[] = [
  ATOMIC_READS,
  TIMERS,
  {
    name: 'applications write while connections break, and replicas start and are cut off',
    options: running(
      { breakMs: 500, delayMs: 10, redis: 6 },
      {
        durationMs: 3500,
        requestTimeoutMs: 300,
        firstStarts: [0, 0, 1000],
        faults: [isolate(1800, 0, 700), isolate(2600, 1, 700)],
      },
    ),
    reaches: [
      'Redis commands in order',
      'Redis error UNKNOWN',
      'Redis error LOADING',
      'library writes in order',
      'library connections lost with requests in flight',
      'library results replayed from a session',
    ],
  },
  {
    name: 'library clients are connected to a member that is removed',
    options: running(
      { redis: 0, library: 8 },
      {
        durationMs: 1500,
        changes: {},
        network: { jitterMs: 10 },
        faults: [{ atMs: 900, kind: 'change', what: 'remove', replica: 0, member: 0, force: false }],
      },
    ),
    reaches: ['library requests refused: not_ready'],
  },
  {
    name: 'pipelined reads wait for lost commits',
    options: running(
      { scenarios: ['reads'], library: 0, delayMs: 0.1 },
      { durationMs: 2500, network: { lostCommit: 0.4, split: true } },
    ),
    reaches: ['pipelined reads that overlap both writes'],
  },
  {
    name: 'clients read locally while commits are lost, and a replica is cut off',
    options: running(
      { scenarios: ['local'], redis: 8, library: 0, delayMs: 0.1 },
      { durationMs: 3000, network: { lostCommit: 0.1, split: true }, faults: [isolate(1800, 0, 1000)] },
    ),
    reaches: [
      'local reads that are stale',
      'local reads of expired keys',
      'local reads at a replica that is not ready',
    ],
  },
  {
    name: 'transactions contend',
    options: running(
      { scenarios: ['transactions'], redis: 6, thinkMs: 20 },
      { durationMs: 1500, network: { jitterMs: 10 } },
    ),
    reaches: ['EXEC done under WATCH', 'EXEC aborted by WATCH', 'named scripts on a hash tag', 'Redis error NOSCRIPT'],
  },
  BOUNDED_READS,
  BOUNDED_INSTALL,
  MIRRORS,
  WATCH_AND_LEARNER,
  {
    name: 'applications lack the agreed time, because one replica is cut off and another has a wrong clock',
    options: running(
      { scenarios: ['writes', 'transactions'], thinkMs: 200 },
      {
        durationMs: REFUSAL_MS + 3000,
        strings: { clients: 2, thinkMs: 200, wallOffMs: [] },
        faults: [
          isolate(1000, 2, REFUSAL_MS + 1900),
          { atMs: 1000, kind: 'wrongClock', replica: 0, offMs: 5000, forMs: REFUSAL_MS + 1900 },
        ],
      },
    ),
    reaches: ['refused: clock', 'library requests refused: clock', 'MULTI without the time', ...injected('wrongClock')],
  },
  {
    name: 'workers lose their connections while they pop jobs',
    options: running(
      { scenarios: ['queues'], redis: 8, library: 0, breakMs: 200 },
      { durationMs: 3000, network: { jitterMs: 20 } },
    ),
    reaches: ['jobs delivered', 'jobs put back', 'blocked clients woken', ...sent('notice', 'noticeStatus')],
  },
  {
    name: 'workers of the library are stopped, and outlast their timeout, while they pop tasks',
    options: running(
      { scenarios: ['pops'], redis: 0, library: 4, thinkMs: 0.1, delayMs: 10, breakMs: 3000 },
      { durationMs: 4000, requestTimeoutMs: 300, faults: [isolate(1000, 0, 2500), isolate(1000, 1, 2500)] },
    ),
    reaches: ['tasks delivered after an abort', 'tasks delivered after the timeout'],
  },
  {
    name: 'clients publish through resets, crashes, cuts, an install and changes of epoch',
    options: publishing(1),
    reaches: ['messages delivered in order'],
  },
  {
    name: 'the holders of a lock are paused',
    options: running({ scenarios: ['leases'], redis: 0, library: 2 }, { durationMs: 15_000 }),
    reaches: ['library locks taken', 'library locks lost'],
  },
  {
    name: 'contenders for a lock give up, pause and die',
    options: running({ scenarios: ['waiters'], redis: 0, library: 2, thinkMs: 10 }, { durationMs: 8000 }),
    reaches: [
      'locks handed over',
      'lock queues listed',
      'queued locks taken at a member',
      'lock contenders that give up',
    ],
  },
  {
    name: 'applications call a jsonMachine',
    options: running({ scenarios: ['writes', 'transactions'], redis: 1 }, { machine: 'json', durationMs: 1000 }),
    reaches: ['calls of a jsonMachine', 'calls on an expired key', 'calls that keep a TTL'],
  },
  {
    name: 'distant replicas contend for counters, and each is cut off once',
    options: acrossRegions(
      running({}, { durationMs: 7000, faults: [0, 1, 2].map((id) => isolate(2000 + 1500 * id, id, 600)) }),
    ),
    reaches: [
      'commands forwarded',
      'own copies of forwarded batches',
      'groups behind another of their connection',
      ...sent('forward'),
    ],
  },
  {
    name: 'full forwarding starts and ends while applications write',
    options: acrossRegions(running({}, { fullForwardingMs: 500 })),
    reaches: ['batches under full forwarding'],
  },
]
