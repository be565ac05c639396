import type { InstanceEvent, InstanceReport, KeyCoverage, Phase } from '../../consensus/trace/events.ts'

/** The answer to `GET /instances/ROW.SLOT` and to `GET /instances?key=KEY`. */
export interface Lives {
  readonly epoch: number
  /** The ids of the members, by row. */
  readonly members: readonly number[]
  /** The last one first. */
  readonly instances: readonly { readonly instance: string; readonly accounts: readonly InstanceReport[] }[]
  /** The ids of the members that did not answer. */
  readonly silent: readonly number[]
  /** Of the replica that was asked for a key; null if it was asked for an instance. */
  readonly reach: KeyCoverage | null
}

/** A shorter wait is not worth a sentence. */
const WORTH_MS = 2

const PATHS = {
  fast: 'The replicas agreed at once, in one round trip.',
  slow: 'It took a second round trip, mostly because others wrote the same keys at that moment.',
  recovered: 'Another replica finished it: the one that took it did not do so in time.',
} as const

export function livesIn({ instances, members }: Lives): Life[] {
  return instances.map(({ instance, accounts }) => lifeOf(instance, accounts, (row) => members[row] ?? row))
}

export type Life = ReturnType<typeof lifeOf>

/**
 * What the replicas know of one instance, for people: in sentences, and when each replica that remembers it reached
 * each phase, in ms after the first one anywhere.
 *
 * @param title `ROW.SLOT`
 * @param accounts of the replicas that have said anything
 * @param idOf the id of the replica that has this row
 */
export function lifeOf(title: string, accounts: readonly InstanceReport[], idOf = (row: number) => row) {
  const events = accounts.flatMap((account) => account.events)
  const known = events.filter(({ atMs }) => atMs > 0)
  const firstMs = Math.min(...known.map(({ atMs }) => atMs))
  const telling = accounts.filter((account) => account.events.some(({ atMs }) => atMs > 0))
  const replicas = telling.map((account) => {
    const afterMs: Partial<Record<Phase, number>> = {}
    for (const { phase, atMs } of account.events) if (atMs > 0) afterMs[phase] ??= atMs - firstMs
    return { replica: idOf(account.replica), afterMs }
  })
  if (events.length === 0) return { title, sentences: [whyNothing(accounts)], replicas }
  const waits = accounts.flatMap((account) => waitOf(account, idOf(account.replica)))
  return { title, sentences: [...storyOf(events, idOf), ...waits], replicas }
}

function whyNothing(accounts: readonly InstanceReport[]): string {
  return accounts.some(({ state: standing }) => standing === 'forgotten')
    ? 'It has executed everywhere, so long ago that no replica remembers more of it.'
    : 'No replica has heard of it.'
}

function storyOf(events: readonly InstanceEvent[], idOf: (row: number) => number): string[] {
  const [{ row }] = events as [InstanceEvent]
  const commands = Math.max(...events.map((event) => event.commands))
  const keys = events.find((event) => event.keys.length > 0)?.keys ?? []
  const batch = commands === 0 ? 'a batch' : `${commands} ${commands === 1 ? 'command' : 'commands'}`
  const proposed = `Replica ${idOf(row)} took ${batch}${keys.length > 0 ? `, for ${keys.join(', ')}` : ''}.`
  const path = events.find((event) => event.path !== null)?.path ?? null
  const decided = events.find(({ phase }) => phase === 'committed' || phase === 'executed')
  const how = path === null ? [] : [PATHS[path]]
  return [proposed, ...how, decided === undefined ? 'It is not decided yet.' : dependenciesOf(decided)]
}

function dependenciesOf({ row: own, deps }: InstanceEvent): string {
  if (deps.length === 0) return 'It ended without effect.'
  const named = deps.flatMap((slot, row) => (slot === 0 || row === own ? [] : [`${row}.${slot}`]))
  if (named.length === 0) return 'It had to wait for nothing that other replicas took.'
  return `It comes after earlier commands for the same keys, up to ${named.join(' and ')}.`
}

function waitOf({ events, state: standing, waitsFor }: InstanceReport, id: number): string[] {
  const timeOf = (phase: Phase) => events.find((event) => event.phase === phase)?.atMs ?? 0
  const [committedMs, executedMs] = [timeOf('committed'), timeOf('executed')]
  const what = waitsFor === '' ? 'what it depends on' : waitsFor
  if (standing === 'open') {
    return events.some(({ phase }) => phase === 'committed') ? [`At replica ${id} it waits for ${what}.`] : []
  }
  if (committedMs === 0 || executedMs - committedMs < WORTH_MS) return []
  return [`At replica ${id} it waited ${msText(executedMs - committedMs)} for ${what}.`]
}

export function reachText({ lastMs, isTruncated: isCut }: KeyCoverage): string {
  const cut = isCut ? ', but not all keys of the largest batches' : ''
  return `This replica remembers the keys of the last ${msText(lastMs)}${cut}.`
}

export function msText(ms: number): string {
  if (ms >= 10_000) return `${Math.round(ms / 1000)} s`
  return ms >= 10 || Number.isInteger(ms) ? `${Math.round(ms)} ms` : `${ms.toFixed(1)} ms`
}
