import { readU32 } from '../../../core/base/bytes.ts'
import { EpaxosError } from '../../../core/base/errors.ts'
import type { Engine, InstanceId } from '../../../core/engine/engine.ts'
import { FootprintBuilder, hashed } from '../../../core/engine/footprint.ts'
import type { InstanceView } from '../../../core/protocol/effects.ts'
import type { CoreStatus } from '../../../core/protocol/handle.ts'
import { type Batch, CommandKind } from '../../../core/protocol/messages.ts'
import type { Executor } from '../../execution/executor.ts'
import { GROUP_HEADER_BYTES, groupSize } from '../../execution/groups.ts'
import { type BatchText, batchText } from '../../trace/batch-text.ts'
import {
  type CommitPath,
  eventOf,
  type InstanceEvent,
  type InstanceReport,
  type KeyCoverage,
  PHASES,
  type Phase,
} from '../../trace/events.ts'
import type { PartOptions } from '../base/turn-part.ts'
import type { AgreedTime } from '../clients/time/agreed-time.ts'
import type { InstanceObservers } from './instance-observers.ts'
import { KeyTrail } from './key-trail.ts'

/** The maximum number of entries, one per instance. It covers a few seconds under load. */
const ENTRIES = 1 << 14

/** The initial size of the hash table, which grows before it evicts an entry; many members never need more. */
const FIRST_ENTRIES = 1 << 8

const PATHS: readonly (CommitPath | null)[] = [null, 'fast', 'slow', 'recovered']

/** The field offsets of an entry; the dependencies follow, one per row. Times are in ms of the monotonic clock. */
const At = {
  row: 0,
  slot: 1,
  times: 2,
  path: 7,
  ballot: 8,
  component: 9,
  value: 10,
  record: 11,
  trail: 12,
  noop: 13,
  begun: 14,
  deps: 15,
}
const COMMITTED = At.times + PHASES.indexOf('committed')
const EXECUTED = At.times + PHASES.indexOf('executed')

/**
 * Special values of `At.trail`, which otherwise is the position of the instance's keys in the `KeyTrail`: the instance
 * touches no keys, or its batch has not arrived yet.
 */
const NO_KEYS = -1
const UNKNOWN = -2

const NO_TEXT: BatchText = { commands: 0, keys: [] }

/** A shorter wait between the commit and the execution of an instance, in ms, is not reported. */
const WAIT_MS = 1

/** The member whose instances are recorded. Only its options exist when the recorder is constructed. */
export interface Recorded {
  readonly core: CoreStatus
  readonly executor: Pick<Executor, 'cycle'>
  readonly time: Pick<AgreedTime, 'now'>
  readonly options: Pick<PartOptions, 'machine' | 'clock'> & {
    readonly engine: Engine
    readonly observers: InstanceObservers
  }
}

/**
 * Records when recent instances reached each phase on this replica. It is always on, because slow requests are
 * investigated after the fact. Recording a phase costs a few stores into a flat array and no allocation.
 */
export class Recorder {
  readonly #member: Recorded
  readonly #observers: InstanceObservers
  readonly #fields: number
  #entries: Float64Array
  #size = FIRST_ENTRIES
  readonly #trail = new KeyTrail()
  /** No instance that began after this time has been evicted from the table. */
  #completeSinceMs: number

  constructor(member: Recorded) {
    const { options } = member
    this.#member = member
    this.#observers = options.observers
    this.#fields = At.deps + options.engine.replicas
    this.#entries = new Float64Array(this.#size * this.#fields)
    this.#completeSinceMs = options.clock.now()
  }

  /** Records that an instance has reached a phase. `path` is set for a commit that this replica has decided. */
  readonly step = (instance: InstanceView, phase: Phase, path: CommitPath | null): void => {
    const { executor, options } = this.#member
    const nowMs = options.clock.now()
    const at = this.#entryOf(instance, nowMs)
    const entries = this.#entries
    if (entries[at + At.trail] === UNKNOWN && instance.batch !== null) {
      entries[at + At.trail] = isInternalBatch(instance.batch) ? NO_KEYS : this.#trail.add(instance.batch.footprint)
    }
    const time = at + At.times + PHASES.indexOf(phase)
    if (entries[time] === 0) entries[time] = nowMs
    if (path !== null) entries[at + At.path] = PATHS.indexOf(path)
    entries[at + At.ballot] = instance.ballot
    if (phase === 'executed') entries[at + At.component] = executor.cycle
    else if (instance.batchNumber > 0) {
      entries[at + At.value] = instance.batchNumber
      entries[at + At.record] = instance.batchIndex
    }
    const isNoop = instance.command === CommandKind.noop
    const deps = isNoop ? null : instance.deps
    entries[at + At.noop] = Number(isNoop)
    for (let row = 0; row < options.engine.replicas; row++) entries[at + At.deps + row] = deps?.[row] ?? 0
    const observers = this.#observers
    if (!observers.isObserved || !observers.samples(instance.row, instance.slot, phase === 'executed', nowMs)) return
    observers.emit(this.#event(instance, phase, path, nowMs))
  }

  #offset(row: number, slot: number): number {
    return ((slot * this.#member.options.engine.replicas + row) % this.#size) * this.#fields
  }

  /** Returns the offset of the instance's entry, and creates the entry if there is none. */
  #entryOf(instance: InstanceView, nowMs: number): number {
    const { row, slot } = instance
    let at = this.#offset(row, slot)
    if (this.#entries[at] === row && this.#entries[at + At.slot] === slot) return at
    while (this.#entries[at + At.slot] !== 0 && this.#size < ENTRIES) {
      this.#grow()
      at = this.#offset(row, slot)
    }
    this.#begin(at, instance, nowMs)
    return at
  }

  /** Doubles the hash table. The existing entries cannot collide in it. */
  #grow(): void {
    const before = this.#entries
    this.#size *= 2
    this.#entries = new Float64Array(2 * before.length)
    for (let at = 0; at < before.length; at += this.#fields) {
      if (before[at + At.slot] === 0) continue
      const offset = this.#offset(before[at] as number, before[at + At.slot] as number)
      this.#entries.set(before.subarray(at, at + this.#fields), offset)
    }
  }

  #begin(at: number, { row, slot }: InstanceView, nowMs: number): void {
    this.#completeSinceMs = Math.max(this.#completeSinceMs, this.#entries[at + At.begun] as number)
    this.#entries.fill(0, at, at + this.#fields)
    this.#entries[at] = row
    this.#entries[at + At.slot] = slot
    this.#entries[at + At.begun] = nowMs
    this.#entries[at + At.trail] = UNKNOWN
  }

  #event(instance: InstanceView, phase: Phase, path: CommitPath | null, nowMs: number): InstanceEvent {
    const { core, executor, options } = this.#member
    const { batch } = instance
    const isFirst = phase === 'preaccepted' || phase === 'accepted'
    return eventOf(instance, phase, path, {
      ...(isFirst && batch !== null ? batchText(options.machine, batch.commands) : NO_TEXT),
      replica: core.id,
      atMs: nowMs + this.#aheadMs(),
      component: phase === 'executed' ? executor.cycle : 0,
    })
  }

  /** How far the agreed time, the median of the members' clocks, is ahead of the local monotonic clock. */
  #aheadMs(): number {
    const { time, options } = this.#member
    const { clock } = options
    return (time.now() ?? clock.wall()) - clock.now()
  }

  account(row: number, slot: number): InstanceReport {
    const { core, options } = this.#member
    const [replica, { engine, machine }] = [core.id, options]
    const hasExecuted = core.executed.has(row, slot)
    const at = this.#offset(row, slot)
    const isRecorded = this.#entries[at] === row && this.#entries[at + At.slot] === slot
    const instance = core.instance(row, slot)
    if (isRecorded) {
      const waitsFor = hasExecuted ? this.#waitedFor(at) : instance?.committed ? nameOf(engine.blocker(row, slot)) : ''
      const [events, conflicts] = [this.#eventsAt(at, instance), this.#conflictsOf(at)]
      return { replica, state: hasExecuted ? 'executed' : 'open', events, waitsFor, conflicts }
    }
    if (hasExecuted) return { replica, state: 'truncated', events: [], waitsFor: '' }
    if (instance === undefined || (instance.phase === 0 && instance.ballot === 0)) {
      return { replica, state: 'unknown', events: [], waitsFor: '' }
    }
    const phase = (['recovering', 'preaccepted', 'accepted', 'committed'] as const)[instance.phase]
    const text = instance.batch === null ? NO_TEXT : batchText(machine, instance.batch.commands)
    const events = [eventOf(instance, phase, null, { ...text, replica, atMs: 0, component: 0 })]
    return { replica, state: 'open', events, waitsFor: instance.committed ? nameOf(engine.blocker(row, slot)) : '' }
  }

  #eventsAt(at: number, instance: InstanceView | undefined): InstanceEvent[] {
    const { core, options } = this.#member
    const [replica, { engine }] = [core.id, options]
    const entry = this.#entries.subarray(at, at + this.#fields)
    const field = (name: keyof typeof At) => entry[At[name]] as number
    const [row, slot, ballot, aheadMs] = [field('row'), field('slot'), field('ballot'), this.#aheadMs()]
    const deps = field('noop') === 1 ? [] : [...entry.subarray(At.deps, At.deps + engine.replicas)]
    const text = this.#textOf(instance?.batch?.commands ?? this.#read(field('value'), field('record')))
    const steps = PHASES.flatMap((phase, i) => {
      const timeMs = entry[At.times + i] as number
      return timeMs === 0 ? [] : [{ phase, timeMs }]
    })
    steps.sort((a, b) => a.timeMs - b.timeMs)
    return steps.map(({ phase, timeMs }) => ({
      atMs: timeMs + aheadMs,
      replica,
      row,
      slot,
      phase,
      ballot,
      deps,
      ...text,
      path: phase === 'committed' ? (PATHS[field('path')] ?? null) : null,
      component: phase === 'executed' ? field('component') : 0,
    }))
  }

  #textOf(commands: Uint8Array | null): BatchText {
    return commands === null ? NO_TEXT : batchText(this.#member.options.machine, commands)
  }

  /** Reads a batch from the journal, which retains it at least until all members have executed it. */
  #read(value: number, record: number): Uint8Array | null {
    const { readBatch } = this.#member.core
    if (value === 0 || readBatch === null) return null
    try {
      return readBatch(value, record)?.commands ?? null
    } catch (error) {
      // A storage error is reported when the replica needs the data, not for diagnostics.
      if (error instanceof EpaxosError) return null
      throw error
    }
  }

  /** Returns the dependency that executed last between the commit and the execution of the instance. */
  #waitedFor(at: number): string {
    const entries = this.#entries
    const [committedMs, executedMs] = [entries[at + COMMITTED] as number, entries[at + EXECUTED] as number]
    if (committedMs === 0 || executedMs - committedMs < WAIT_MS) return ''
    let [last, lastMs] = ['', committedMs]
    for (const { name, offset } of this.#dependenciesOf(at)) {
      const otherMs = entries[offset + EXECUTED] as number
      if (otherMs > lastMs && otherMs <= executedMs) [last, lastMs] = [name, otherMs]
    }
    return last
  }

  /** Returns the instance's dependencies in other rows, as `ROW.SLOT`, that are known to interfere with its keys. */
  #conflictsOf(at: number): string[] {
    const own = this.#entries[at + At.trail] as number
    return this.#dependenciesOf(at).flatMap(({ name, offset }) => {
      const other = this.#entries[offset + At.trail] as number
      return own >= 0 && other >= 0 && this.#trail.interfere(own, other) ? [name] : []
    })
  }

  /** Returns the highest dependency of the instance in each other row, if that dependency still has an entry. */
  #dependenciesOf(at: number): { readonly name: string; readonly offset: number }[] {
    const entries = this.#entries
    return [...entries.subarray(at + At.deps, at + this.#fields)].flatMap((slot, row) => {
      const offset = this.#offset(row, slot)
      const isRecorded = slot > 0 && entries[offset] === row && entries[offset + At.slot] === slot
      return isRecorded && row !== entries[at] ? [{ name: nameOf({ row, slot }), offset }] : []
    })
  }

  /** Returns the most recent recorded instances that touch the key or write its whole key prefix, newest first. */
  touching(key: Uint8Array, max: number): InstanceId[] {
    const keys = new FootprintBuilder()
    const { keyspace } = this.#member.options.machine
    if (keyspace === undefined) keys.read(key)
    else keyspace.footprintOfKey(key, keys)
    if (!keys.isOneRead()) return []
    const { lo, hi } = hashed
    const namespace = keys.namespace ?? { lo, hi }
    const found: { readonly row: number; readonly slot: number; readonly begunMs: number }[] = []
    for (let at = 0; at < this.#entries.length; at += this.#fields) {
      const trail = this.#entries[at + At.trail] as number
      if (this.#entries[at + At.slot] === 0 || trail < 0 || !this.#trail.touches(trail, lo, hi, namespace)) continue
      const [row, slot] = this.#entries.subarray(at, at + 2) as unknown as [number, number]
      found.push({ row, slot, begunMs: this.#entries[at + At.begun] as number })
    }
    found.sort((a, b) => b.begunMs - a.begunMs)
    return found.slice(0, max).map(({ row, slot }) => ({ row, slot }))
  }

  /** How far back the history of {@link touching} reaches. */
  get reach(): KeyCoverage {
    let sinceMs = this.#completeSinceMs
    for (let at = 0; at < this.#entries.length; at += this.#fields) {
      const trail = this.#entries[at + At.trail] as number
      if (trail >= 0 && !this.#trail.has(trail)) sinceMs = Math.max(sinceMs, this.#entries[at + At.begun] as number)
    }
    return { lastMs: Math.round(this.#member.options.clock.now() - sinceMs), isTruncated: this.#trail.isTruncated }
  }
}

/** Whether a replica proposed the batch for its own purposes: it is empty, or its only request has no commands. */
function isInternalBatch({ commands }: Batch): boolean {
  return (
    commands.length < GROUP_HEADER_BYTES || (groupSize(commands, 0) === commands.length && readU32(commands, 8) === 0)
  )
}

function nameOf(instance: InstanceId | null): string {
  return instance === null ? '' : `${instance.row}.${instance.slot}`
}
