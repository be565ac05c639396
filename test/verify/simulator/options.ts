import { COMMAND_WORK } from '../../../src/consensus/execution/batch-execution.ts'
import { SESSION_LIMITS, type SessionLimits } from '../../../src/consensus/execution/sweep.ts'
import { SESSION_TTL_MS } from '../../../src/consensus/node/base/requests.ts'
import type { CheckpointLimits } from '../../../src/consensus/node/checkpoints/write-checkpoint.ts'
import { MAX_BACKPRESSURE_BYTES } from '../../../src/consensus/transport/transport.ts'
import { LARGE_BATCH_BYTES, type Shares } from '../../../src/core/protocol/messages.ts'
import { quorums } from '../../../src/core/protocol/quorums.ts'
import { MAX_SLOTS_AHEAD } from '../../../src/core/protocol/ranges.ts'
import { DEFAULT_TIMING, type Timing } from '../../../src/core/protocol/timing.ts'
import { Random } from '../../support/random.ts'
import type { ApplicationOptions } from './applications/applications.ts'
import type { SpaceLimits } from './cluster/simulated-space.ts'
import {
  drawCheckpointFaults,
  drawDirectoryFaults,
  drawFaults,
  drawLoadFaults,
  drawLongTurns,
  drawShortDisks,
  type Fault,
} from './faults/fault-plan.ts'
import type { ReplicaLimits } from './faults/limits.ts'
import type { ChangeOptions } from './operations/changes.ts'
import type { UpgradeOptions } from './operations/upgrades.ts'
import type { Demands } from './workloads/demanding-machine.ts'

export type MachineKind = 'kv' | 'list' | 'print' | 'json'

export interface ClientOptions {
  readonly count: number
  /** The first this many clients have sessions; the others do not. */
  readonly withSession: number
  /** Requests that one client has in flight. */
  readonly window: number
  /** The average pause between two requests. */
  readonly thinkMs: number
  readonly operations: number
  /** A request without a response for this long is sent elsewhere, or abandoned if there is no session. */
  readonly timeoutMs: number
  /** The probability that a request goes to two replicas at once. */
  readonly hedge: number
  /** The probability that a session is expired before the next request. */
  readonly expire: number
  /** A command opens the sessions, as in the library; otherwise clients choose the names. */
  readonly opens: boolean
}

export interface KeyOptions {
  /** Per pool: the keys that transactions may span. */
  readonly pools: readonly number[]
  /** The probability of the first pool; the others share the rest. */
  readonly hot: number
  readonly reads: number
  readonly transactions: number
  /** New keys are used after this time, so that the history of a key does not grow without bound. */
  readonly rotateMs: number
}

/** See `StringClients`. */
export interface StringOptions {
  readonly clients: number
  readonly thinkMs: number
  /** How far the wall clock of each replica is off while it counts as right. */
  readonly wallOffMs: readonly number[]
  /** If present, further clients write sparse strings, under keys of up to this many bytes (`LongStrings`). */
  readonly longKeyBytes?: number
  /** Before anything else happens, a member is down for minutes, and the clocks drift apart. */
  readonly absence?: { readonly replica: number; readonly forMs: number }
}

export interface NetworkOptions {
  /** The base delay of each link is drawn from 0 to this. */
  readonly distanceMs: number
  /** How much farther replicas 0 and 1 are from each other. */
  readonly farMs: number
  readonly jitterMs: number
  readonly loss: number
  readonly duplicate: number
  /** False lets frames overtake each other. */
  readonly ordered: boolean
  /** Every message in a frame of its own. */
  readonly split: boolean
  /** The probability that a frame with a Commit is lost. */
  readonly lostCommit: number
  /** The probability that a PreAcceptOk is lost. */
  readonly lostOk: number
  /** How many bytes a link transmits in a ms; 0 for no limit. */
  readonly bytesPerMs: number
  /** A larger batch uses the bulk connection of its link. */
  readonly largeBytes: number
  /** A link with `congestedBytes` in flight is congested; one that exceeds the next limit is closed. */
  readonly congestedBytes: number
  readonly mostBufferedBytes: number
  /** The probability that a Recover is late, or lost, on its way to the coordinator of its instance. */
  readonly deaf: number
}

export interface DiskOptions {
  readonly minMs: number
  readonly maxMs: number
  /** Whether some of what was not synced survives a crash. */
  readonly keeps: boolean
}

/** When a replica is asked for a backup. */
export interface PlannedBackup {
  readonly atMs: number
  readonly replica: number
}

/**
 * Everything that a simulation does, drawn from its seed. It is plain data, so that a failing simulation can be stored
 * and reduced.
 */
export interface Options {
  readonly seed: number
  readonly replicas: number
  /** e: the number of crashes that the fast path tolerates. */
  readonly fastCrashes: number
  readonly machine: MachineKind
  /** If present, the list machine is a `DemandingMachine`. */
  readonly demands?: Demands
  /** How long faults are injected; then the cluster must come to rest. */
  readonly durationMs: number
  readonly timing: Timing
  readonly requestTimeoutMs: number
  readonly turnMs: number
  /** How much is executed in one turn, in the work of `Budget`; 1 for one command. */
  readonly workPerTurn: number
  /** How many of a replica's own instances may be unexecuted at a time. */
  readonly window: number
  /**
   * The reach of a row. If it is small, members that were down lag by more, and correct peers may briefly exceed it.
   */
  readonly slotsAhead: number
  /** The fraction of thrifty proposals; null if that depends on the conflicts. */
  readonly thrifty: number | null
  readonly clients: ClientOptions
  /** The limits of what sessions keep: small, so that they are reached. */
  readonly sessions: SessionLimits
  /** The TTL of sessions. It is far longer than a run, except where session names are never reused. */
  readonly sessionTtlMs: number
  readonly keys: KeyOptions
  /** Clients that use TTLs, scripts and users, if there are any. */
  readonly strings?: StringOptions
  /** Clients of the Redis port and of the client library, if there are any. */
  readonly applications?: ApplicationOptions
  /** The small limits of the replicas, by id modulo its length. If absent, all have the defaults. */
  readonly limits?: readonly ReplicaLimits[]
  /** The tiny shares of memory of the replicas, by id modulo its length. If absent, all have the defaults. */
  readonly shares?: readonly Shares[]
  /** Set by `acrossRegions`, so that a series can select such runs. */
  readonly isAcrossRegions?: true
  /** Whatever the conflicts are, each member asks for full forwarding for this long, then pauses as long, and so on. */
  readonly fullForwardingMs?: number
  /** If absent, the membership never changes. */
  readonly changes?: ChangeOptions
  /** If absent, all replicas run the same binary. */
  readonly upgrades?: UpgradeOptions
  readonly network: NetworkOptions
  readonly disk: DiskOptions
  /** The limits are small, so that every run takes checkpoints. */
  readonly checkpoints: CheckpointLimits
  /** How much longer it takes to release the state and to load a peer's checkpoint, in ms; 0 if absent. */
  readonly loadMs?: number
  /** The space that replicas keep free on their disks; null if they do not monitor it. */
  readonly space: SpaceLimits | null
  /** The rate of each replica's clock. */
  readonly clockRates: readonly number[]
  readonly faults: readonly Fault[]
  readonly backups: readonly PlannedBackup[]
  /** When each replica starts for the first time, in ms. */
  readonly firstStarts: readonly number[]
  /** Replicas that must come to rest without the others; all, or a majority. */
  readonly survivors: readonly number[]
  /** Whether the run is also replayed on `proof/order.model`. That changes nothing in it. */
  readonly conforms?: boolean
}

/** Several times as much as a journal grows between two checks of the free space. */
const SPACE_LIMITS: SpaceLimits = { nearlyFullBytes: 160 << 10, fullBytes: 128 << 10 }

/** Returns a separate random stream for each purpose, so that draws from one leave the others unchanged. */
export function stream(seed: number, name: string): Random {
  let hash = Math.imul(seed, 0x9e3779b1) ^ 0x5bd1e995
  for (let i = 0; i < name.length; i++) hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193)
  return new Random(hash ^ (hash >>> 15))
}

/** @param durationMs drawn if absent */
export function drawOptions(seed: number, durationMs?: number): Options {
  const random = stream(seed, 'options')
  // A duel has few interfering commands at a time, failing coordinators and eager recoveries, which makes rare cases
  // common.
  const duel = random.chance(0.5)
  const replicas = duel
    ? random.pick([3, 4, 5, 5, 5, 5, 7, 8])
    : random.pick([1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7, 8, 9])
  const lasting = durationMs ?? random.pick([2000, 5000, 5000, 10_000])
  const { fastCrashes, crashes } = quorums(replicas)
  const clients = { ...drawClients(random, lasting, duel), opens: stream(seed, 'openings').chance(0.5) }
  // Simulated batches are tiny. In half of the runs, all or many of them count as large.
  const largeBytes = stream(seed, 'transfers').pick([0, 100, LARGE_BATCH_BYTES, LARGE_BATCH_BYTES])
  const network = { ...drawNetwork(random, duel), ...drawBandwidth(stream(seed, 'bandwidth')), largeBytes, farMs: 0 }
  const disk = drawDisk(random)
  // A round trip and a write to both disks. With shorter timeouts no instance ever commits.
  const roundMs = 2 * (network.distanceMs + network.jitterMs + disk.maxMs)
  const space = stream(seed, 'space').chance(0.2) ? SPACE_LIMITS : null
  const scene = { replicas, crashes, durationMs: lasting, clients: clients.count, duel }
  const loads = stream(seed, 'loads')
  const loadMs = loads.pick([0, 30, 30, 200])
  const options: Options = {
    seed,
    replicas,
    fastCrashes: random.chance(0.7) ? fastCrashes : random.below(fastCrashes + 1),
    machine: random.pick(['kv', 'kv', 'kv', 'list', 'list', 'print']),
    durationMs: lasting,
    timing: { ...drawTiming(random, duel, roundMs), recordMs: stream(seed, 'records').pick([0, 1, 1, 20]) },
    thrifty: stream(seed, 'thrifty').pick([null, null, 0.5, 1]),
    requestTimeoutMs: Math.max(random.pick([300, 1000, 2000]), 8 * roundMs),
    turnMs: random.pick([0.01, 0.1, 1]),
    workPerTurn: drawWork(stream(seed, 'work')),
    window: stream(seed, 'window').pick([1, 2, 16, 16, 16, 16, 16, 16]),
    slotsAhead: MAX_SLOTS_AHEAD,
    clients,
    sessions: drawSessions(stream(seed, 'sessions')),
    sessionTtlMs: drawTtl(stream(seed, 'lifetime of sessions'), clients), // terms-ignore: seeds depend on this label.
    keys: drawKeys(random, duel),
    network,
    disk,
    checkpoints: drawCheckpoints(stream(seed, 'checkpoints')),
    loadMs,
    space,
    clockRates: Array.from({ length: replicas }, () => (random.chance(0.3) ? 0.7 + random.next() * 0.7 : 1)),
    faults: [
      ...drawFaults(stream(seed, 'faults'), scene),
      ...drawLongTurns(stream(seed, 'long turns'), scene),
      ...drawDirectoryFaults(stream(seed, 'directories'), replicas, lasting),
      ...drawCheckpointFaults(stream(seed, 'checkpoint faults'), scene),
      ...drawLoadFaults(loads, lasting, loadMs),
      ...(space === null ? [] : drawShortDisks(stream(seed, 'short disks'), scene, space)),
    ],
    backups: [],
    firstStarts: drawFirstStarts(stream(seed, 'first starts'), replicas, lasting),
    survivors: drawSurvivors(random, replicas),
  }
  if (stream(seed, 'relays').chance(0.02)) return withRelay(options)
  const backups = stream(seed, 'backups')
  return backups.chance(0.25) ? withBackups(options, backups) : options
}

/** Twice the size of a typical heartbeat, because a fast clock sends more of them. */
const HEARTBEAT_BYTES = 512

/**
 * Adds backups under hard conditions: replicas 0 and 1 are far from each other and near to the others, and a checkpoint
 * is often being written already.
 */
function withBackups(options: Options, random: Random): Options {
  const { replicas, durationMs, network, disk, checkpoints, timing, requestTimeoutMs, faults } = options
  const farMs = random.pick([50, 150])
  // Frames count as buffered until they arrive. Heartbeats alone must not congest the long link forever.
  const idleBytes = Math.ceil(farMs / timing.heartbeatMs) * HEARTBEAT_BYTES
  return {
    ...options,
    backups: drawBackups(random, replicas, durationMs),
    network: {
      ...network,
      farMs,
      distanceMs: Math.min(network.distanceMs, 5),
      jitterMs: Math.min(network.jitterMs, 1),
      congestedBytes: network.congestedBytes + idleBytes,
      mostBufferedBytes: network.mostBufferedBytes + idleBytes,
    },
    disk: { ...disk, maxMs: Math.min(disk.maxMs, disk.minMs + 2) },
    checkpoints: { ...checkpoints, bytesPerMs: 10 },
    timing: {
      ...timing,
      suspectMs: timing.suspectMs + 4 * farMs,
      // Otherwise a replica near to both would keep recovering instances that one of them is still coordinating.
      retryMs: Math.max(timing.retryMs, 2 * farMs),
      maxRetryMs: timing.maxRetryMs + 12 * farMs,
    },
    requestTimeoutMs: requestTimeoutMs + 16 * farMs,
    faults: random.chance(0.5) ? [] : faults,
  }
}

/** Draws backups of the two distant replicas, often several at a time. */
function drawBackups(random: Random, replicas: number, durationMs: number): PlannedBackup[] {
  const gapMs = random.pick([100, 400])
  const planned: PlannedBackup[] = []
  for (let atMs = 300; atMs < durationMs; atMs += 2 * random.next() * gapMs) {
    planned.push({ atMs, replica: random.below(Math.min(2, replicas)) })
  }
  return planned
}

/**
 * Returns a run in which the up-to-date members fail as soon as others are back. Of five members, two are down for
 * long, and two others crash when those return: either immediately, or when each of the returning ones has installed
 * the checkpoint of one of them. In that case each reaches no other member, and the fifth is partitioned away.
 *
 * @param awaitsInstalls whether the crashes wait for the installs; drawn if absent
 */
export function withRelay(options: Options, awaitsInstalls?: boolean): Options {
  const random = stream(options.seed, 'the relay')
  const ids = Array.from({ length: 5 }, (_, id) => ({ id, rank: random.next() })).sort((x, y) => x.rank - y.rank)
  const [a, b, c, d, e] = ids.map(({ id }) => id) as [number, number, number, number, number]
  const backMs = 1500 + 500 * random.next()
  const takes = awaitsInstalls ?? random.chance(0.7)
  const durationMs = backMs + (takes ? 2500 : 500)
  const pairs: readonly (readonly [number, number])[] = [
    [a, d],
    [b, c],
    [c, d],
    ...[a, b, c, d].map((x) => [x, e] as const),
  ]
  const cuts = pairs.flatMap(
    ([x, y]) =>
      [
        [x, y],
        [y, x],
      ] as const,
  )
  const afterTransfer: readonly Fault[] = [
    ...cuts.map(
      ([from, to]) => ({ atMs: backMs - 100, kind: 'cut', from, to, how: 'silent', forMs: durationMs }) as const,
    ),
    { atMs: backMs, kind: 'afterTransfer', senders: [a, b], receivers: [c, d], forMs: durationMs },
  ]
  return {
    ...options,
    replicas: 5,
    fastCrashes: 2,
    durationMs,
    timing: DEFAULT_TIMING,
    requestTimeoutMs: 1000,
    space: null,
    // The state is small, and soon smaller than the journal.
    machine: 'kv',
    disk: { ...options.disk, maxMs: options.disk.minMs + 0.1 },
    turnMs: 0.01,
    // The reach is so small that a member that is down lags by more.
    slotsAhead: 16,
    clients: { ...options.clients, count: 4, withSession: 4, window: 4, thinkMs: 20, operations: 400, timeoutMs: 700 },
    keys: { ...options.keys, pools: new Array(20).fill(1), hot: 0, transactions: 0, rotateMs: 1e6 },
    network: {
      ...options.network,
      ordered: true,
      distanceMs: 0.2,
      jitterMs: 1,
      loss: 0,
      lostCommit: 0,
      lostOk: 0,
      deaf: 0,
    },
    checkpoints: { ...options.checkpoints, minBytes: 100, sliceBytes: 1 << 20, bytesPerMs: 1000, longFactor: 0 },
    clockRates: ids.map(() => 1),
    firstStarts: ids.map(() => 0),
    faults: [
      ...[c, d].map((replica) => ({ atMs: 600, kind: 'crash', replica, forMs: backMs - 600 }) as const),
      ...(takes
        ? afterTransfer
        : [a, b].map((replica) => ({ atMs: backMs, kind: 'crash', replica, forMs: durationMs }) as const)),
    ],
    survivors: [c, d, e].sort((x, y) => x - y),
  }
}

/** In some runs the first starts come in any order, with delays. The bootstrap waits for the last one. */
function drawFirstStarts(random: Random, replicas: number, durationMs: number): number[] {
  if (random.chance(0.6)) return new Array(replicas).fill(0)
  return Array.from({ length: replicas }, () => Math.min(durationMs / 2, random.pick([0, 0, 20, 300, 1000])))
}

/** In a quarter of the runs batches are executed one command, or a few, at a time. */
function drawWork(random: Random): number {
  return random.chance(0.75) ? 1 << 30 : random.pick([1, 2 * COMMAND_WORK, 8 * COMMAND_WORK])
}

function drawClients(random: Random, durationMs: number, duel: boolean): Omit<ClientOptions, 'opens'> {
  const count = 1 + random.below(6)
  const thinkMs = duel ? random.pick([50, 400]) : random.pick([0, 5, 50, 200])
  return {
    count,
    withSession: random.chance(0.6) ? count : random.below(count + 1),
    window: random.pick([1, 1, 4, 16]),
    thinkMs,
    operations: Math.ceil(random.pick([20, 40, 80]) * Math.max(1, durationMs / 10_000)),
    timeoutMs: random.pick([200, 700, 2500]),
    hedge: random.pick([0, 0, 0.1]),
    expire: random.pick([0, 0.02]),
  }
}

function drawSessions(random: Random): SessionLimits {
  if (random.chance(0.4)) return SESSION_LIMITS
  return {
    bytes: random.pick([SESSION_LIMITS.bytes, 1000, 4000]),
    numbers: random.pick([SESSION_LIMITS.numbers, 10, 30]),
    sessions: random.pick([SESSION_LIMITS.sessions, 3, 8]),
    tombstones: SESSION_LIMITS.tombstones,
  }
}

/**
 * A TTL shorter than a run would legitimately let late duplicates be applied again, because sessions with client-chosen
 * names then reopen. Sessions that a command has opened do not.
 */
function drawTtl(random: Random, { opens }: ClientOptions): number {
  return opens && random.chance(0.4) ? random.pick([1200, 3000]) : SESSION_TTL_MS
}

function drawTiming(random: Random, duel: boolean, roundMs: number): Timing {
  if (!duel && random.chance(0.6)) return DEFAULT_TIMING
  const heartbeatMs = random.pick([20, 100])
  return {
    heartbeatMs,
    idleHeartbeatMs: 2 * heartbeatMs,
    lazyMs: random.pick([0, 50]),
    recordMs: DEFAULT_TIMING.recordMs,
    checkIntervalMs: random.pick([1, 10]),
    // A replica that is silent between two heartbeats is not gone.
    suspectMs: Math.max(random.pick([60, 450]), 2 * roundMs, 3 * heartbeatMs),
    retryMs: random.pick([5, 50, 300]),
    recoverMs: random.pick([1, 10, 60]),
    maxRetryMs: Math.max(random.pick([400, 2000]), 6 * roundMs),
    quorumTimeoutMs: random.pick([1, 20, 250]),
    askMs: random.pick([10, 100]),
  }
}

function drawKeys(random: Random, duel: boolean): KeyOptions {
  const pools = Array.from({ length: duel ? 1 : 1 + random.below(6) }, () => random.pick([1, 1, 2, 3]))
  return {
    pools,
    hot: random.pick([0, 0.5, 1]),
    reads: random.pick([0.1, 0.5]),
    transactions: random.pick([0, 0.2]),
    rotateMs: random.pick([1000, 5000]),
  }
}

function drawNetwork(random: Random, duel: boolean): Omit<NetworkOptions, keyof Bandwidth | 'farMs' | 'largeBytes'> {
  const lossy = random.chance(0.6)
  return {
    distanceMs: random.pick([0.2, 5, 40]),
    jitterMs: random.pick([0.1, 1, 10, 50]),
    loss: lossy ? random.pick([0.01, 0.05, 0.15]) : 0,
    duplicate: random.pick([0, 0.02, 0.1]),
    ordered: random.chance(0.4),
    split: random.chance(0.5),
    lostCommit: duel ? random.pick([0.2, 0.9]) : random.pick([0, 0, 0.2]),
    lostOk: duel ? random.pick([0, 0.5, 0.8, 0.9]) : 0,
    deaf: duel ? random.pick([0, 0.8, 1]) : 0,
  }
}

type Bandwidth = Pick<NetworkOptions, 'bytesPerMs' | 'congestedBytes' | 'mostBufferedBytes'>

/**
 * In an eighth of the runs links are so slow that frames queue; the limits in bytes are then as small as the frames.
 */
function drawBandwidth(random: Random): Bandwidth {
  if (random.chance(7 / 8))
    return { bytesPerMs: 0, congestedBytes: 256 << 10, mostBufferedBytes: MAX_BACKPRESSURE_BYTES }
  const congestedBytes = random.pick([1 << 10, 4 << 10])
  return {
    bytesPerMs: random.pick([5, 20, 100]),
    congestedBytes,
    mostBufferedBytes: congestedBytes * random.pick([2, 16]),
  }
}

function drawDisk(random: Random): DiskOptions {
  const minMs = random.pick([0.05, 0.2])
  return { minMs, maxMs: minMs + random.pick([0.1, 2, 20]), keeps: random.chance(0.7) }
}

function drawCheckpoints(random: Random): CheckpointLimits {
  const minBytes = random.pick([100, 500, 3000, 20_000])
  return {
    minBytes,
    // In a quarter of the runs, execution waits for the checkpoints.
    retainedBytes: minBytes === 3000 ? 1 : 1 << 30,
    sliceBytes: random.pick([1, 1000, 1 << 20]),
    sliceMs: 1,
    bytesPerMs: random.pick([10, 1000]),
    minInstances: random.pick([Number.POSITIVE_INFINITY, 20]),
    longFactor: 4,
  }
}

function drawSurvivors(random: Random, replicas: number): number[] {
  const all = Array.from({ length: replicas }, (_, id) => id)
  if (random.chance(0.5)) return all
  const ranked = all.map((id) => ({ id, rank: random.next() })).sort((a, b) => a.rank - b.rank)
  return ranked
    .slice(0, Math.floor(replicas / 2) + 1)
    .map(({ id }) => id)
    .sort((a, b) => a - b)
}
