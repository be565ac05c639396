import type { CommitPath, InstanceEvent, Phase } from '../../consensus/trace/events.ts'

/** An instance as it is drawn. */
export interface Shown {
  readonly row: number
  readonly slot: number
  /** When it was first heard of, in ms. */
  readonly sinceMs: number
  /** The furthest phase that anybody who is watched has reached. */
  phase: Exclude<Phase, 'recovering'>
  /** When it reached that phase, in ms. */
  changedMs: number
  isRecovering: boolean
  path: CommitPath | null
  commands: number
  keys: readonly string[]
  deps: readonly number[]
  /** 0 if it executed alone; otherwise the others of its component have the same number. */
  component: number
  /** The instances that it names, and that had not executed when it did so. */
  readonly waitsFor: Shown[]
  /** What was told of it, in the order in which it arrived. */
  readonly events: InstanceEvent[]
}

const RANK: Readonly<Record<Phase, number>> = { recovering: 0, preaccepted: 1, accepted: 2, committed: 3, executed: 4 }

/** Events of one instance beyond this are not kept: recoveries can go on for long. */
const MOST_EVENTS = 64

/**
 * The dependency graph as it moves: takes events in any order, and keeps the last instances of each row. It knows no
 * clock, so the same events give the same picture.
 */
export class Model {
  readonly rows: number
  readonly #most: number
  /** By row, then by slot, in the order in which they were heard of. */
  readonly #rows: Map<number, Shown>[]
  lastMs = 0

  /** @param most of each row, the last so many instances are kept */
  constructor({ rows, most = 2000 }: { readonly rows: number; readonly most?: number }) {
    this.rows = rows
    this.#most = most
    this.#rows = Array.from({ length: rows }, () => new Map())
  }

  /** An event of a row that is not there is ignored. */
  add(event: InstanceEvent): void {
    const row = this.#rows[event.row]
    if (row === undefined) return
    this.lastMs = Math.max(this.lastMs, event.atMs)
    const instance = row.get(event.slot) ?? this.#begin(row, event)
    if (instance.events.length < MOST_EVENTS) instance.events.push(event)
    if (event.phase === 'recovering') instance.isRecovering = true
    else if (RANK[event.phase] > RANK[instance.phase]) {
      instance.phase = event.phase
      instance.changedMs = event.atMs
    }
    instance.path ??= event.path
    instance.component ||= event.component
    if (event.commands > 0) instance.commands = event.commands
    if (event.keys.length > 0) instance.keys = event.keys
    if (event.deps.length > 0) this.#depend(instance, event.deps)
  }

  get(row: number, slot: number): Shown | undefined {
    return this.#rows[row]?.get(slot)
  }

  /** The instances of a row, in the order in which they were heard of. */
  of(row: number): Iterable<Shown> {
    return this.#rows[row]?.values() ?? []
  }

  *all(): Iterable<Shown> {
    for (const row of this.#rows) yield* row.values()
  }

  /** Forgets everything, as when the members change: then slots begin anew. */
  clear(): void {
    for (const row of this.#rows) row.clear()
  }

  #begin(row: Map<number, Shown>, event: InstanceEvent): Shown {
    const instance: Shown = {
      ...{ row: event.row, slot: event.slot, sinceMs: event.atMs, changedMs: event.atMs, phase: 'preaccepted' },
      ...{ isRecovering: false, path: null, commands: 0, keys: [], deps: [], component: 0, waitsFor: [], events: [] },
    }
    row.set(event.slot, instance)
    if (row.size > this.#most) row.delete(row.keys().next().value as number)
    return instance
  }

  /** In its own row every instance names the one before, so that says nothing about who waits for whom. */
  #depend(instance: Shown, deps: readonly number[]): void {
    instance.deps = deps
    if (instance.phase === 'executed') return
    for (const [row, slot] of deps.entries()) {
      const other = row === instance.row ? undefined : this.get(row, slot)
      if (other === undefined || other.phase === 'executed' || instance.waitsFor.includes(other)) continue
      instance.waitsFor.push(other)
    }
  }
}

/** Instances that executed as one component. */
export function componentsOf(instances: Iterable<Shown>): Shown[][] {
  const found = grouped(instances, ({ component }) => component)
  return [...found].flatMap(([number, members]) => (number === 0 || members.length === 1 ? [] : [members]))
}

export function grouped<T, K>(all: Iterable<T>, keyOf: (one: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>()
  for (const one of all) {
    const key = keyOf(one)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [one])
    else group.push(one)
  }
  return groups
}
