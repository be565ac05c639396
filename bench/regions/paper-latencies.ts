import { loadEngine } from '../../src/core/engine/load.ts'
import { DEFAULT_TIMING } from '../../src/core/protocol/timing.ts'
import { Epaxos } from '../../src/tools/planner/epaxos.ts'
import { type Latency, measure } from '../../src/tools/planner/load.ts'
import { mencius, multiPaxos } from '../../src/tools/planner/other-protocols.ts'
import { type Protocol, World } from '../../src/tools/planner/world.ts'

/** At each site ten clients wrote, one write at a time each. */
export const CLIENTS = 10

export interface Experiment {
  readonly sites: readonly string[]
  readonly roundTripMs: readonly (readonly number[])[]
  readonly series: readonly Series[]
}

/** One line of the paper's figures. */
interface Series {
  readonly what: string
  readonly run: 'EPaxos' | 'Multi-Paxos' | 'Mencius'
  readonly conflicts: number
  readonly latency: 'committed' | 'acknowledged'
  /** The paper's figures for each site: the median in ms, and the 99th percentile where given. */
  readonly paper: readonly string[]
}

/** Our latencies for one series, by site. */
export interface Repeated {
  readonly here: readonly Latency[]
  /**
   * The latencies if coordinators did not wait for responses that may still save a round trip; null if they are equal.
   */
  readonly hasty: readonly Latency[] | null
}

/** The Multi-Paxos leader. */
const LEADER = 'California'

/**
 * The latencies of the paper (SOSP'13, on EC2), and the round trips in ms. It names those of three sites. The others
 * follow from its medians: that of Multi-Paxos at a site is the leader's own plus a round trip (Oregon and Japan to
 * California); that of EPaxos without conflicts is the round trip to the second nearest site (the others to Oregon).
 * Japan to Virginia and to Ireland are estimates: no quorum without conflicts is that wide.
 */
export const EXPERIMENTS: readonly Experiment[] = [
  {
    sites: ['Virginia', 'California', 'Ireland'],
    roundTripMs: [
      [0, 85, 90],
      [85, 0, 156],
      [90, 156, 0],
    ],
    series: [
      {
        what: 'EPaxos, all conflict: decided',
        run: 'EPaxos',
        conflicts: 100,
        latency: 'committed',
        paper: ['88 (107)', '88 (100)', '94 (95)'],
      },
      {
        what: 'EPaxos, all conflict: executed',
        run: 'EPaxos',
        conflicts: 100,
        latency: 'acknowledged',
        paper: ['125–139', '125–139', '125–139'],
      },
      {
        what: 'Multi-Paxos, leader in California',
        run: 'Multi-Paxos',
        conflicts: 0,
        latency: 'committed',
        paper: ['174 (203)', '88 (111)', '253 (256)'],
      },
      {
        what: 'Mencius: decided',
        run: 'Mencius',
        conflicts: 0,
        latency: 'committed',
        paper: ['88–95', '87–162', '95–96'],
      },
    ],
  },
  {
    sites: ['Virginia', 'California', 'Oregon', 'Japan', 'Ireland'],
    roundTripMs: [
      [0, 85, 81, 170, 90],
      [85, 0, 22, 126, 156],
      [81, 22, 0, 135, 151],
      [170, 126, 135, 0, 250],
      [90, 156, 151, 250, 0],
    ],
    series: [
      {
        what: 'EPaxos, no conflicts: decided',
        run: 'EPaxos',
        conflicts: 0,
        latency: 'committed',
        paper: ['81 (102)', '78 (94)', '81 (95)', '135 (166)', '151 (184)'],
      },
      {
        what: 'EPaxos, 2 % conflict: decided',
        run: 'EPaxos',
        conflicts: 2,
        latency: 'committed',
        paper: ['81 (162)', '78 (155)', '81 (159)', '135 (271)', '151 (303)'],
      },
      {
        what: 'EPaxos, all conflict: decided',
        run: 'EPaxos',
        conflicts: 100,
        latency: 'committed',
        paper: ['163 (210)', '155 (195)', '163 (182)', '265 (328)', '303 (383)'],
      },
      {
        what: 'EPaxos, all conflict: executed',
        run: 'EPaxos',
        conflicts: 100,
        latency: 'acknowledged',
        paper: ['304–319', '304–319', '304–319', '304–319', '304–319'],
      },
      {
        what: 'Multi-Paxos, leader in California',
        run: 'Multi-Paxos',
        conflicts: 0,
        latency: 'committed',
        paper: ['170 (212)', '85 (108)', '107 (155)', '211 (243)', '251 (286)'],
      },
    ],
  },
]

/** Repeats a measurement of the paper on simulated links, without disks, as there. */
export async function repeat(
  { sites, roundTripMs }: Experiment,
  { run, conflicts, latency }: Series,
  clients = CLIENTS,
): Promise<Repeated> {
  const engines = await Promise.all(sites.map(() => loadEngine({ replicas: sites.length })))
  const leader = sites.indexOf(LEADER)
  const places = sites.map((_, site) =>
    run === 'Multi-Paxos'
      ? { site: leader, roundTripToSiteMs: roundTripMs[site]?.[leader] as number }
      : { site, roundTripToSiteMs: 0 },
  )
  const latencies = (make: (world: World) => Protocol) => {
    const world = new World({ roundTripMs, flushMs: 0 })
    return measure(world, make(world), { locations: places, clients, conflicts }).map((one) => one[latency])
  }
  // As in the paper, the coordinator asks all replicas and does not wait for late responses.
  const plain = { timing: { ...DEFAULT_TIMING, quorumTimeoutMs: 0 }, isThrifty: () => false }
  return {
    here: latencies((world) => {
      if (run === 'Multi-Paxos') return multiPaxos(world)
      return run === 'Mencius' ? mencius(world) : new Epaxos(world, engines)
    }),
    hasty: run === 'EPaxos' && conflicts > 0 ? latencies((world) => new Epaxos(world, engines, plain)) : null,
  }
}
