/**
 * Replays a trace as steps of `proof/order.model`. The names of the model's variables are used as they are there: `p`
 * is a replica, `x` and `y` are instances, and `r` is a read.
 */
import type { Model } from '../../../../../proof/language.ts'
import { Machine, type Value } from '../../../../../proof/machine.ts'
import type { InstanceId } from '../../../../../src/core/engine/engine.ts'
import { addVote } from '../../../../../src/core/protocol/quorums.ts'
import { RecordType } from '../../../../../src/core/protocol/records.ts'
import { Nonconformance } from '../nonconformance.ts'
import { History } from './history.ts'
import { footprintIn, Meaning } from './meaning.ts'
import { toldBy } from './reads.ts'
import type { Event, EventOf, Trace } from './trace.ts'

/** Up to this many instances, the invariants and theorems are evaluated at the end. */
const FEW_INSTANCES = 40

interface ReplayOptions {
  readonly seed: number
  /** See `Driver.renumbers`. */
  readonly renumbers: boolean
  /** Called with the name of each action that is taken, and of some rare cases. */
  readonly count: (what: string) => void
}

/** Has a method for each kind of event, which takes the steps that the event stands for. */
export class Replay {
  readonly #model: Model
  readonly #history: History
  readonly #meaning: Meaning
  readonly #machine: Machine
  readonly #count: ReplayOptions['count']
  readonly #entered = new Set<number>()
  /** The sets with which members have closed the epoch. */
  readonly #closings: number[] = []
  /** For each instance, those that it reaches by edges. It is set at the end. */
  #reachable: Set<number>[] = []
  /** The seed and the epoch. */
  readonly #name: string
  #event: Event | undefined

  constructor(model: Model, trace: Trace, { seed, renumbers, count }: ReplayOptions) {
    this.#model = model
    this.#history = new History(trace, renumbers)
    this.#meaning = new Meaning(trace, this.#history)
    const { constants, domains } = this.#meaning.world
    // The proof defines `same` by all sets of instances, which are too many to try.
    const same = (x: number, y: number) => this.#reachable[x]!.has(y) && this.#reachable[y]!.has(x)
    this.#machine = new Machine(model, { constants: { ...constants, same }, domains })
    this.#count = count
    this.#name = `seed ${seed}, epoch ${trace.epoch}`
  }

  /** @throws {Nonconformance} at the first step that the model refuses */
  run(): void {
    for (const event of this.#history.events) {
      this.#event = event
      this[event.kind](event.life.row, event as never)
    }
    this.#event = undefined
    if (this.#meaning.instances.length <= FEW_INSTANCES) this.#checkFacts()
  }

  begin(p: number, { life }: EventOf<'begin'>): void {
    const restart = this.#history.restartOf(life)
    if (restart === undefined) return this.#enter(p, this.#meaning.setOfCheckpoint(life.restored))
    const { checkpoint, lastValue } = restart
    this.#expect(checkpoint !== undefined, 'a restart uses a checkpoint of its member')
    this.#syncUpTo(p, lastValue)
    this.#endCheckpoint(p)
    this.#take('restart', p)
    this.#expect(this.#number('durable', p) === lastValue, 'a restart keeps what was durable')
    this.#expect(this.#number('savedNumber', p) === checkpoint?.number, 'a restart does not fall behind an install')
    if (this.#number('savedNumber', p) > 0) this.#count('restart from a checkpoint')
  }

  /** A member that enters in the middle of an epoch has installed a peer's checkpoint, and made it its own. */
  #enter(p: number, executed: number): void {
    this.#expect(!this.#entered.has(p), 'a member takes part in an epoch with one disk')
    this.#entered.add(p)
    if (!this.#meaning.instances.some((x) => this.#is('lists', executed, x))) return
    for (const action of ['install', 'beginCheckpoint']) this.#take(action, p, executed)
    for (const action of ['endCheckpoint', 'settle']) this.#take(action, p)
  }

  replay(p: number, event: EventOf<'replay' | 'start'>): void {
    while (this.#number('last', p) < this.#history.numberOf(event)) this.#replayStep('replayValue', p)
  }

  start(p: number, event: EventOf<'start'>): void {
    if (!this.#is('replaying', p)) return
    this.replay(p, event)
    this.#replayStep('endReplay', p)
  }

  #replayStep(action: string, p: number): void {
    const last = this.#number('last', p)
    const due = this.#meaning.setOf((x) => this.#is('promised', p, x) && this.#number('promisedAt', p, x) <= last)
    const waiting = this.#meaning.instances.filter((x) => this.#is('committed', p, x) && !this.#is('taken', p, x))
    this.#domains.ids = this.#closuresOf(p, waiting)
    this.#take(action, p, due)
  }

  record(p: number, event: EventOf<'record'>): void {
    const { type } = event.record
    const x = this.#meaning.instanceOf(event.record)
    if (type === RecordType.pre && !this.#is('preAccept', x)) this.#take('propose', x)
    // In the model `hasInit` is never lost, so a record that a crash will lose does not set it.
    const isStored = (type === RecordType.pre || type === RecordType.val) && this.#history.survives(event) !== false
    if (isStored) this.#take('store', p, x)
    if (footprintIn(event) !== undefined && !this.#is('known', p, x)) this.#take('learn', p, x)
    const commit = this.#meaning.commitOf(event)
    if (commit === undefined) return
    const value = this.#meaning.valueOf(commit)
    if (!this.#is('commit', x, value)) this.#decide(x, value)
    this.#take('onCommit', p, x, value)
  }

  /**
   * The theorems of consensus held before this step, and only a pair with `x` can break them. That needs the value of
   * an interfering instance on which `x` does not depend, so the quantifiers are spared all other values.
   */
  #decide(x: number, value: number): void {
    const all = this.#domains.value as Value[]
    const rivals = this.#meaning.instances.filter(
      (y) => this.#is('decided', y) && !this.#is('has', value, y) && this.#is('interfere', x, y),
    )
    this.#domains.value = [...new Set([value, ...rivals.map((y) => this.#number('final', y))])]
    this.#take('decide', x, value)
    this.#domains.value = all
  }

  write(p: number, event: EventOf<'write'>): void {
    this.#take('write', p)
    this.#expect(this.#number('written', p) === this.#history.numberOf(event), 'journal values are consecutive')
  }

  sync(p: number, event: EventOf<'sync'>): void {
    this.#syncUpTo(p, this.#history.numberOf(event))
  }

  #syncUpTo(p: number, number: number): void {
    if (number > this.#number('durable', p)) this.#take('sync', p, number)
  }

  apply(p: number, { id, component }: EventOf<'apply'>): void {
    const x = this.#meaning.instanceOf(id)
    const members = component.map((member) => this.#meaning.instanceOf(member))
    if (!this.#is('busy', p)) this.#takeComponent(p, members)
    this.#take('apply', p, x)
    if (x !== members.at(-1)) return
    const done = this.#setOf('done', p)
    this.#take('finish', p, done)
    if (!this.#is('closed', p)) return
    this.#closings.push(done)
    this.#count('closing')
  }

  #takeComponent(p: number, members: readonly number[]): void {
    const isDone = this.#machine.reader('done')
    const component = this.#meaning.setOf((x) => members.includes(x))
    const after = this.#meaning.setOf((x) => isDone(p, x) || members.includes(x))
    this.#domains.ids = members.length > 1 ? this.#closuresOf(p, members) : []
    this.#take('take', p, component, this.#setOf('done', p), after)
    if (members.length > 1) this.#count('cycle')
  }

  /**
   * Returns, for each instance, the set of those that it waits for, directly or not. A quantifier over the sets that
   * are closed under edges needs only these: with a member, such a set contains all that the member reaches.
   */
  #closuresOf(p: number, instances: readonly number[]): number[] {
    const [isCommitted, waitsFor] = [this.#machine.reader('committed'), this.#machine.reader('waitsFor')]
    return instances.map((first) => {
      const reached = this.#reachedFrom(first, (x, y) => isCommitted(p, x) && waitsFor(p, x, y))
      return this.#meaning.setOf((x) => reached.has(x))
    })
  }

  #reachedFrom(first: number, isEdge: (x: number, y: number) => boolean): Set<number> {
    const reached = new Set([first])
    for (const x of reached)
      for (const y of this.#meaning.instances) if (!reached.has(y) && isEdge(x, y)) reached.add(y)
    return reached
  }

  /** The model reports all that a heartbeat may, and raises the floor as far as it may. The code may lag behind. */
  heartbeat(p: number, { executed, floor }: EventOf<'heartbeat'>): void {
    const meaning = this.#meaning
    const [isReported, isEverywhere] = [this.#machine.reader('reported'), this.#machine.reader('everywhere')]
    this.#take('heartbeat', p)
    for (const x of meaning.instances) {
      if (!isEverywhere(x) && meaning.nodes.every((m) => isReported(m, x))) this.#take('raiseFloor', x)
      this.#expect(isReported(p, x) || !meaning.isWithin(executed, x), 'a heartbeat reports only what is `repeatable`')
      this.#expect(isEverywhere(x) || !meaning.isWithin(floor, x), 'the floor has only what all members have reported')
    }
  }

  snapshot(p: number, event: EventOf<'snapshot'>): void {
    const executed = this.#meaning.setOfCheckpoint(event.contents)
    if (this.#history.isSaved(event)) {
      this.#endCheckpoint(p)
      this.#take('beginCheckpoint', p, executed)
    } else this.#take('offer', p, executed)
  }

  /** The core does not see when a checkpoint is complete, so that happens as late as possible. */
  #endCheckpoint(p: number): void {
    if (this.#is('saving', p)) this.#take('endCheckpoint', p)
  }

  install(p: number, { contents }: EventOf<'install'>): void {
    this.#take('install', p, this.#meaning.setOfCheckpoint(contents))
  }

  settle(p: number): void {
    this.#endCheckpoint(p)
    this.#take('settle', p)
  }

  /** The reader's own response is no message. It counts as the least one that the model permits. */
  read(p: number, { read }: EventOf<'read'>): void {
    const r = this.#meaning.readOf(read)
    this.#domains.ids = this.#closings
    this.#take('beginRead', r)
    const mustTell = (x: number) => this.#is('hasInit', p, x) && !this.#is('had', r, x) && this.#is('writes', x, r)
    this.#take('onProbe', r, p, this.#meaning.setOf(mustTell))
  }

  respond(p: number, { response, counted }: EventOf<'respond'>): void {
    if (counted === undefined) return
    for (const read of counted.reads) {
      const prefixes = toldBy(response, counted.keys, read)
      const told = this.#meaning.setOf((x) => this.#meaning.isWithin(prefixes, x))
      this.#take('onProbe', this.#meaning.readOf(read), p, told)
    }
  }

  serve(_: number, { read }: EventOf<'serve'>): void {
    const r = this.#meaning.readOf(read)
    const responders = this.#meaning.nodes.filter((m) => this.#is('responded', r, m))
    this.#take(
      'serve',
      r,
      responders.reduce((votes, m) => addVote(votes, m), 0),
    )
  }

  /**
   * Each key of the command is a read of the model. Those that began together take effect at one moment. The model does
   * not know the command, so it would not notice a key or a namespace that is not probed.
   */
  confirm(_: number, { reads }: EventOf<'confirm'>): void {
    const moments = new Set<string>()
    for (const r of reads.map((read) => this.#meaning.readOf(read))) {
      this.#take('confirm', r)
      moments.add(`${this.#meaning.instances.filter((x) => this.#is('ranBeforeRead', r, x))}`)
    }
    this.#expect(moments.size === 1, 'the keys of a command are probed at one moment')
  }

  /** The facts follow from the proof, so evaluating them tests the checker, and that the constants keep the axioms. */
  #checkFacts(): void {
    const { instances, allSets } = this.#meaning
    this.#reachable = instances.map((x) => this.#reachedFrom(x, this.#machine.reader('edge')))
    this.#domains.ids = allSets.filter((set) => this.#is('offered', set) || this.#is('closedWith', set))
    for (const { kind, name } of this.#model.facts.values()) {
      if (['axiom', 'invariant', 'theorem'].includes(kind)) this.#expect(this.#machine.holds(name), `${kind} ${name}`)
    }
    this.#count('all facts evaluated')
  }

  get #domains(): Record<string, readonly Value[]> {
    return this.#meaning.world.domains
  }

  #is(name: string, ...args: number[]): boolean {
    return this.#machine.get(name, ...args)
  }

  #number(name: string, ...args: number[]): number {
    return this.#machine.get<number>(name, ...args)
  }

  /** Returns the set of the instances for which a relation holds at a replica. */
  #setOf(name: string, p: number): number {
    const holds = this.#machine.reader(name)
    return this.#meaning.setOf((x) => holds(p, x))
  }

  #take(action: string, ...args: number[]): void {
    const refusal = this.#machine.attempt(action, args)
    if (refusal !== null) this.#refuse(`the model refuses ${action}: ${refusal.rule}`)
    this.#count(action)
  }

  #expect(holds: boolean, rule: string): void {
    if (!holds) this.#refuse(rule)
  }

  #refuse(rule: string): never {
    const step = this.#event === undefined ? 'at the end' : `step ${this.#event.at} (${describe(this.#event)})`
    throw new Nonconformance(`${this.#name}, ${step}: ${rule}`)
  }
}

function describe(event: Event): string {
  const nameOf = ({ row, slot }: InstanceId) => `${row}.${slot}`
  const what = `row ${event.life.row}: ${event.kind}`
  if (event.kind === 'record') return `${what} of ${nameOf(event.record)}`
  if (event.kind === 'apply') return `${what} ${nameOf(event.id)} of {${event.component.map(nameOf)}}`
  if (event.kind === 'heartbeat') return `${what} with [${event.executed}], floor [${event.floor}]`
  return 'number' in event ? `${what} ${event.number}` : what
}
