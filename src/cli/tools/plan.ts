import { fileURLToPath } from 'node:url'
import { type EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { CONFLICTS, type LatencySummary, planOf, type SitePlan } from '../../tools/planner/plan.ts'
import { positionsOf, type RegionTable, regionTable } from '../../tools/planner/regions.ts'
import { aligned, Exit, printed, reportFailure } from '../base/output.ts'
import { configurationError, type ParsedInput, readObject } from '../base/settings.ts'
import { CLOUDS, type plan } from '../definitions/commands.ts'

export async function runPlan(given: ParsedInput<typeof plan.flags>): Promise<number> {
  try {
    printed(given.settings, await resultOf(given), textOf)
    return Exit.done
  } catch (error) {
    // The engines need virtual address space and WebAssembly support.
    const { code } = error as EpaxosError
    if (code !== ErrorCode.resources && code !== ErrorCode.unsupportedPlatform) throw error
    return reportFailure(error)
  }
}

async function resultOf({ settings, positionals: [cloud], origins }: ParsedInput<typeof plan.flags>) {
  const { by, flushMs, forwarding, replicas } = settings
  const written = (name: keyof typeof plan.flags) => origins.get(name)?.written
  if (cloud !== undefined && settings.regions !== undefined)
    throw configurationError(`${cloud} and ${written('regions')} are mutually exclusive`)
  const table = settings.regions === undefined ? tableOf(cloud) : regionTable(readObject(settings.regions, '--regions'))
  const sites = positionsOf(table, settings.sites)
  if (sites.length > 0) {
    if (replicas !== undefined)
      throw configurationError(`${written('sites')} and ${written('replicas')} are mutually exclusive`)
    if (sites.length < 3 || sites.length > 9)
      throw configurationError(`${written('sites')} must name 3 to 9 regions, got ${sites.length}`)
  }
  const named = positionsOf(table, settings.clients)
  const followers = positionsOf(table, settings.followers)
  const everywhere = sites.length > 0 ? sites : [...table.regions.keys()]
  const clients = named.length > 0 ? named : everywhere
  // A table with fewer than five regions cannot place five replicas.
  const usual = table.regions.length < 5 ? [3] : [3, 5]
  const plans = []
  for (const chosen of sites.length > 0 ? [sites] : replicas === undefined ? usual : [replicas]) {
    plans.push(await planOf(chosen, { table, clients, by, flushMs, forwarding, followers }))
  }
  // Per-client arrays in the plans follow the order of `clients`.
  return { by, flushMs, forwarding, clients: clients.map((client) => table.regions[client] as string), plans }
}

function tableOf(cloud: string | undefined): RegionTable {
  const names = CLOUDS.join(', ')
  if (cloud === undefined) throw configurationError(`name a cloud (${names}), or your own table with --regions FILE`)
  const found = CLOUDS.find((name) => name === cloud)
  if (found === undefined) throw configurationError(`unknown cloud ${cloud}: must be one of ${names}`)
  return cloudTable(found)
}

export function cloudTable(cloud: (typeof CLOUDS)[number]): RegionTable {
  // This code runs from src/cli/tools, or bundled from dist/cli.
  const root = import.meta.url.endsWith('.ts') ? '../../..' : '../..'
  return regionTable(readObject(fileURLToPath(new URL(`${root}/regions/${cloud}.json`, import.meta.url)), cloud))
}

/** What `--json` prints. */
export type PlanResult = Awaited<ReturnType<typeof resultOf>>

/** With more client regions than this, the per-region columns are omitted; `--json` still has them. */
const MAX_COLUMNS = 5

export function textOf({ clients, plans }: PlanResult): string {
  const texts = plans.map((plan) => [
    ...adviceOf(plan),
    '',
    ...writesOf(plan),
    '',
    ...followersOf(plan),
    ...othersOf(plan, clients),
  ])
  return `${texts.map((lines) => lines.join('\n')).join('\n\n\n')}\n`
}

function adviceOf({ sites, mayFail, mean, worst, medians, clients, leaders }: SitePlan): string[] {
  const slowest = clients[medians.indexOf(worst)]?.region
  const [leader] = leaders
  return [
    `${sites.length} replicas: ${sites.join(', ')}`,
    `Write latency: ${ms(mean)} ms on average, ${ms(worst)} ms at worst (from ${slowest}).`,
    `With a single leader in ${leader?.region}: ${ms(leader?.mean)} ms on average, ${ms(leader?.worst)} ms at worst.`,
    `${mayFail === 1 ? 'One replica' : `${mayFail} replicas`} may fail at the same time.`,
  ]
}

function writesOf({ clients, forwardsTo }: SitePlan): string[] {
  return [
    'Median write latency in ms, by the share of writes that conflict on one key:',
    ...aligned([
      ['from', 'to the replica in', ...CONFLICTS.map((percent) => (percent === 0 ? 'none' : `${percent} %`))],
      ...clients.map(({ region, replica, writes }) => [
        region,
        replica,
        ...writes.map(({ acknowledged }) => ms(acknowledged.median)),
      ]),
    ]),
    ...(forwardsTo === null ? [] : [`While that key is contended, its writes are forwarded to ${forwardsTo}.`]),
  ]
}

function followersOf({ followers }: SitePlan): string[] {
  if (followers.length === 0) return []
  const rows = followers.map(({ region, source, lagMs, writeMs }) => [region, source, ms(lagMs), ms(writeMs)])
  const title = 'Followers serve stale reads locally, and change none of the other latencies. In ms:'
  return [title, ...aligned([['follower in', 'follows', 'lag', 'forwarded write'], ...rows]), '']
}

function othersOf({ down, leaders, mencius, others, ...plan }: SitePlan, clients: readonly string[]): string[] {
  const shown = clients.length > MAX_COLUMNS ? [] : clients
  const row = (what: string, { mean, worst, medians }: LatencySummary) => {
    return [what, ms(mean), ms(worst), ...shown.map((_, i) => ms(medians[i] as number))]
  }
  return aligned([
    ['Without conflicts, in ms', 'mean', 'worst', ...shown],
    row('all replicas are up', plan),
    ...down.map((one) => row(`${one.region} is down`, one)),
    ...leaders.map((one) => row(`a leader in ${one.region} (Multi-Paxos)`, one)),
    row('rotating leader (Mencius)', mencius),
    ...others.map((one) => row(`instead: ${one.sites.join(', ')}`, one)),
  ])
}

function ms(value = Number.NaN): string {
  return value < 10 ? value.toFixed(1) : value.toFixed(0)
}
