import { CommandError } from '../consensus/errors.ts'
import type { Status } from '../consensus/node/requests.ts'
import { CommandExit } from '../server/outcomes.ts'
import { ask, askingFlags, jsonOf, reported, type Target, targetOf } from './http.ts'
import { aligned, cut, printed } from './output.ts'
import type { Given } from './settings.ts'
import { toggle } from './settings.ts'

const statusFlags = {
  ...askingFlags,
  learn: toggle('also ask the other replicas, at the URLs that the first one names', true),
  json: toggle('print a JSON array: the answer of each replica, or why there is none'),
} as const

export const status = {
  name: 'status',
  summary: 'Prints the status of one replica, and of the others that it names.',
  flags: statusFlags,
  notes: 'Exit codes: 0 done, 2 wrong usage, 4 the replica cannot be reached.',
  examples: [
    ['epaxos status', 'a table'],
    ['epaxos status --no-learn', 'only this replica: the secret goes to no URL that a replica names'],
    ['epaxos status --json --url http://127.0.0.1:7002', 'the answer of each replica to GET /status'],
  ],
} as const

/** The time limit for replicas that are only asked because another one named them. */
const OTHERS_TIMEOUT_MS = 3000

export function runStatus(given: Given<typeof statusFlags>): Promise<number> {
  const target = targetOf(given)
  return reported(false, async () => {
    printed(given.settings, given.settings.learn ? await askAll(target) : [await askOne(target)], statusTable)
    return CommandExit.done
  })
}

/**
 * By row; first the replica that was asked, if it is no member. Rejects with a `CommandError` if that one does not
 * answer.
 */
async function askAll(target: Target): Promise<Report[]> {
  const first = await askOne(target)
  const isMember = first.replicas.some(({ id }) => id === first.id)
  const members = await Promise.all(
    first.replicas.map(async ({ id, client }) => {
      if (id === first.id) return first
      if (client === '') return { id, client, error: `replica ${first.id} has not met it yet` }
      if (target.url.startsWith('https:') && !client.startsWith('https:')) {
        return { id, client, error: 'it has no TLS, so it does not get the secret' }
      }
      const timeoutMs = Math.min(target.timeoutMs, OTHERS_TIMEOUT_MS)
      try {
        const status = await askOne({ ...target, url: client, timeoutMs })
        if (status.clusterId === first.clusterId || status.clusterId === null) return status
        return { id, client, error: 'a replica of another cluster answers there' }
      } catch (error) {
        return { id, client, error: (error as Error).message }
      }
    }),
  )
  return isMember ? members : [first, ...members]
}

/** Rejects with a `CommandError` if it does not answer. */
export async function askOne(target: Target): Promise<Status> {
  const answer = await ask(target, 'GET', '/status')
  const { status, message } = answer
  if (status !== 200) throw new CommandError('not_ready', 'refused', `${target.url}: ${message}`)
  return jsonOf(target, answer) as Status
}

/** What one replica reports about itself, or why it does not report. */
export type Report = Status | { readonly id: number; readonly client: string; readonly error: string }

type Column = readonly [title: string, of: (status: Status) => string]

/** The table is as wide as this at most, however long the URLs are. */
const COLUMNS = 100
const LEAST_CLIENT = 10

/** One line for each replica, and below them what is wrong with which. */
function statusTable(reports: readonly Report[]): string {
  const known = reports.filter((report): report is Status => !('error' in report))
  const columns: Column[] = [
    ['version', ({ version }) => version],
    // A replica of an older version does not tell it.
    ['format', ({ format = '' }) => String(format)],
    ['epoch', ({ epoch }) => String(epoch)],
    ['sees', ({ replicas }) => idsOf(replicas.filter(({ up }) => up))],
    ['lag', (status) => lagOf(status, known)],
    ['uncommitted', ({ oldestUncommittedMs }) => `${oldestUncommittedMs} ms`],
    ['state', ({ stateHash }) => stateHash.slice(0, STATE_DIGITS)],
  ]
  const rows = reports.map((report) => {
    if ('error' in report) return [String(report.id), report.client || '-', 'down', ...columns.map(() => '-')]
    const { id, ready, replicas } = report
    const client = replicas.find((replica) => replica.id === id)?.client || '-'
    return [nameOf(id), client, ready ? 'yes' : 'no', ...columns.map(([, of]) => of(report) || '-')]
  })
  const table = [['id', 'client', 'ready', ...columns.map(([title]) => title)], ...rows]
  const tooWide = Math.max(...aligned(table).map((line) => line.length)) - COLUMNS
  const widest = Math.max(...rows.map(([, client = '']) => client.length))
  const narrow = table.map(([id = '', client = '', ...rest]) => {
    return [id, tooWide > 0 ? cut(client, Math.max(widest - tooWide, LEAST_CLIENT)) : client, ...rest]
  })
  return `${[...aligned(narrow), ...reports.flatMap(reasonsOf)].join('\n')}\n`
}

/** Enough to see whether two states are equal. */
const STATE_DIGITS = 8

function nameOf(id: number | null): string {
  return id === null ? 'joins' : String(id)
}

function reasonsOf(report: Report): string[] {
  if ('error' in report) return [`${report.id}  down: ${report.error}`]
  const { id, ready, reason, warnings = [] } = report
  const reasons = [...(ready ? [] : [`not ready: ${reason}`]), ...warnings.map((warning) => `warning: ${warning}`)]
  return reasons.map((text) => `${nameOf(id)}  ${text}`)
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
