import type { InstanceEvent, InstanceReport, KeyCoverage, Phase } from '../../consensus/trace/events.ts'

/** The response to `GET /instances/ROW.SLOT` and `GET /instances?key=KEY`. */
export interface InstanceTraces {
  readonly epoch: number
  /** The ids of the members, by row. */
  readonly members: readonly number[]
  /** Newest first. */
  readonly instances: readonly { readonly instance: string; readonly accounts: readonly InstanceReport[] }[]
  /** The ids of the members that did not respond. */
  readonly silent: readonly number[]
  /** How far back the queried replica's key index reaches; null for a query by instance. */
  readonly reach: KeyCoverage | null
}

/** Shorter waits are not reported. */
const WORTH_MS = 2

const PATHS = {
  fast: 'It committed on the fast path, in one round trip.',
  slow: 'It took the slow path (two round trips): too few replicas agreed on its dependencies in time.',
  recovered: 'Another replica recovered it, because its proposer did not commit it in time.',
} as const

const FORWARDED = 'These were forwarded commands: several regions were writing the same keys at once.'

export function explainAll({ instances, members }: InstanceTraces): Explanation[] {
  return instances.map(({ instance, accounts }) => explainInstance(instance, accounts, (row) => members[row] ?? row))
}

export type Explanation = ReturnType<typeof explainInstance>

/**
 * Explains one instance: a description in sentences, and the time at which each replica reached each phase, in ms after
 * the proposal, or else after the earliest event.
 *
 * @param title `ROW.SLOT`
 * @param accounts the traces of the replicas that responded
 * @param idOf maps a row to its replica id
 */
export function explainInstance(title: string, accounts: readonly InstanceReport[], idOf = (row: number) => row) {
  const events = accounts.flatMap((account) => account.events)
  const known = events.filter(({ atMs }) => atMs > 0)
  // The clocks differ by a millisecond or more, so a peer can seem to have the instance before its proposer.
  const proposed = known.find(({ replica, row, phase }) => replica === row && phase === 'preaccepted')
  const firstMs = proposed?.atMs ?? Math.min(...known.map(({ atMs }) => atMs))
  const timed = accounts.filter((account) => account.events.some(({ atMs }) => atMs > 0))
  const replicas = timed.map((account) => {
    const afterMs: Partial<Record<Phase, number>> = {}
    for (const { phase, atMs } of account.events) if (atMs > 0) afterMs[phase] ??= Math.max(atMs - firstMs, 0)
    return { replica: idOf(account.replica), afterMs }
  })
  if (events.length === 0) return { title, sentences: [whyNothing(accounts)], replicas }
  const waits = accounts.flatMap((account) => waitOf(account, idOf(account.replica)))
  const conflicts = [...new Set(accounts.flatMap(({ conflicts = [] }) => conflicts))]
  return { title, sentences: [...summaryOf(events, conflicts, idOf), ...waits], replicas }
}

function whyNothing(accounts: readonly InstanceReport[]): string {
  return accounts.some(({ state }) => state === 'truncated')
    ? 'It was executed everywhere, and its trace has been discarded.'
    : 'No replica knows this instance.'
}

function summaryOf(
  events: readonly InstanceEvent[],
  conflicts: readonly string[],
  idOf: (row: number) => number,
): string[] {
  const [{ row }] = events as [InstanceEvent]
  const commands = Math.max(...events.map((event) => event.commands))
  const keys = events.find((event) => event.keys.length > 0)?.keys ?? []
  const batch = commands === 0 ? 'a batch' : `${commands} ${commands === 1 ? 'command' : 'commands'}`
  const proposed = `Replica ${idOf(row)} proposed ${batch}${keys.length > 0 ? `, for ${keys.join(', ')}` : ''}.`
  const path = events.find((event) => event.path !== null)?.path ?? null
  const decided = events.find(({ phase }) => phase === 'committed' || phase === 'executed')
  const how = path === null ? [] : [PATHS[path]]
  const why = events.some(({ isForwarded }) => isForwarded) ? [FORWARDED] : []
  const outcome = decided === undefined ? 'It is not committed yet.' : dependenciesOf(decided, conflicts)
  return [proposed, ...why, ...how, outcome]
}

function dependenciesOf({ deps }: InstanceEvent, conflicts: readonly string[]): string {
  if (deps.length === 0) return 'It was committed as a no-op.'
  if (conflicts.length === 0) return 'No conflict with concurrent commands of other replicas was found.'
  return `Its batch conflicts with commands of other replicas, in ${conflicts.join(' and ')}.`
}

function waitOf({ events, state, waitsFor }: InstanceReport, id: number): string[] {
  const timeOf = (phase: Phase) => events.find((event) => event.phase === phase)?.atMs ?? 0
  const [committedMs, executedMs] = [timeOf('committed'), timeOf('executed')]
  if (state === 'open') {
    const what = waitsFor === '' ? 'its dependencies' : waitsFor
    return events.some(({ phase }) => phase === 'committed') ? [`At replica ${id} it waits for ${what}.`] : []
  }
  if (committedMs === 0 || executedMs - committedMs < WORTH_MS) return []
  const delay = msText(executedMs - committedMs)
  if (waitsFor === '') return [`At replica ${id} it executed ${delay} after its commit.`]
  return [`At replica ${id} it waited ${delay} for ${waitsFor}.`]
}

export function reachText({ lastMs, isTruncated }: KeyCoverage): string {
  const cut = isTruncated ? ', but not for all keys of the largest batches' : ''
  return `This replica has traces by key for the last ${msText(lastMs)}${cut}.`
}

export function msText(ms: number): string {
  if (ms >= 10_000) return `${Math.round(ms / 1000)} s`
  return ms >= 10 || Number.isInteger(ms) ? `${Math.round(ms)} ms` : `${ms.toFixed(1)} ms`
}
