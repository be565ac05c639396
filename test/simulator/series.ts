import { MessageType } from '../../src/consensus/protocol/messages.ts'
import { ENDS } from '../consensus/protocol/explore/steps.ts'
import type { EngineMaker } from '../support/clusters/engine-makers.ts'
import { UPGRADED } from './checks/epochs.ts'
import { Violation } from './checks/violation.ts'
import { Counters } from './counters.ts'
import {
  CHANGE_KINDS,
  CHECKPOINT_FAULT_KINDS,
  CLOCK_FAULT_KINDS,
  DIRECTORY_FAULT_KINDS,
  FAULT_KINDS,
  SPACE_FAULT_KINDS,
} from './faults/fault-plan.ts'
import { drawOptions, type Options } from './options.ts'
import { Simulation, type SimulationOutcome } from './simulation.ts'

/** Message types that are always sent, and those that only some variants send. */
const UNSENT = ['heartbeat', 'logAsk', 'logEntry', 'logEnd', 'notice', 'forward']
const SENT = Object.keys(MessageType).filter((name) => !UNSENT.includes(name))

/** The rare paths that only `StringClients` reach, and the faults that come with them. */
export const STRING_PATHS: readonly string[] = [
  'locks taken',
  'locks extended',
  'locks extended again',
  'locks released',
  'scripts done',
  'scripts rolled back',
  'watched keys unchanged',
  'watched keys changed',
  'changes of users',
  'changes of users that came too late',
  'refused: clock',
  'minutes without a member',
  'fault slew',
  ...CLOCK_FAULT_KINDS.map((kind) => `fault ${kind}`),
]

/** The rare paths that only `Applications` reach. */
export const APPLICATION_PATHS: readonly string[] = [
  'Redis commands in order',
  'Redis error UNKNOWN',
  'Redis error LOADING',
  'Redis error NOSCRIPT',
  'pipelined reads that overlap both writes',
  'MULTI without the time',
  'EXEC done under WATCH',
  'EXEC aborted by WATCH',
  'named scripts on a hash tag',
  'jobs delivered',
  'jobs put back',
  'blocked clients woken',
  'message notice',
  'library writes in order',
  'library requests refused: clock',
  'library requests refused: not_ready',
  'library connections lost with requests in flight',
  'library results replayed from a session',
  'library locks taken',
  'library locks lost',
  'calls of a jsonMachine',
]

/** The rare paths that are only reached with small limits. */
export const LIMIT_PATHS: readonly string[] = [
  ...['work', 'reply', 'growth', 'order'].map((reason) => `groups halted: ${reason}`),
  ...['work', 'memory', 'reply', 'growth'].map((resource) => `commands refused: ${resource}`),
  'responses with deferred commands',
]

/** The rare paths that are only reached across regions. */
export const REGION_PATHS: readonly string[] = [
  'message forward',
  'commands forwarded',
  'own copies of forwarded batches',
  'groups behind another of their connection',
]

/** The rare paths that are only reached with membership changes. */
export const CHANGE_PATHS: readonly string[] = [
  'epochs closed by the own checkpoint',
  "epochs entered by a peer's checkpoint",
  'epochs jumped over',
  'crashes between closing and the next epoch',
  'closing checkpoints that a crash interrupts',
  'closing checkpoints that a full disk refuses',
  'restarts that execute the epoch before once more',
  'void commands carried',
  'reads carried',
  'one of two changes at a time is refused',
  'members with lost disks that were replaced',
  'changes that some miss before others crash',
  'learners that crash while they fetch',
  'learners that replicate the state',
  'learners that join with the replicated state',
  'removed replicas that start again, and leave',
  'removed replicas that learn it late',
  'rollovers',
  'a rollover while another change is proposed',
  'read-only epochs',
  'refused: read_only',
  ...CHANGE_KINDS.map((kind) => `fault ${kind}`),
  ...['logAsk', 'logEntry', 'logEnd'].map((name) => `message ${name}`),
]

/** The paths that a series must reach. A series that misses one has not tested what it claims to. */
export const RARE_PATHS: readonly string[] = [
  ...[UPGRADED, 'upgraded binaries', 'binaries that roll back', 'binaries that cannot roll back'],
  'binaries that roll back between the two steps',
  'fast',
  'slow',
  'recovered',
  ...ENDS,
  'no-ops decided',
  'proposed again',
  'reads without the log',
  'reads that waited',
  'reads that waited for an unknown payload',
  'reads: timedOut',
  'reads: abandoned',
  'min reads',
  'stale reads',
  'stale reads with an age',
  'components > 1',
  'blocked executions',
  'turns that end within a component',
  'refused: busy',
  'links behind',
  'links closed by their backlog',
  'duplicates',
  'frames lost',
  'restarts',
  'instances truncated',
  'false suspicions',
  'requests sent again',
  'outcomes unknown',
  'results replayed from a session',
  'refused by a closed session',
  'sessions opened by a command',
  'sessions whose results a sweep dropped',
  'sessions cut by a sweep',
  'sessions expired by a sweep',
  'ticks of sessions',
  'sessions that aged',
  'responses without the result',
  'outcomes lost in a sweep',
  'coordinators crashed while sending',
  'stopped: refused_by_peers',
  'stopped: corrupt',
  'stopped: storage',
  'histories searched',
  'bootstraps delayed',
  'bootstraps that never complete',
  'amnesiacs before the bootstrap',
  'copies refused',
  'copies beside a process',
  'foreign replicas refused',
  'refused: disk_full',
  'disks: full',
  'disks: space',
  'checkpoints taken',
  'checkpoints abandoned',
  'checkpoints that a crash interrupts',
  'checkpoints read',
  'checkpoints found corrupt',
  'checkpoints installed',
  'backups',
  'two senders crashed after installs',
  'votes of members that lag beyond the reach',
  ...[...FAULT_KINDS, ...DIRECTORY_FAULT_KINDS, ...SPACE_FAULT_KINDS, ...CHECKPOINT_FAULT_KINDS].map(
    (kind) => `fault ${kind}`,
  ),
  ...SENT.map((name) => `message ${name}`),
  ...STRING_PATHS,
  ...CHANGE_PATHS,
  ...APPLICATION_PATHS,
  ...LIMIT_PATHS,
  ...REGION_PATHS,
]

/** Runs the options with each engine, which must give the same trace. */
export async function runWith(options: Options, engines: readonly EngineMaker[]): Promise<SimulationOutcome> {
  let first: SimulationOutcome | null = null
  for (const engine of engines) {
    const outcome = await new Simulation(options, engine).run()
    if (first !== null && outcome.traceHash !== first.traceHash) {
      const what = `trace ${first.traceHash} with one engine, ${outcome.traceHash} with the other`
      return { ...outcome, failure: outcome.failure ?? new Violation('Engines', what) }
    }
    first = outcome
    if (first.failure !== null) break
  }
  return first as SimulationOutcome
}

/** Sums up many simulations. */
export class Series {
  readonly counters = new Counters()
  readonly failures: SimulationOutcome[] = []
  runs = 0
  events = 0
  virtualMs = 0
  readonly #engines: readonly EngineMaker[]
  readonly #durationMs: number | undefined
  readonly #altered: (options: Options) => Options

  /**
   * @param durationMs the length of each safety phase; drawn from the seed if absent
   * @param altered transforms the options that the seed draws
   */
  constructor(engines: readonly EngineMaker[], durationMs?: number, altered = (options: Options): Options => options) {
    this.#engines = engines
    this.#durationMs = durationMs
    this.#altered = altered
  }

  async run(seed: number): Promise<SimulationOutcome> {
    const outcome = await runWith(this.#altered(drawOptions(seed, this.#durationMs)), this.#engines)
    this.runs++
    this.events += outcome.events
    this.virtualMs += outcome.virtualMs
    this.counters.addAll(outcome.counters.entries())
    if (outcome.failure !== null) this.failures.push(outcome)
    return outcome
  }

  /** The rare paths that were never reached. */
  get missed(): string[] {
    return RARE_PATHS.filter((what) => this.counters.get(what) === 0)
  }
}
