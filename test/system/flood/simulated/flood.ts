/**
 * A wave of the flood in virtual time, on replicas with an eighth of the memory.
 *
 * It fails if a prompt client is disconnected while its replica is within the budget and has not lagged, or if the
 * replicas do not recover afterwards. Goodput and the delays of small clients are not checked.
 *
 * Unlike in the real flood, the replicas are not full, and only the accounts are checked, not the heap. Costs are
 * constants, about ten times the real ones, and there is no garbage collection and no HTTP. Clients leave with a reset,
 * which a replica notices sooner than an orderly close.
 */
import { COMMAND_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { GroupReader } from '../../../../src/consensus/execution/group-reader.ts'
import { isWatch } from '../../../../src/consensus/execution/watch.ts'
import type { Respond } from '../../../../src/consensus/node/base/requests.ts'
import { openAccounts } from '../../../support/accounts.ts'
import { Random } from '../../../support/random.ts'
import { type Site, type Sites, type SitesOptions, withSites } from '../../../support/sites/sites.ts'
import { type CrowdPlan, describe, drawPlan } from '../crowd.ts'
import { SIZES } from '../requests.ts'
import { SimulatedCrowd } from './crowd.ts'
import { EventLoop } from './event-loop.ts'
import { connect } from './ports.ts'

const SCALE = 8
const MIB = 1 << 20

const WAVE_MS = 5000

/** A replica whose execution is this far behind gives up its clients (docs/failover.md). */
const LAG_MS = 2000
const SAMPLE_MS = 50

/** After a wave, the replicas have this long to release everything, and to serve again. */
const RECOVERY_MS = 25_000

/** The cost of parsing a command, of executing it and of replying to it, each. A real replica is ten times as fast. */
const COMMAND_MS = 0.04
const BYTE_MS = 15e-6

/** The cost of a unit of metered work, which stands for a ns. */
const WORK_MS = 10e-6

/** Queries are not metered. They list keys, each of a few bytes. */
const QUERY_BYTE_MS = 2e-3

const SMALL = { size: 10, connections: 1, depth: 1, sessions: false, client: 'reads' } as const

export interface Wave {
  /** Between any two members. */
  readonly roundTripMs: number
  readonly crowds: readonly CrowdPlan[]
}

export interface Figures {
  /** The successful requests of each crowd that sends and reads promptly. */
  readonly goodput: number[]
  /** The longest time in which a small client had no success, and the time until a new connection had its reply. */
  readonly smallGapMs: number
  readonly connectMs: number
  /** How often a replica gave up its clients. */
  readonly giveUps: number
  /** The time after the wave until the replicas were idle. */
  readonly recoveryMs: number
  /** The broken promises. */
  readonly problems: string[]
}

export function drawWave(seed: number): Wave {
  const random = new Random(seed)
  const targets = random.chance(0.5) ? [0] : [0, 1, 2]
  const draw = (): CrowdPlan => {
    const plan = drawPlan(random, targets)
    const scaled = { connections: Math.ceil(plan.connections / SCALE), depth: Math.min(plan.depth, 2000 / SCALE) }
    return plan.port === 'http' ? draw() : { ...plan, ...scaled }
  }
  const others = Array.from({ length: random.below(3) }, draw)
  // One crowd always reads, so that most waves have a goodput.
  return { roundTripMs: random.pick([1, 80]), crowds: [{ ...draw(), client: 'reads' }, ...others] }
}

/**
 * Runs `body` with three replicas that have the data of the flood, and whose work takes time. With a `speed` of 10,
 * commands take about as long as on a real replica.
 */
export function withBusySites(
  roundTripMs: number,
  body: (cluster: Sites) => Promise<void>,
  { speed = 1, ...options }: SitesOptions & { readonly speed?: number } = {},
): Promise<void> {
  const run = async (cluster: Sites) => {
    await fill(cluster.sites[0])
    await cluster.sleep(2 * roundTripMs)
    for (const site of cluster.sites) charge(site, speed)
    await body(cluster)
  }
  return withSites(run, {
    roundTripMs: [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : roundTripMs))),
    requestTimeoutMs: 2000,
    clientBudgetBytes: (192 * MIB) / SCALE,
    processOf: (time) => new EventLoop(time),
    runner: {
      commandLimits: { ...COMMAND_LIMITS, maxReplyBytes: COMMAND_LIMITS.maxReplyBytes / SCALE },
      ownShares: { peerBytes: (64 * MIB) / SCALE, sessionBytes: (40 * MIB) / SCALE, journalMib: 0 },
    },
    ...options,
  })
}

async function fill(site: Site): Promise<void> {
  const writer = site.redis()
  const elements = Array<string>(80).fill('x'.repeat(10_000))
  const names = Array.from({ length: 3000 }, (_, at) => `${at}`)
  await writer.pipeline([
    ...SIZES.map((size) => ['set', `read/${size}`, 'x'.repeat(size)]),
    ...['short-list', 'list', 'list', 'list', 'list'].map((key) => ['rpush', key, ...elements]),
    ['mset', ...names.flatMap((name) => [`k${name}`, 'x'])],
    ['sadd', 'set', ...names],
  ])
  writer.reset()
}

/** Charges parsing, execution and replies to the process of a site. Its sockets charge their system calls. */
function charge({ runner, servers, machine, process }: Site, speed: number): void {
  const works = (ms: number) => process.works(ms / speed)
  const [{ requests }, { replica }] = [runner, servers]
  const broadcast = replica.broadcast.bind(replica)
  replica.broadcast = (notice) => {
    works(3 * (COMMAND_MS + BYTE_MS * notice.length))
    return broadcast(notice)
  }
  const [route, reader] = [requests.route.bind(requests), new GroupReader()]
  requests.route = (group, mode, respond, ...rest) => {
    if (!isWatch(group)) reader.reopen(group, 0)
    const commandsMs = COMMAND_MS * (isWatch(group) ? 1 : reader.count + 1)
    works(commandsMs + BYTE_MS * group.length)
    const reply: Respond = (response) => {
      works(commandsMs + (response.outcome === 'done' ? BYTE_MS * response.results.length : 0))
      respond(response)
    }
    route(group, mode, reply, ...rest)
  }
  const charged =
    (apply: typeof machine.apply, resultByteMs: number): typeof machine.apply =>
    (bytes, start, end, result) => {
      apply(bytes, start, end, result)
      // The bytes of a command also stand for its messages and its record in the journal.
      works(COMMAND_MS + 3 * BYTE_MS * (end - start) + WORK_MS * result.work + resultByteMs * result.length)
    }
  const { queries } = machine.keyspace
  machine.apply = charged(machine.apply.bind(machine), 0)
  queries.evaluate = charged(queries.evaluate.bind(queries), QUERY_BYTE_MS)
}

/** Returns a function that tells whether the current call has taken a replica above its whole budget. */
function watchBudget({ runner }: Site): () => boolean {
  const budget = runner.shared.memoryBudget
  let isAbove = false
  const open = budget.open.bind(budget)
  budget.open = (...options) => {
    const account = open(...options)
    const take = account.take.bind(account)
    account.take = (bytes) => {
      const wasAbove = isAbove
      isAbove ||= budget.metrics.budgetUsedBytes + bytes > budget.limitBytes
      take(bytes)
      isAbove = wasAbove
    }
    return account
  }
  return () => isAbove
}

/** Measures the lag of a replica from outside, so that its own verdict does not justify a disconnect. */
class LagWitness {
  readonly #site: Site
  readonly #others: readonly Site[]
  readonly #startMs: number
  /** How many instances both other members had executed, at the end of each {@link SAMPLE_MS}. */
  readonly #samples: number[] = []
  #hasLagged = false

  constructor(site: Site, sites: readonly Site[]) {
    this.#site = site
    this.#others = sites.filter((other) => other !== site)
    this.#startMs = site.process.now()
  }

  sample(): void {
    this.#samples.push(Math.min(...this.#others.map(executedBy)))
    this.#compare()
  }

  get hasRightlyGivenUp(): boolean {
    this.#compare()
    return this.#hasLagged && this.#site.runner.notReady?.kind === 'lagging'
  }

  #compare(): void {
    const index = Math.floor((this.#site.process.now() - this.#startMs - LAG_MS) / SAMPLE_MS)
    this.#hasLagged ||= executedBy(this.#site) < (this.#samples[index] ?? 0)
  }
}

function executedBy({ runner }: Site): number {
  return [...runner.member.core.executed.vector].reduce((sum, slot) => sum + slot, 0)
}

export async function runWave({ sites, sleep }: Sites, plans: readonly CrowdPlan[]): Promise<Figures> {
  const problems = new Set<string>()
  const areAbove = sites.map(watchBudget)
  const lags = sites.map((site) => new LagWitness(site, sites))
  let giveUps = 0
  for (const { servers } of sites) servers.replica.events.outage.add(() => giveUps++)
  const start = (plan: CrowdPlan, thinkMs = 0) => {
    const crowd = new SimulatedCrowd(sites[plan.replica] as Site, plan, thinkMs)
    crowd.onDropped = () => {
      if (crowd.isPrompt && !areAbove[plan.replica]?.() && !lags[plan.replica]?.hasRightlyGivenUp)
        problems.add(`disconnected within the budget: ${describe(plan)}`)
    }
    return crowd
  }
  const small = [0, 1, 2].flatMap((replica) => [
    start({ ...SMALL, replica, port: 'redis', request: 'set' }, 200),
    start({ ...SMALL, replica, port: 'websocket', request: 'put' }, 200),
  ])
  const crowds = plans.map((plan) => start(plan))
  const connecting = Promise.all(sites.map(timeToConnect))
  for (let ms = 0; ms < WAVE_MS; ms += SAMPLE_MS) {
    await sleep(SAMPLE_MS)
    for (const lag of lags) lag.sample()
  }
  const smallGapMs = Math.round(Math.max(...small.map(({ maxGapMs }) => maxGapMs)))
  const goodput = crowds.filter(({ isPrompt }) => isPrompt).map(({ successes }) => successes)
  for (const crowd of [...crowds, ...small]) crowd.close()
  const open = () => sites.flatMap(({ runner }) => runner.notReady?.text ?? openAccounts(runner))
  const hasConverged = () => new Set(sites.map(({ runner }) => `${runner.member.core.executed.vector}`)).size === 1
  let recoveryMs = 0
  for (; recoveryMs < RECOVERY_MS && (open().length > 0 || !hasConverged()); recoveryMs += 100) await sleep(100)
  if (recoveryMs >= RECOVERY_MS) problems.add(`no recovery: ${open().join(', ') || 'the replicas do not converge'}`)
  const connectMs = Math.round(Math.max(...(await connecting)))
  return { goodput, smallGapMs, connectMs, giveUps, recoveryMs, problems: [...problems] }
}

/** Resolves with the time that a health check takes, whose connection is behind those of the crowds. */
function timeToConnect(site: Site): Promise<number> {
  const startMs = site.process.now()
  return new Promise((resolve) => {
    const end = () => {
      resolve(site.process.now() - startMs)
      socket.reset()
    }
    const socket = connect(site, 'redis', end)
    socket.onDropped = end
    socket.send(Buffer.from('ping\r\n'))
  })
}
