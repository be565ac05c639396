import { FORMAT_VERSION, OLDEST_MEMBER_FORMAT } from '../../../src/core/protocol/cluster-version.ts'
import { quorums } from '../../../src/core/protocol/quorums.ts'
import { MAX_SLOTS_AHEAD } from '../../../src/core/protocol/ranges.ts'
import { DEFAULT_TIMING } from '../../../src/core/protocol/timing.ts'
import type { Random } from '../../support/random.ts'
import type { ApplicationOptions } from './applications/applications.ts'
import { drawChanges, drawClockFaults, drawSlews, type Fault } from './faults/fault-plan.ts'
import type { UpgradeOptions } from './operations/upgrades.ts'
import { type Options, stream } from './options.ts'
import { CAPABILITIES, type Capability } from './workloads/demanding-machine.ts'

/**
 * Adds members that are down for long, while the others take checkpoints often and keep little of their journals. This
 * causes many installs.
 */
export function withAbsences(options: Options): Options {
  const random = stream(options.seed, 'absences')
  const { durationMs, replicas, clients, checkpoints, network } = options
  const absences: Fault[] = []
  for (let atMs = 200; atMs < 0.8 * durationMs; atMs += durationMs * (0.05 + 0.3 * random.next())) {
    const forMs = durationMs * (0.1 + 0.5 * random.next())
    const replica = random.below(replicas)
    if (random.chance(0.5)) absences.push({ atMs, kind: 'crash', replica, forMs })
    else absences.push({ atMs, kind: 'partition', side: [replica], how: random.pick(['silent', 'closed']), forMs })
  }
  return {
    ...options,
    clients: { ...clients, operations: 4 * clients.operations, thinkMs: Math.min(clients.thinkMs, 50) },
    checkpoints: { ...checkpoints, minBytes: 100 },
    network: { ...network, lostCommit: Math.max(network.lostCommit, random.pick([0, 0.2])) },
    faults: [...options.faults, ...absences],
  }
}

/** Larger clusters take too long, and show no more. Members that join make them larger anyway. */
const MAX_INITIAL_MEMBERS = 5

/** Adds membership changes to half of the runs. */
export function withChanges(options: Options): Options {
  const { seed, durationMs, network, slotsAhead, strings, faults } = options
  const random = stream(seed, 'changes')
  if (network.farMs > 0 || slotsAhead < MAX_SLOTS_AHEAD || strings?.absence !== undefined || random.chance(0.3)) {
    return options
  }
  const replicas = Math.min(options.replicas, MAX_INITIAL_MEMBERS)
  const ofThese = <T>(all: readonly T[]) => all.slice(0, replicas)
  return {
    ...options,
    replicas,
    fastCrashes: Math.min(options.fastCrashes, quorums(replicas).fastCrashes),
    clockRates: ofThese(options.clockRates),
    firstStarts: ofThese(options.firstStarts),
    survivors: ofThese(options.clockRates).map((_, id) => id),
    changes: {
      backlogLimitBytes: random.pick([0, 1000]),
      rounds: random.pick([0, 0, 1, 3]),
      readMs: random.pick([0, 0, 0, 20]),
      readingMs: random.pick([0, 0, 6]),
      slowVersions: stream(options.seed, 'slow versions').pick([0, 0, 0.3]),
    },
    faults: [...faults, ...drawChanges(random, durationMs)],
  }
}

/** Adds a second binary to some of the runs with membership changes. Some of those skip releases. */
export function withUpgrades(options: Options): Options {
  const isDrawn = options.changes !== undefined && stream(options.seed, 'upgrades or not').chance(0.3)
  if (!isDrawn) return options
  const drawn = withTwoBinaries(options)
  const random = stream(options.seed, 'skipped releases')
  // The ports have no code for the formats that are not served, so they cannot play an earlier release.
  if (options.applications !== undefined || random.chance(0.5)) return drawn
  const fromFormat = OLDEST_MEMBER_FORMAT + random.below(FORMAT_VERSION - 1 - OLDEST_MEMBER_FORMAT)
  return { ...drawn, upgrades: { ...(drawn.upgrades as UpgradeOptions), fromFormat } }
}

/**
 * If messages are lost and replicas restart all the time, a cluster is seldom ready for the upgrade before the faults
 * end. So in most runs the operator waits, and the network is reliable: then the faults happen around the upgrade.
 */
export function withTwoBinaries(options: Options, restartsOften?: boolean): Options {
  const random = stream(options.seed, 'two programs')
  const [everyMs, afterMs] = [random.pick([100, 300]), random.pick([500, 1e9])]
  if (restartsOften ?? random.chance(0.2)) return { ...options, upgrades: { everyMs, afterMs, restartsOften: true } }
  const { network, disk } = options
  const [distanceMs, jitterMs] = [Math.min(network.distanceMs, 5), Math.min(network.jitterMs, 1)]
  return {
    ...options,
    upgrades: { everyMs: everyMs / 2, afterMs },
    network: { ...network, distanceMs, jitterMs, loss: 0, lostCommit: 0, lostOk: 0, deaf: 0 },
    disk: { ...disk, maxMs: Math.min(disk.maxMs, disk.minMs + 2) },
  }
}

/** Correct wall clocks differ by less than this. */
const CLOCKS_DIFFER_MS = 20

/** Locks are held for up to 1.5 s, and the bootstrap takes time, too. */
const LONGER_MS = 3000

/**
 * Partitions one member after the other for about as long as a lock is held, with no other faults. A request that the
 * member has just accepted is applied later, when the holder has continued at another member.
 */
function drawCutOffs(random: Random, replicas: number, durationMs: number): Fault[] {
  const faults: Fault[] = []
  for (let atMs = 500 + 1000 * random.next(); atMs < durationMs; atMs += 1500 + 500 * random.next()) {
    const forMs = 500 + 1000 * random.next()
    faults.push({ atMs, kind: 'partition', side: [random.below(replicas)], how: 'silent', forMs })
  }
  return faults
}

/**
 * Adds clients that use TTLs, sequences and scripts to most runs of the key-value store, while wall clocks are wrong
 * and machines sleep. Monotonic clocks are then nearly exact, as real ones are.
 */
export function withStrings(options: Options): Options {
  const { seed, replicas, machine, network } = options
  const random = stream(seed, 'strings')
  const durationMs = options.durationMs + LONGER_MS
  if (machine !== 'kv' || network.farMs > 0 || random.chance(0.3)) return options
  const strings = {
    ...options,
    durationMs,
    strings: {
      clients: 1 + random.below(5),
      thinkMs: random.pick([20, 50, 200]),
      wallOffMs: Array.from({ length: replicas }, () => random.below(CLOCKS_DIFFER_MS)),
    },
    clockRates: options.clockRates.map(() => 0.9999 + 0.0002 * random.next()),
    faults: random.chance(0.2)
      ? drawCutOffs(random, replicas, durationMs)
      : [...options.faults, ...drawClockFaults(random, replicas, durationMs)],
  }
  if (stream(seed, 'clocks that run apart').chance(0.1)) return withClocksApart(strings)
  const which = stream(seed, 'slews or no faults').next()
  if (which < 0.25 && replicas > 2) return withSlews(strings)
  return which > 0.85 ? withoutFaults(strings) : strings
}

/**
 * Adds clients of long keys and paged strings to the runs of {@link withStrings}. The limits of slow links and of
 * small disks are scaled to commands of a few bytes, so runs with those get none.
 *
 * The applications get none either. The strings have a few pages, so their trees stay shallow.
 */
export function withLongStrings(options: Options): Options {
  const { seed, strings, network, space } = options
  if (strings === undefined || network.bytesPerMs > 0 || space !== null) return options
  return { ...options, strings: { ...strings, longKeyBytes: stream(seed, 'long keys').pick([1025, 2048, 2049, 8192]) } }
}

/** Slews a minority of the clocks, instead of setting clocks wrong. */
export function withSlews(options: Options): Options {
  const { seed, replicas, durationMs, faults } = options
  const slews = drawSlews(stream(seed, 'slews'), replicas, durationMs)
  return { ...options, faults: [...faults.filter(({ kind }) => kind !== 'wrongClock'), ...slews] }
}

/**
 * Removes all faults and message loss. Then nothing exempts a replica that lacks the agreed time: neither its start nor
 * a membership change (see `TimeWatch`).
 */
export function withoutFaults(options: Options): Options {
  const network = { ...options.network, loss: 0, duplicate: 0, lostCommit: 0, lostOk: 0, deaf: 0, bytesPerMs: 0 }
  return { ...options, network, faults: [] }
}

/** The maximum rate by which NTP speeds up or slows down a clock. */
const FASTEST = 0.0005

/**
 * Starts with minutes in which one of three members is down, while the clocks of the two others drift apart. No clock
 * is also set wrong, because then no majority would agree. The network loses few messages: one that loses nine of ten
 * would not let the bootstrap complete in time.
 */
export function withClocksApart(options: Options): Options {
  const random = stream(options.seed, 'absence')
  const replica = random.below(3)
  const fastest = random.pick([-FASTEST, FASTEST])
  return {
    ...options,
    replicas: 3,
    fastCrashes: 1,
    survivors: [0, 1, 2],
    firstStarts: [0, 0, 0],
    timing: DEFAULT_TIMING,
    network: { ...options.network, lostCommit: 0, lostOk: 0, deaf: 0 },
    strings: {
      clients: 20,
      thinkMs: 50,
      wallOffMs: [0, 1, 2].map(() => random.below(CLOCKS_DIFFER_MS)),
      absence: { replica, forMs: 60_000 * random.pick([2 * random.next(), 10]) },
    },
    clockRates: [0, 1, 2].map((id) => 1 + (id === replica ? 0 : (id + 1) % 3 === replica ? fastest : -fastest)),
    faults: [],
  }
}

/**
 * Adds applications that use the Redis port and the client library to some runs. They get the clocks of {@link
 * withStrings}, so this variant comes after that one. Some runs of the list machine get JSON commands instead.
 */
export function withApplications(options: Options): Options {
  const random = stream(options.seed, 'with applications')
  if (options.machine === 'list' && random.chance(0.3)) {
    const { strings, ...json } = withStrings({ ...options, machine: 'kv' })
    if (strings === undefined || strings.absence !== undefined) return options
    const applications = {
      ...drawApplications(random),
      scenarios: ['streams', 'writes', 'transactions', 'timers'] as const,
    }
    return mostlyAvailable({ ...json, machine: 'json', applications }, random)
  }
  const { strings } = options
  if (strings === undefined || strings.absence !== undefined || random.chance(0.4)) return options
  // The applications take the place of most other clients, so that the run costs about as much.
  const few = { ...strings, clients: 1, thinkMs: 200 }
  const drawn = drawApplications(random)
  const atomic = stream(options.seed, 'atomic reads').chance(0.3) ? (['atomic'] as const) : []
  const followers = stream(options.seed, 'followers').chance(0.4) ? (['followers'] as const) : []
  const waiters = stream(options.seed, 'waiters').chance(0.2) ? (['waiters'] as const) : []
  const pops = stream(options.seed, 'pops').chance(0.3) ? (['pops'] as const) : []
  const bounded = stream(options.seed, 'bounded reads').chance(0.5) ? (['bounded'] as const) : []
  const mirrors = stream(options.seed, 'mirrors').chance(0.3) ? (['mirrors'] as const) : []
  const scenarios = [...drawn.scenarios, ...atomic, ...mirrors, ...followers, ...waiters, ...pops, ...bounded]
  const applications = { ...drawn, scenarios }
  return mostlyAvailable({ ...options, strings: few, applications }, random)
}

/**
 * Applications get little done where most messages are lost, so most of their runs have a better network. In all of
 * them, replicas are cut off for longer than their clients wait: what they have accepted is applied after the timeouts.
 */
function mostlyAvailable(options: Options, random: Random): Options {
  const { faults, replicas, durationMs, requestTimeoutMs } = options
  const isolations = [0.2, 0.6].map(
    (share): Fault => ({
      atMs: durationMs * (share + 0.2 * random.next()),
      kind: 'partition',
      side: [random.below(replicas)],
      how: 'silent',
      forMs: 1.2 * requestTimeoutMs,
    }),
  )
  const isolated = { ...options, faults: [...faults, ...isolations] }
  return random.chance(0.25) ? isolated : withBetterNetwork(isolated)
}

/** Bounds the losses and delays of the network, so that most requests complete. */
export function withBetterNetwork(options: Options): Options {
  const { network } = options
  const losses = {
    loss: Math.min(network.loss, 0.01),
    lostCommit: Math.min(network.lostCommit, 0.2),
    lostOk: 0,
    deaf: 0,
  }
  const delays = {
    distanceMs: Math.min(network.distanceMs, 5),
    jitterMs: Math.min(network.jitterMs, 10),
    bytesPerMs: 0,
  }
  return { ...options, network: { ...network, ...losses, ...delays } }
}

function drawApplications(random: Random): ApplicationOptions {
  const all = ['streams', 'writes', 'reads', 'transactions', 'queues', 'leases', 'local', 'messages'] as const
  return {
    redis: 2 + random.below(4),
    library: 2 + random.below(2),
    scenarios: random.chance(0.3) ? all : [random.pick(all), random.chance(0.4) ? 'streams' : random.pick(all)],
    thinkMs: random.pick([20, 100]),
    delayMs: random.pick([0.1, 1, 10]),
    breakMs: random.pick([0, 500, 3000]),
  }
}

/** No capability, each one in turn, and all. */
export const ABSENT_CAPABILITIES: readonly (readonly Capability[])[] = [
  [],
  ...CAPABILITIES.map((name) => [name]),
  CAPABILITIES,
]

/** Gives half of the runs of the list machine a demanding one. It comes after {@link withApplications}. */
export function withDemands(options: Options): Options {
  const random = stream(options.seed, 'demands or not')
  return options.machine === 'list' && random.chance(0.5)
    ? demanding(options, random.pick(ABSENT_CAPABILITIES))
    : options
}

export function demanding(options: Options, absent: readonly Capability[]): Options {
  return { ...options, machine: 'list', demands: { absent, isOneChunk: stream(options.seed, 'chunks').chance(0.3) } }
}
