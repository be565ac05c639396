import type { CommitPath, InstanceEvent, Phase } from '../../consensus/trace/events.ts'

/** An instance as it is drawn. */
export interface GraphInstance {
  readonly row: number
  readonly slot: number
  /** When it was first seen, in ms. */
  readonly sinceMs: number
  /** The furthest phase that any observed replica has reached. */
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
  /** Its dependencies that had not executed when it named them. */
  readonly waitsFor: GraphInstance[]
  /** Its events, in arrival order. */
  readonly events: InstanceEvent[]
}

const RANK: Readonly<Record<Phase, number>> = { recovering: 0, preaccepted: 1, accepted: 2, committed: 3, executed: 4 }

/** The limit on stored events per instance: a recovery can continue for a long time. */
const MAX_EVENTS = 64

/**
 * The live dependency graph. It accepts events in any order and keeps the latest instances of each row. It uses no
 * clock, so the same events give the same graph.
 */
export class Model {
  readonly rows: number
  readonly #max: number
  /** By row, then by slot, in the order first seen. */
  readonly #rows: Map<number, GraphInstance>[]
  lastMs = 0

  /** @param max the number of instances to keep per row */
  constructor({ rows, max = 2000 }: { readonly rows: number; readonly max?: number }) {
    this.rows = rows
    this.#max = max
    this.#rows = Array.from({ length: rows }, () => new Map())
  }

  /** Events of unknown rows are ignored. */
  add(event: InstanceEvent): void {
    const row = this.#rows[event.row]
    if (row === undefined) return
    this.lastMs = Math.max(this.lastMs, event.atMs)
    const instance = row.get(event.slot) ?? this.#begin(row, event)
    if (instance.events.length < MAX_EVENTS) instance.events.push(event)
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

  get(row: number, slot: number): GraphInstance | undefined {
    return this.#rows[row]?.get(slot)
  }

  /** The instances of a row, in the order first seen. */
  of(row: number): Iterable<GraphInstance> {
    return this.#rows[row]?.values() ?? []
  }

  *all(): Iterable<GraphInstance> {
    for (const row of this.#rows) yield* row.values()
  }

  /** Removes all instances, as needed when slots restart in a new epoch. */
  clear(): void {
    for (const row of this.#rows) row.clear()
  }

  #begin(row: Map<number, GraphInstance>, event: InstanceEvent): GraphInstance {
    const instance: GraphInstance = {
      row: event.row,
      slot: event.slot,
      sinceMs: event.atMs,
      changedMs: event.atMs,
      phase: 'preaccepted',
      isRecovering: false,
      path: null,
      commands: 0,
      keys: [],
      deps: [],
      component: 0,
      waitsFor: [],
      events: [],
    }
    row.set(event.slot, instance)
    if (row.size > this.#max) row.delete(row.keys().next().value as number)
    return instance
  }

  /** Skips the instance's own row, in which every instance trivially depends on its predecessor. */
  #depend(instance: GraphInstance, deps: readonly number[]): void {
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
export function componentsOf(instances: Iterable<GraphInstance>): GraphInstance[][] {
  const found = Map.groupBy(instances, ({ component }) => component)
  return [...found].flatMap(([number, members]) => (number === 0 || members.length === 1 ? [] : [members]))
}
