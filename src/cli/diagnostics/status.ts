import type { Status } from '../../consensus/node/base/requests.ts'
import { CommandError } from '../../core/base/errors.ts'
import { CommandExit } from '../../server/outcomes.ts'
import { followersIn, NOT_RESPONDING } from '../../tools/dashboard/followers.ts'
import { ask, clientFlags, jsonOf, reported, type Target, targetOf } from '../base/http.ts'
import { aligned, cut, mebibytes, printed } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import type { ParsedInput } from '../base/settings.ts'
import { toggle } from '../base/settings.ts'

const statusFlags = {
  ...clientFlags,
  learn: toggle('also query the other replicas, at their advertised URLs', true),
  json: toggle("print a JSON array with each replica's status or error"),
  check: toggle('fail unless every queried replica is a member, is ready, and sees all members'),
} as const

export const status = {
  name: 'status',
  summary: 'Prints the status of all replicas.',
  flags: statusFlags,
  notes: 'Exit codes: 0 success, 1 --check failed, 2 usage error, 4 replica unreachable.',
  examples: [
    ['epaxos status', 'a table'],
    ['epaxos status --check', 'before you stop a replica: exit with 1 if a member is down'],
    ['epaxos status --no-learn', 'only this replica: the secret is not sent to advertised URLs'],
    ['epaxos status --json --url http://127.0.0.1:7002', "each replica's response to GET /status"],
  ],
} as const

/** The timeout for the other replicas, which the first one lists. */
const OTHERS_TIMEOUT_MS = 3000

export function runStatus(given: ParsedInput<typeof statusFlags>): Promise<number> {
  const target = targetOf(given)
  return reported(false, async () => {
    const reports = given.settings.learn ? await fetchAllStatuses(target) : [await fetchStatus(target)]
    printed(given.settings, reports, statusTable)
    const problems = given.settings.check ? reports.flatMap(problemsOf) : []
    if (problems.length === 0) return CommandExit.done
    printError(`status: check failed: ${problems.join('; ')}`)
    return CommandExit.unmet
  })
}

/** Returns why this replica fails `--check`. Warnings do not count, because a rollout may be their remedy. */
function problemsOf(report: Report): string[] {
  if ('error' in report) return [`replica ${report.id} ${report.up ? 'advertises no URL' : 'is down'}`]
  const { id, ready, replicas } = report
  if (report.following) return ready ? [] : ['the follower is not ready']
  if (!replicas.some((member) => member.id === id)) return ['a queried replica is not a member']
  if (!ready) return [`replica ${id} is not ready`]
  const unseen = replicas.filter(({ up }) => !up)
  return unseen.length === 0 ? [] : [`replica ${id} does not see ${idsOf(unseen)}`]
}

/**
 * Returns the reports in row order, preceded by the queried replica if it is not a member. Rejects with a
 * `CommandError` if that replica does not respond.
 */
async function fetchAllStatuses(target: Target): Promise<Report[]> {
  const first = await fetchStatus(target)
  const isMember = first.replicas.some(({ id }) => id === first.id)
  const members = await Promise.all(
    first.replicas.map(async ({ id, client, up }) => {
      if (id === first.id) return first
      if (client === '' && up) return { id, client, up, error: 'it is up, but advertises no URL (option advertise)' }
      if (client === '') return { id, client, error: `replica ${first.id} has not connected to it yet` }
      if (target.url.startsWith('https:') && !client.startsWith('https:')) {
        return { id, client, error: 'not queried: its URL is not https, which would expose the secret' }
      }
      const timeoutMs = Math.min(target.timeoutMs, OTHERS_TIMEOUT_MS)
      try {
        const status = await fetchStatus({ ...target, url: client, urls: [client], timeoutMs })
        if (status.clusterId === first.clusterId || status.clusterId === null) return status
        return { id, client, error: 'the replica at this URL belongs to another cluster' }
      } catch (error) {
        return { id, client, error: (error as Error).message }
      }
    }),
  )
  return isMember ? members : [first, ...members]
}

/** Rejects with a `CommandError` if the replica does not respond. */
export async function fetchStatus(target: Target): Promise<ServedStatus> {
  const response = await ask(target, 'GET', '/status')
  const { status, message } = response
  if (status !== 200) throw new CommandError('not_ready', 'refused', `${target.url}: ${message}`)
  return jsonOf(target, response) as ServedStatus
}

/** The response to `GET /status`. */
type ServedStatus = Status & { readonly shards: readonly string[] }

/** The status of one replica, or the reason why it is unavailable. */
export type Report = ServedStatus | Unavailable

interface Unavailable {
  readonly id: number
  readonly client: string
  readonly error: string
  /** Set if the queried replica sees this member, which has no URL at which to ask it. */
  readonly up?: true
}

function conditionOf({ up }: Unavailable): string {
  return up ? 'unknown' : 'down'
}

type Column = readonly [title: string, of: (status: Status) => string]

/** The maximum table width. Long URLs are truncated to fit. */
const COLUMNS = 100
const MIN_CLIENT_COLUMNS = 10

/** Formats one line per replica, followed by errors and warnings. */
function statusTable(reports: readonly Report[]): string {
  const known = reports.filter((report): report is ServedStatus => !('error' in report))
  if (known[0]?.following) return followerText(known[0], known[0].following)
  const columns: Column[] = [
    ['version', ({ version }) => version],
    ['format', ({ format }) => String(format)],
    ['epoch', ({ epoch }) => String(epoch)],
    ['sees', ({ replicas }) => idsOf(replicas.filter(({ up }) => up))],
    ['memory', memoryOf],
    ['lag', (status) => lagOf(status, known)],
    ['uncommitted', ({ oldestUncommittedMs }) => `${oldestUncommittedMs} ms`],
    ['state', ({ stateHash }) => stateHash.slice(0, STATE_DIGITS)],
  ]
  const rows = reports.map((report) => {
    if ('error' in report) {
      return [String(report.id), report.client || '-', conditionOf(report), ...columns.map(() => '-')]
    }
    const { id, ready, replicas } = report
    const client = replicas.find((replica) => replica.id === id)?.client || '-'
    return [nameOf(id), client, ready ? 'yes' : 'no', ...columns.map(([, of]) => of(report) || '-')]
  })
  const table = [['id', 'client', 'ready', ...columns.map(([title]) => title)], ...rows]
  const tooWide = Math.max(...aligned(table).map((line) => line.length)) - COLUMNS
  const widest = Math.max(...rows.map(([, client = '']) => client.length))
  const narrow = table.map(([id = '', client = '', ...rest]) => {
    return [id, tooWide > 0 ? shortUrl(client, Math.max(widest - tooWide, MIN_CLIENT_COLUMNS)) : client, ...rest]
  })
  const limits = new Set(known.flatMap(limitOf))
  const notes = [
    ...stacksOf(known),
    ...secretsOf(reports),
    ...reports.flatMap(reasonsOf),
    ...shardWarnings(reports),
    ...limits,
    ...followerLines(known),
  ]
  return `${[...aligned(narrow), ...notes].join('\n')}\n`
}

function followerText(
  { version, ready, reason, warnings }: Status,
  { source, ageMs }: NonNullable<Status['following']>,
): string {
  const state = ready ? `ready, ${ageMs} ms behind` : `not ready: ${reason}`
  const lines = [`follower of ${source ?? 'no member'}, version ${version}: ${state}`]
  return `${[...lines, ...warnings.map((warning) => `warning: ${warning}`)].join('\n')}\n`
}

function followerLines(statuses: readonly Status[]): string[] {
  return followersIn(statuses).map(({ name, source, ageMs, missing }) => {
    if (missing !== null) return `follower ${name}  warning: ${missing}; it ${NOT_RESPONDING}`
    const state = ageMs === null ? 'loading' : `${ageMs} ms behind`
    return `follower ${name}  ${state}, ${source === null ? 'source unknown' : `follows ${source}`}`
  })
}

/** Names the journals and peer servers, in one line for the replicas that have the same. */
function stacksOf(statuses: readonly Status[]): string[] {
  const stackOf = (status: Status) => `journal ${status.journal ?? 'none'}, peer server ${status.server}`
  return [...new Set(statuses.map(stackOf))].map((stack) => {
    const names = statuses.filter((status) => stackOf(status) === stack).map(({ id }) => nameOf(id))
    return `${names.join(',')}  ${stack}`
  })
}

/** Shows which secrets the replicas have loaded from their files: in one line only if every member has the same. */
function secretsOf(reports: readonly Report[]): string[] {
  const lists = reports.map((report) => ('secrets' in report ? report.secrets.join(' ') : ''))
  if (lists.every((list) => list === '')) return []
  const isAll = reports.every((report) => 'replicas' in report && report.replicas.length === reports.length)
  if (isAll && new Set(lists).size === 1) return [`secrets of all members: ${lists[0]}`]
  return reports.map(({ id }, i) => `${nameOf(id)}  secrets: ${lists[i] || 'unknown'}`)
}

/** Shows every reported shard map if they differ. The majority may have the wrong one, as in a rolling change. */
function shardWarnings(reports: readonly Report[]): string[] {
  const maps = reports.flatMap((report) => ('shards' in report ? { id: report.id, map: report.shards.join() } : []))
  if (new Set(maps.map(({ map }) => map)).size <= 1) return []
  return maps.map(
    ({ id, map }) => `${nameOf(id)}  warning: the members differ in --redis-shards; it has ${map || 'none'}`,
  )
}

/** Cuts a URL before its port, which may be all that distinguishes it from the others. */
function shortUrl(url: string, columns: number): string {
  const port = /:\d+$/.exec(url)?.[0] ?? ''
  return cut(url.slice(0, url.length - port.length), columns - port.length) + port
}

/** Enough hash digits to see whether two states are equal. */
const STATE_DIGITS = 8

function nameOf(id: number | null): string {
  return id === null ? 'learner' : String(id)
}

function reasonsOf(report: Report): string[] {
  if ('error' in report) return [`${report.id}  ${conditionOf(report)}: ${report.error}`]
  const { id, ready, reason, fullForwarding, warnings = [] } = report
  const reasons = [...(ready ? [] : [`not ready: ${reason}`]), ...warnings.map((warning) => `warning: ${warning}`)]
  if (fullForwarding) reasons.push('full forwarding: conflicts were frequent, so one member proposes all writes')
  return reasons.map((text) => `${nameOf(id)}  ${text}`)
}

/** Names the member whose limit applies, which may be down, if it is that of a disk or below the replica's own. */
function limitOf({ memory }: Status): string[] {
  if (!memory?.limitSetBy || (!memory.limitSetBy.disk && memory.limitBytes >= memory.ownLimitBytes)) return []
  const { id, disk } = memory.limitSetBy
  return [
    `${id}  ${disk ? 'its disk' : 'it'} sets the memory limit of the cluster: ${mebibytes(memory.limitBytes)} MiB`,
  ]
}

/** The used share of the memory limit. */
function memoryOf({ id, memory }: Status): string {
  if (id === null) return ''
  return memory === null ? 'no limit' : `${Math.floor((100 * memory.usedBytes) / memory.limitBytes)}%`
}

function idsOf(replicas: Status['replicas']): string {
  return replicas.map(({ id }) => id).join(',')
}

/** Instances that some replica has executed and this one has not. Slots of two epochs cannot be compared. */
function lagOf({ epoch, executed }: Status, known: readonly Status[]): string {
  if (known.some((other) => other.epoch > epoch)) return 'an epoch'
  const same = known.filter((other) => other.epoch === epoch)
  const lags = executed.map((slot, row) => Math.max(...same.map((other) => other.executed[row] ?? 0)) - slot)
  return String(lags.reduce((sum, lag) => sum + lag, 0))
}
