import type { Cut } from '../../../../src/testing/memory/memory-links.ts'
import type { Random } from '../../../support/random.ts'
import type { Stage } from '../cluster/replica-run.ts'
import type { SpaceLimits } from '../cluster/simulated-space.ts'
import { MAX_SLEW } from './slew.ts'

interface Planned {
  readonly atMs: number
}

/** What goes wrong, when, and for how long. */
export type Fault = Planned &
  (
    | { readonly kind: 'crash'; readonly replica: number; readonly forMs: number }
    /** The replica crashes at its next PreAccept, or its next Commit in ballot 0. */
    | {
        readonly kind: 'crashSending'
        readonly replica: number
        readonly messageType: 'preAccept' | 'commit'
        readonly afterMs: number
        readonly forMs: number
      }
    /** Some replicas propose interfering commands at once, and soon some of them crash. */
    | {
        readonly kind: 'duel'
        readonly proposers: readonly number[]
        readonly silent: readonly number[]
        readonly afterMs: number
        readonly forMs: number
      }
    /** The senders crash as soon as the receivers have durably installed their checkpoints. */
    | {
        readonly kind: 'afterTransfer'
        readonly senders: readonly number[]
        readonly receivers: readonly number[]
        readonly forMs: number
      }
    /** All replicas crash at once. */
    | { readonly kind: 'blackout'; readonly forMs: number }
    /** With `isCommand`, the process is not stopped but busy with a long command, whose time it discounts. */
    | { readonly kind: 'pause'; readonly replica: number; readonly forMs: number; readonly isCommand?: boolean }
    /** Repeated turns that take longer than the peers' failure detection timeout. */
    | {
        readonly kind: 'longTurns'
        readonly replica: number
        readonly turnMs: number
        readonly gapMs: number
        readonly times: number
      }
    | {
        readonly kind: 'cut'
        readonly from: number
        readonly to: number
        readonly how: Cut
        readonly forMs: number
      }
    | { readonly kind: 'partition'; readonly side: readonly number[]; readonly how: Cut; readonly forMs: number }
    /** The replica restarts with an empty disk, which must be refused, and later with its own disk. */
    | { readonly kind: 'amnesia'; readonly replica: number; readonly forMs: number }
    | { readonly kind: 'slowDisk'; readonly replica: number; readonly addedMs: number; readonly forMs: number }
    | { readonly kind: 'fullDisk'; readonly replica: number; readonly forMs: number }
    /** Another process fills the replica's disk, except for `leavesBytes`. */
    | { readonly kind: 'shortDisk'; readonly replica: number; readonly leavesBytes: number; readonly forMs: number }
    /**
     * The replica restarts with a corrupt value in its journal, which must be detected, and later with the intact
     * journal. `value` and `bit` are in [0, 1).
     */
    | {
        readonly kind: 'corruptJournal'
        readonly replica: number
        readonly torn: boolean
        readonly value: number
        readonly bit: number
        readonly forMs: number
      }
    /** The replica restarts with a corrupt checkpoint, which must be detected, and later with the intact one. */
    | { readonly kind: 'corruptCheckpoint'; readonly replica: number; readonly forMs: number }
    /** All checkpoint writes fail. */
    | { readonly kind: 'fullCheckpoints'; readonly replica: number; readonly forMs: number }
    /** A copy of the replica's directory is started while its process is suspended; then the process resumes. */
    | { readonly kind: 'copyBeside'; readonly replica: number; readonly forMs: number }
    /** The replica restarts on an older copy of its directory, and later on its own. */
    | { readonly kind: 'copyBack'; readonly replica: number; readonly forMs: number }
    /** A member of another cluster dials the members, under the replica's id. */
    | { readonly kind: 'foreign'; readonly replica: number; readonly forMs: number }
    | { readonly kind: 'jump'; readonly replica: number; readonly byMs: number }
    /** The replica's wall clock is set wrong, and later corrected. */
    | { readonly kind: 'wrongClock'; readonly replica: number; readonly offMs: number; readonly forMs: number }
    /** Both of the replica's clocks gain `rate` of the time for `forMs`, and then lose it again. */
    | { readonly kind: 'slew'; readonly replica: number; readonly rate: number; readonly forMs: number }
    /** The replica's machine is suspended, and its monotonic clock stands still. */
    | { readonly kind: 'sleep'; readonly replica: number; readonly forMs: number }
    /** The replica is asked to change the membership; `member` selects the one that leaves. */
    | {
        readonly kind: 'change'
        readonly what: 'add' | 'remove' | 'replace'
        readonly replica: number
        readonly member: number
        readonly force: boolean
      }
    /** The replica loses its disk permanently, restarts with an empty one, and replaces its former self. */
    | { readonly kind: 'loseDisk'; readonly replica: number }
    /** The cluster is read-only for a while, in separate epochs. */
    | { readonly kind: 'endWrites'; readonly forMs: number }
    /**
     * Hits the next replica that reaches this stage. `crashAll` hits all replicas, `change` another one.
     */
    | {
        readonly kind: 'atStage'
        readonly stage: Stage
        readonly what: 'crash' | 'crashAll' | 'fullCheckpoints' | 'change' | 'failLoads'
        readonly afterMs: number
        readonly forMs: number
      }
    /** A client crashes, and restarts without knowing what it requested. */
    | { readonly kind: 'clientEnds'; readonly client: number }
  )

export type FaultKind = Fault['kind']

export const FAULT_KINDS: readonly FaultKind[] = [
  'crash',
  'crashSending',
  'duel',
  'blackout',
  'pause',
  'longTurns',
  'cut',
  'partition',
  'amnesia',
  'slowDisk',
  'fullDisk',
  'corruptJournal',
  'jump',
  'clientEnds',
]

/** Faults that are drawn in some runs only; see {@link drawShortDisks}. */
export const SPACE_FAULT_KINDS = ['shortDisk'] as const satisfies FaultKind[]

/** See {@link drawCheckpointFaults}. */
export const CHECKPOINT_FAULT_KINDS = ['corruptCheckpoint', 'fullCheckpoints'] as const satisfies FaultKind[]

/** See {@link drawClockFaults}. */
export const CLOCK_FAULT_KINDS = ['wrongClock', 'sleep'] as const satisfies FaultKind[]

/** See {@link drawChanges}. */
export const CHANGE_KINDS = ['change', 'loseDisk', 'endWrites', 'atStage'] as const satisfies FaultKind[]

type RareKind =
  | 'shortDisk'
  | 'slew'
  | (typeof CHECKPOINT_FAULT_KINDS)[number]
  | (typeof CLOCK_FAULT_KINDS)[number]
  | (typeof CHANGE_KINDS)[number]
/** The kinds that {@link drawFault} produces. */
type DrawnKind = Exclude<FaultKind, 'afterTransfer' | 'longTurns' | RareKind>
const DRAWN_KINDS = FAULT_KINDS.filter((kind): kind is DrawnKind => kind !== 'longTurns')
/** Faults of data directories, besides losing one. */
export const DIRECTORY_FAULT_KINDS = ['copyBeside', 'copyBack', 'foreign'] as const satisfies FaultKind[]

interface Scene {
  readonly replicas: number
  readonly crashes: number
  readonly durationMs: number
  readonly clients: number
  readonly duel: boolean
}

/** A plan over the whole safety phase: some kinds of faults, at random times. */
export function drawFaults(random: Random, scene: Scene): Fault[] {
  const usual = 0.35
  const kinds = DRAWN_KINDS.filter((kind) => random.chance(scene.duel && kind === 'duel' ? 1 : usual))
  const gapMs = random.pick([400, 1000, 3000])
  const faults: Fault[] = []
  if (kinds.length === 0) return faults
  for (let atMs = 300; atMs < scene.durationMs; atMs += 2 * random.next() * gapMs) {
    const duels = scene.duel && random.chance(0.5)
    faults.push(drawFault(random, duels ? 'duel' : random.pick(kinds), atMs, scene))
  }
  return faults
}

/** Draws long turns for one replica, in some runs. It has its own stream, so that all other faults stay unchanged. */
export function drawLongTurns(random: Random, scene: Scene): Fault[] {
  if (!random.chance(0.15)) return []
  const turnMs = random.pick([500, 800, 1500])
  const times = Math.floor(scene.durationMs / 2000)
  const atMs = 300 + random.next() * 500
  return [
    { atMs, kind: 'longTurns', replica: random.below(scene.replicas), turnMs, gapMs: random.pick([50, 300]), times },
  ]
}

/**
 * Draws disks with so little free space that a replica refuses writes, and soon stops participating.
 *
 * @param limits the space that replicas keep free
 */
export function drawShortDisks(random: Random, scene: Scene, limits: SpaceLimits): Fault[] {
  const { nearlyFullBytes, fullBytes } = limits
  const faults: Fault[] = []
  const all = random.chance(0.2)
  for (let atMs = 300 + 1000 * random.next(); atMs < scene.durationMs; atMs += 3000 * random.next()) {
    const leavesBytes = random.pick([nearlyFullBytes - 1, fullBytes + 2000, fullBytes + 8000, fullBytes])
    const forMs = random.pick([300, 1000, 3000])
    const replicas = all ? Array.from({ length: scene.replicas }, (_, id) => id) : [random.below(scene.replicas)]
    for (const replica of replicas) faults.push({ atMs, kind: 'shortDisk', replica, leavesBytes, forMs })
  }
  return faults
}

/** A process resumes beside its copy only this long after it was suspended. */
const NOTICED_MS = 1600

/** Faults of checkpoints, in some runs. */
export function drawCheckpointFaults(random: Random, { replicas, durationMs }: Scene): Fault[] {
  const faults: Fault[] = []
  for (const kind of CHECKPOINT_FAULT_KINDS) {
    if (!random.chance(0.25)) continue
    for (let i = 0; i <= random.below(3); i++) {
      const atMs = 300 + (durationMs - 300) * random.next()
      faults.push({ atMs, kind, replica: random.below(replicas), forMs: random.pick([20, 300, 1000]) })
    }
  }
  return faults
}

/** Draws membership changes, one at a time or two concurrently, and crashes in the middle of them. */
export function drawChanges(random: Random, durationMs: number): Fault[] {
  const faults: Fault[] = []
  const any = () => random.below(1 << 16)
  if (random.chance(0.3)) {
    faults.push({ atMs: random.next() * durationMs, kind: 'endWrites', forMs: 3000 * random.next() })
  }
  for (let atMs = 200; atMs < durationMs; atMs += 1000 * random.next()) {
    // Two changes of the same kind are requested at the same time.
    const what = random.pick(['add', 'remove', 'replace'] as const)
    for (let i = random.chance(0.4) ? 2 : 1; i > 0; i--) {
      faults.push({ atMs, kind: 'change', what, replica: any(), member: any(), force: random.chance(0.1) })
    }
    if (random.chance(0.15)) faults.push({ atMs: atMs + 500 * random.next(), kind: 'loseDisk', replica: any() })
    if (random.chance(0.6)) continue
    const stage = random.pick(['closes', 'has closed', 'fetches', 'rolls over', 'leaves'] as const)
    const afterMs = random.next() * (stage === 'has closed' ? 0.5 : 5)
    const forMs = random.pick([20, 200, 1000, 3000])
    // A closing checkpoint is short, so a full disk only hits it if it is aimed at it.
    const usual = stage === 'closes' ? 'fullCheckpoints' : 'crash'
    const then = random.pick(['crash', usual, 'crashAll', 'fullCheckpoints', 'change'] as const)
    faults.push({ atMs, kind: 'atStage', stage, what: then, afterMs, forMs })
  }
  return faults
}

/** Draws crashes and failures for replicas that load the checkpoint of a peer, which takes at least `loadMs`. */
export function drawLoadFaults(random: Random, durationMs: number, loadMs: number): Fault[] {
  const faults: Fault[] = []
  for (let atMs = 0; atMs < durationMs && random.chance(0.8); atMs += 2000 * random.next()) {
    const what = random.pick(['crash', 'crash', 'crashAll', 'failLoads'] as const)
    const forMs = random.pick([20, 200, 1000])
    faults.push({ atMs, kind: 'atStage', stage: 'loads', what, afterMs: random.next() * loadMs, forMs })
  }
  return faults
}

const HOUR_MS = 3_600_000

/**
 * Draws clock faults for one replica at a time. A majority of the wall clocks stays right, so none is set wrong with
 * fewer than three replicas.
 */
export function drawClockFaults(random: Random, replicas: number, durationMs: number): Fault[] {
  const kinds = CLOCK_FAULT_KINDS.filter((kind) => random.chance(0.5) && (kind === 'sleep' || replicas > 2))
  const faults: Fault[] = []
  if (kinds.length === 0) return faults
  for (let atMs = 300 + 500 * random.next(); atMs < durationMs; atMs += 200 + 800 * random.next()) {
    const replica = random.below(replicas)
    const forMs = random.pick([100, 500, 1500])
    if (random.pick(kinds) === 'sleep') faults.push({ atMs, kind: 'sleep', replica, forMs })
    else faults.push({ atMs, kind: 'wrongClock', replica, forMs, offMs: random.pick([700, -700, HOUR_MS, -HOUR_MS]) })
    atMs += forMs
  }
  return faults
}

/** Slews the clocks of a minority of the replicas. In half of the plans, another replica is down meanwhile. */
export function drawSlews(random: Random, replicas: number, durationMs: number): Fault[] {
  const first = random.below(replicas)
  const count = replicas >= 5 && random.chance(0.5) ? 2 : 1
  const faults = Array.from({ length: count }, (_, i): Fault => {
    const rate = MAX_SLEW * random.pick([1, -1]) * random.pick([1, 1, random.next()])
    const atMs = 500 + 1000 * random.next()
    return { atMs, kind: 'slew', replica: (first + i) % replicas, rate, forMs: random.pick([0.4, 1]) * durationMs }
  })
  if (random.chance(0.5)) return faults
  const replica = (first + count) % replicas
  return [...faults, { atMs: 500 + 1500 * random.next(), kind: 'crash', replica, forMs: durationMs }]
}

/** Draws disks that are lost during the bootstrap or several at a time, directory copies, and foreign replicas. */
export function drawDirectoryFaults(random: Random, replicas: number, durationMs: number): Fault[] {
  const faults: Fault[] = []
  if (replicas === 1) return faults
  const any = () => random.below(replicas)
  if (random.chance(0.3)) {
    for (let i = 0; i <= random.below(3); i++) {
      const atMs = 1 + 600 * random.next()
      faults.push({ atMs, kind: 'amnesia', replica: any(), forMs: random.pick([5, 50, 300, 1000]) })
    }
  }
  if (random.chance(0.25)) {
    const atMs = durationMs * (0.2 + 0.6 * random.next())
    const forMs = random.pick([200, 1000, 3000])
    for (let replica = 0; replica < replicas; replica++) {
      if (random.chance(0.6)) faults.push({ atMs: atMs + 50 * random.next(), kind: 'amnesia', replica, forMs })
    }
  }
  for (const kind of DIRECTORY_FAULT_KINDS) {
    if (!random.chance(0.3)) continue
    for (let i = 0; i <= random.below(3); i++) {
      const lastMs = kind === 'copyBeside' ? Math.max(500, durationMs - NOTICED_MS) : durationMs
      const atMs = 300 + (lastMs - 300) * random.next()
      faults.push({ atMs, kind, replica: any(), forMs: random.pick([300, 1000, 2000]) })
    }
  }
  return faults
}

function drawFault(random: Random, kind: DrawnKind, atMs: number, scene: Scene): Fault {
  const replica = random.below(scene.replicas)
  const forMs = random.pick([20, 200, 1000, 3000])
  const how = random.pick(['closed', 'silent'] as const)
  switch (kind) {
    case 'pause':
      return { atMs, kind, replica, forMs, isCommand: how === 'silent' }
    case 'crash':
    case 'amnesia':
    case 'fullDisk':
    case 'copyBeside':
    case 'copyBack':
    case 'foreign':
      return { atMs, kind, replica, forMs }
    case 'crashSending': {
      const messageType = random.pick(['preAccept', 'preAccept', 'commit'] as const)
      return { atMs, kind, replica, messageType, afterMs: random.pick([0, 1, 5, 30]), forMs }
    }
    case 'duel': {
      const ranked = Array.from({ length: scene.replicas }, (_, id) => ({ id, rank: random.next() }))
      const ids = ranked.sort((x, y) => x.rank - y.rank).map(({ id }) => id)
      const silent = ids.slice(0, Math.max(1, scene.crashes - random.below(2)))
      // One proposer crashes, and one or two survive.
      const proposers = [ids[0] as number, ...ids.slice(-1 - random.below(2))]
      return { atMs, kind, proposers, silent, afterMs: random.pick([1, 5, 30, 100]), forMs: 1000 + forMs }
    }
    case 'blackout':
      return { atMs, kind, forMs: Math.min(forMs, 1000) }
    case 'cut':
      return { atMs, kind, from: replica, to: random.below(scene.replicas), how, forMs }
    case 'partition': {
      const side = Array.from({ length: scene.replicas }, (_, id) => id).filter(() => random.chance(0.5))
      return { atMs, kind, side, how, forMs }
    }
    case 'slowDisk':
      return { atMs, kind, replica, addedMs: random.pick([5, 50, 500]), forMs }
    case 'corruptJournal':
      return { atMs, kind, replica, torn: random.chance(0.5), value: random.next(), bit: random.next(), forMs }
    case 'jump':
      return { atMs, kind, replica, byMs: random.pick([50, 1000, 20_000]) }
    case 'clientEnds':
      return { atMs, kind, client: random.below(scene.clients) }
  }
}
