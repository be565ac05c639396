import { COMMAND_LIMITS, type CommandLimits } from '../../../../src/consensus/execution/allowance.ts'
import type { MemoryBudget } from '../../../../src/consensus/flow/memory-budget.ts'
import { MaxAllowances } from '../../../../src/consensus/node/base/max-allowances.ts'
import type { EpochRunnerOptions } from '../../../../src/consensus/node/epochs/epoch-runner-options.ts'
import type { Shares } from '../../../../src/core/protocol/messages.ts'
import type { Random } from '../../../support/random.ts'
import type { SimulatedProcess } from '../cluster/process.ts'
import type { World } from '../cluster/world.ts'
import { type Options, stream } from '../options.ts'
import { withBetterNetwork } from '../variants.ts'

/**
 * The small limits of one replica. They are lifted when the faults end, as an operator would raise them. So liveness
 * and the last checks do not run under them.
 */
export interface ReplicaLimits {
  readonly commandLimits: CommandLimits
  readonly memoryLimitBytes: number
}

/** The clients of collections and scripts. A few of them would spend most of a run waiting for timeouts. */
const MIN_STRING_CLIENTS = 8

/** Gives the replicas small allowances and a small memory limit, in half of the runs of a metered state machine. */
export function withLimits(options: Options): Options {
  const isDrawn = ['kv', 'json'].includes(options.machine) && stream(options.seed, 'limits or not').chance(0.5)
  return isDrawn ? withSmallLimits(options) : options
}

/** Like {@link withLimits}, for every run. */
export function withSmallLimits(options: Options): Options {
  const random = stream(options.seed, 'limits')
  const draw = () => drawLimits(random, options.strings !== undefined)
  // In some runs, the replicas have different flags.
  const limits = Array.from({ length: random.pick([1, 1, 3]) }, draw)
  const { strings } = options
  const limited = {
    ...options,
    limits,
    ...(strings !== undefined && { strings: { ...strings, clients: Math.max(strings.clients, MIN_STRING_CLIENTS) } }),
  }
  return random.chance(0.25) ? limited : withBetterNetwork(limited)
}

/**
 * Gives the replicas tiny shares of memory in a quarter of the runs, so that batches are spilled and dropped, and
 * sweeps carry limits. The backlog is limited only in runs that expect rollovers.
 */
export function withShares(options: Options): Options {
  const random = stream(options.seed, 'shares')
  if (!random.chance(0.25)) return options
  const draw = () => ({
    // The feed of a learner needs memory for each instance.
    peerBytes: random.pick(options.changes === undefined ? [2000, 8000, 30_000] : [200_000, 400_000]),
    sessionBytes: random.pick([0, 200_000, 400_000]),
    journalMib: 0,
  })
  return { ...options, shares: Array.from({ length: random.pick([1, 3]) }, draw) }
}

/** The options of the `EpochRunner` for the tiny shares of a replica, if the run has them. */
export function sharesOf({ options: { shares } }: World, id: number): Partial<EpochRunnerOptions> {
  return shares === undefined ? {} : { ownShares: shares[id % shares.length] as Shares, backlogLimitBytes: 0 }
}

/** Draws limits near what the commands of the run need. Scripts and collections need far more than single keys. */
function drawLimits(random: Random, hasScripts: boolean): ReplicaLimits {
  const commandLimits = {
    maxCommandWorkMs: random.pick(hasScripts ? [0.03, 0.2, 1, 3] : [0.002, 0.006, 0.012, 0.03]),
    maxCommandMemoryBytes: random.pick(hasScripts ? [4 << 10, 256 << 10, 8 << 20, 8 << 20] : [400, 1 << 20]),
    maxReplyBytes: random.pick(hasScripts ? [100, 400, 1 << 20] : [64, 200, 1 << 20]),
  }
  return {
    commandLimits,
    memoryLimitBytes: random.pick(hasScripts ? [4000, 20_000, 100_000, 1e6] : [300, 800, 2000, 1e6]),
  }
}

/** The options of the `EpochRunner` of a replica that starts now. */
export function limitsOf({ options: { limits }, healed }: World, id: number): Partial<ReplicaLimits> {
  return limits === undefined || healed ? {} : (limits[id % limits.length] as ReplicaLimits)
}

const DEFAULT_ALLOWANCES = new MaxAllowances(COMMAND_LIMITS)

/** Makes a replica use the default limits for commands once the faults have ended. */
export function liftWhenHealed(world: World, maxAllowances: MaxAllowances): void {
  const small = maxAllowances.of.bind(maxAllowances)
  maxAllowances.of = (requester) => (world.healed ? DEFAULT_ALLOWANCES.of(requester) : small(requester))
}

/** The size of the replies and commands that need no reservation in a tiny budget, in bytes. */
const TINY_SMALL_BYTES = [16, 100, 4000]

/** How long the budget stays equally full, at most. */
const PRESSURE_MS = 300

/** In half of the runs with applications, makes ordinary commands count as large for the memory budget. */
export function budgetOf({ options: { seed, applications } }: World): { smallBytes?: number } {
  const random = stream(seed, 'tiny budget')
  return applications !== undefined && random.chance(0.5) ? { smallBytes: random.pick(TINY_SMALL_BYTES) } : {}
}

/** Until the faults end, takes a changing part of a tiny budget, up to all of it, as a crowd of clients would. */
export function pressBudget(world: World, budget: MemoryBudget, process: SimulatedProcess, random: Random): void {
  if (budgetOf(world).smallBytes === undefined) return
  const crowd = budget.open()
  let countedWaits = 0
  const change = () => {
    const { budgetWaits } = budget.metrics
    world.counters.add('waits for the memory budget', budgetWaits - countedWaits)
    countedWaits = budgetWaits
    crowd.release(crowd.bytes)
    if (world.healed) return
    crowd.take(Math.floor(budget.limitBytes * random.pick([0, 0.5, 0.7, 0.8, 0.9, 1])))
    process.after(PRESSURE_MS * random.next(), change)
  }
  change()
}
