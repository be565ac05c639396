/** Records traces by wrapping methods of `Core`, which all drivers share. A `RawNode` gives no access to its core. */
import type { Engine, InstanceId, Vector } from '../../../../../src/core/engine/engine.ts'
import { Core } from '../../../../../src/core/protocol/core.ts'
import type { Effects } from '../../../../../src/core/protocol/effects.ts'
import { equal } from '../../../../../src/core/protocol/executed.ts'
import type { Instance } from '../../../../../src/core/protocol/instance.ts'
import { type Message, MessageType, type ProbeOk } from '../../../../../src/core/protocol/messages.ts'
import type { Read } from '../../../../../src/core/protocol/open-reads.ts'
import type { CoreRecord, InstanceRecord } from '../../../../../src/core/protocol/records.ts'
import { type Contents, type EventOf, type Executed, type Life, type ReadKeys, Trace } from './trace.ts'

/** What a core does not know about the program that drives it. */
export interface Driver {
  /** Names the disk of a core, among those of its row; undefined if the core is not observed. */
  diskOf(core: Core): string | undefined
  /**
   * Whether the epoch is closed by the time that this instance is marked as executed. The model only checks that all
   * members close alike.
   */
  hasClosed(core: Core, id: InstanceId): boolean
  /** Calls `served` when the driver serves a read that the core has released. By default that is at once. */
  onServed?(read: Read, served: () => void): void
  /**
   * Calls `confirmed` with the reads of each command of several keys that takes its result from the state. Returns a
   * function that ends this.
   */
  onConfirmed?(confirmed: (reads: readonly Read[]) => void): () => void
  /** Whether each checkpoint restarts the numbers of the journal values for the lives that restore it. */
  readonly renumbers?: boolean
}

const OBSERVED = [
  ...['replay', 'start', 'recordLazily', 'startWriting', 'endWriting', 'take', 'durable', 'markExecuted'],
  ...['snapshot', 'install', 'settled', 'sendNow', 'read', 'receive'],
] as const satisfies (keyof Core & keyof CoreRecorder)[]

type Method = (...args: unknown[]) => unknown

/** Records all cores of the process, from its construction until {@link stop}. One recording runs at a time. */
export class Recording {
  /** By epoch. */
  readonly traces = new Map<number, Trace>()
  readonly driver: Driver
  readonly #recorders = new WeakMap<Core, CoreRecorder | null>()
  readonly #undo: (() => void)[] = []
  /** The first event of each recorded quorum read, and its trace. */
  readonly begun = new WeakMap<Read, { readonly trace: Trace; readonly event: EventOf<'read'> }>()

  constructor(driver: Driver) {
    this.driver = driver
    for (const name of OBSERVED) this.#wrap(name)
    if (driver.onConfirmed !== undefined) this.#undo.push(driver.onConfirmed((reads) => this.#confirm(reads)))
  }

  stop(): void {
    for (const undo of this.#undo.splice(0)) undo()
  }

  #confirm(reads: readonly Read[]): void {
    const begun = reads.flatMap((read) => this.begun.get(read) ?? [])
    const [first] = begun
    first?.trace.add(first.event.life, { kind: 'confirm', reads: begun.map(({ event }) => event.read) })
  }

  #wrap(name: (typeof OBSERVED)[number]): void {
    const original = Core.prototype[name] as Method
    const recorderOf = (core: Core) => this.#recorderOf(core)
    function wrapped(this: Core, ...args: unknown[]): unknown {
      const recorder = recorderOf(this)
      if (recorder === null) return original.apply(this, args)
      return (recorder[name] as Method).call(recorder, () => original.apply(this, args), ...args)
    }
    Object.assign(Core.prototype, { [name]: wrapped })
    this.#undo.push(() => Object.assign(Core.prototype, { [name]: original }))
  }

  #recorderOf(core: Core): CoreRecorder | null {
    // The simulator binds some methods, so a wrapper may be called after the end.
    if (this.#undo.length === 0 || this.traces.get(core.epoch)?.isCut) return null
    if (!this.#recorders.has(core)) this.#recorders.set(core, this.#newRecorder(core))
    return this.#recorders.get(core) ?? null
  }

  #newRecorder(core: Core): CoreRecorder | null {
    const disk = this.driver.diskOf(core)
    if (disk === undefined) return null
    const trace = this.traces.get(core.epoch) ?? new Trace(core.epoch, core.quorums)
    this.traces.set(core.epoch, trace)
    return new CoreRecorder(core, disk, trace, this)
  }
}

/** Has a method for each observed one of `Core`. It gets `proceed`, which calls the original, and the arguments. */
class CoreRecorder {
  readonly #core: Core
  readonly #trace: Trace
  readonly #driver: Driver
  readonly #begun: Recording['begun']
  readonly #life: Life
  readonly #lastRecords = new WeakMap<Instance, EventOf<'record'>>()
  /** The recorded quorum reads that the core has not released. */
  readonly #reads = new Map<Read, ReadKeys>()
  #replayedNumber = 0
  #heartbeat = ''
  #hasClosed = false

  constructor(core: Core, disk: string, trace: Trace, { driver, begun }: Recording) {
    this.#core = core
    this.#trace = trace
    this.#driver = driver
    this.#begun = begun
    this.#life = { row: core.id, disk, restored: contentsOf(core) }
    trace.add(this.#life, { kind: 'begin' })
    keepLastOrder(core.engine)
  }

  replay(proceed: () => void, record: CoreRecord, number: number): void {
    if (number !== this.#replayedNumber) this.#trace.add(this.#life, { kind: 'replay', number, first: nameOf(record) })
    this.#replayedNumber = number
    proceed()
  }

  start(proceed: () => void, number: number): void {
    this.#life.lastReplayed = number
    this.#trace.add(this.#life, { kind: 'start', number })
    proceed()
  }

  recordLazily(proceed: () => void, instance: Instance, record: InstanceRecord): void {
    const happening = { kind: 'record', record, number: this.#core.nextNumber, isTentative: false } as const
    this.#lastRecords.set(instance, this.#trace.add(this.#life, happening))
    proceed()
  }

  startWriting(proceed: () => void, instance: Instance): void {
    this.#setTentative(instance, true)
    proceed()
  }

  endWriting(proceed: () => void, instance: Instance): void {
    this.#setTentative(instance, false)
    proceed()
  }

  #setTentative(instance: Instance, isTentative: boolean): void {
    const commit = this.#lastRecords.get(instance)
    if (commit !== undefined) commit.isTentative = isTentative
  }

  take(proceed: () => Effects): Effects {
    const effects = proceed()
    const { records, number, reads } = effects
    const first = records.find((record) => 'epoch' in record)
    if (records.length > 0) this.#trace.add(this.#life, { kind: 'write', number, first: first && nameOf(first) })
    for (const read of reads) this.#release(read)
    return effects
  }

  durable(proceed: () => void, number: number): void {
    this.#trace.add(this.#life, { kind: 'sync', number })
    proceed()
  }

  markExecuted(proceed: () => void, row: number, slot: number): void {
    const id = { row, slot }
    const closes = !this.#hasClosed && this.#driver.hasClosed(this.#core, id)
    this.#hasClosed ||= closes
    this.#trace.add(this.#life, { kind: 'apply', id, component: componentOf(this.#core.engine, id), closes })
    proceed()
  }

  snapshot(proceed: () => unknown): unknown {
    const core = this.#core
    this.#trace.add(this.#life, { kind: 'snapshot', contents: contentsOf(core), number: core.nextNumber - 1 })
    return proceed()
  }

  install(proceed: () => unknown): unknown {
    const result = proceed()
    this.#trace.add(this.#life, { kind: 'install', contents: contentsOf(this.#core) })
    return result
  }

  settled(proceed: () => void, checkpoint: Executed): void {
    const { durably } = this.#core
    const wasBlocked = durably.isBlocked
    proceed()
    if (wasBlocked && !durably.isBlocked) this.#trace.add(this.#life, { kind: 'settle', checkpoint })
  }

  sendNow(proceed: () => void, _to: number, message: Message): void {
    if (message.type === MessageType.heartbeat) this.#report(message.executed)
    else if (message.type === MessageType.probeOk) {
      const { responses } = this.#trace
      const name = responseName(this.#core.id, message)
      if (!responses.has(name)) responses.set(name, this.#trace.add(this.#life, { kind: 'respond', response: message }))
    }
    proceed()
  }

  read(proceed: () => void, reads: readonly Read[]): void {
    for (const read of reads) {
      if (!this.#trace.admitsRead()) break
      const event = this.#trace.add(this.#life, { kind: 'read', read: { ...read } })
      this.#reads.set(read, event.read)
      this.#begun.set(read, { trace: this.#trace, event })
    }
    proceed()
  }

  receive(proceed: () => void, from: number, message: Message): void {
    if (message.type === MessageType.probeOk) return this.#receiveResponse(proceed, from, message)
    const { floor, durably } = this.#core
    proceed()
    // A member raises its floor by what it has durably executed, before it reports that. To the model, it has sent a
    // heartbeat that was lost.
    if (!equal(floor, this.#core.floor)) this.#report(durably.set.vector)
  }

  #report(executed: Vector): void {
    const heartbeat = { kind: 'heartbeat', executed, floor: this.#core.floor } as const
    const text = `${executed} ${heartbeat.floor}`
    if (text !== this.#heartbeat) this.#trace.add(this.#life, heartbeat)
    this.#heartbeat = text
  }

  #receiveResponse(proceed: () => void, from: number, message: ProbeOk): void {
    const open = this.#core.reads.probes.get(message.number)
    const responded = open?.responded
    proceed()
    const sent = this.#trace.responses.get(responseName(from, message))
    if (open === undefined || open.responded === responded || sent === undefined) return
    sent.counted = { keys: open.probe.keys, reads: open.reads.flatMap((read) => this.#reads.get(read) ?? []) }
  }

  #release(released: Read): void {
    const read = this.#reads.get(released)
    this.#reads.delete(released)
    if (read === undefined) return
    const served = () => this.#trace.add(this.#life, { kind: 'serve', read })
    if (this.#driver.onServed === undefined) served()
    else this.#driver.onServed(released, served)
  }
}

function contentsOf({ executed, rows }: Core): Contents {
  const sets = { executed: executed.vector, beyond: rows.map(({ row }) => executed.beyond(row)) }
  const open = rows.flatMap((row) => [...row.open]).filter(({ isIndexed, committed }) => isIndexed || committed)
  const names = open.map((instance) => `${instance} ${instance.committed}`).sort()
  return { ...sets, signature: JSON.stringify([sets, names]) }
}

function nameOf(record: CoreRecord): string {
  return JSON.stringify(record, ['type', 'row', 'slot', 'ballot', 'limit'])
}

/** A message is encoded on its way, so its receiver has another object than its sender. */
function responseName(from: number, { start, number, floor, writers }: ProbeOk): string {
  return JSON.stringify([from, start, number, floor, writers.map(({ key, row, slot }) => [key, row, slot])])
}

/** The last result of each engine's `execute`. */
const orders = new WeakMap<Engine, number[]>()

function keepLastOrder(engine: Engine): void {
  if (orders.has(engine)) return
  orders.set(engine, [])
  const execute = engine.execute.bind(engine)
  engine.execute = () => {
    const order = execute()
    orders.set(engine, [...order])
    return order
  }
}

/** Returns the component in which the engine has last ordered the instance, or else the instance alone. */
function componentOf(engine: Engine, id: InstanceId): InstanceId[] {
  const order = (orders.get(engine) as number[]).values()
  const next = () => order.next().value as number
  for (const length of order) {
    const component = Array.from({ length }, () => ({ row: next(), slot: next() }))
    if (component.some(({ row, slot }) => row === id.row && slot === id.slot)) return component
  }
  return [id]
}
