import { union } from '../../../../src/consensus/codec/token.ts'
import { encodeExpire, encodeGroup, encodeOpen } from '../../../../src/consensus/execution/groups.ts'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import type { Consistency, GroupResponse } from '../../../../src/consensus/node/base/requests.ts'
import { fromLatin1, latin1 } from '../../../../src/core/base/bytes.ts'
import { EVERYTHING, type Footprint, FootprintBuilder } from '../../../../src/core/engine/footprint.ts'
import type { Random } from '../../../support/random.ts'
import { markedName, type Recorded, sessionName } from '../checks/record.ts'
import { Violation } from '../checks/violation.ts'
import { WeakReads } from '../checks/weak-reads.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { budgetOf } from '../faults/limits.ts'
import { stream } from '../options.ts'
import type { ClientInput } from './workload.ts'

interface ClientSession {
  /** Empty until the session is opened. */
  readonly name: string
  /** The number of the next command, and the lower numbers that have no response yet. */
  next: number
  readonly outstanding: Set<number>
}

function openSession(name: string): ClientSession {
  return { name, next: 1, outstanding: new Set() }
}

/** A request in flight: commands that were sent together, or the expiry of the client's session. */
interface Request {
  readonly operations: readonly Recorded[]
  readonly group: Uint8Array
  /** The operation of each command in the group; null for a marker. Absent if there are no markers. */
  readonly layout?: readonly (Recorded | null)[]
  readonly session: ClientSession
  /** The number of the first command in its session; 0 without one. */
  readonly first: number
  /** Whether the request is retried until some replica responds. */
  readonly repeatable: boolean
  /** The consistency mode of the request. */
  readonly how: Consistency
  /** The number of attempts so far. */
  tries: number
  open: boolean
  /** The operations that this request repeats after its session has expired; null if it repeats nothing. */
  readonly repeats: readonly Recorded[] | null
  /** Whether the result is the name of a new session. */
  readonly isOpening: boolean
  readonly whenDone: () => void
}

/** The one-way delay between a client and a replica, in ms. */
const HOP_MS = 0.5
/** A client without think time still lets time advance. */
const MIN_PAUSE_MS = 0.2
/** The pause after a refusal, before the client tries another replica. */
const PAUSE_MS = 20
const MAX_GROUP = 3
/** The fraction of single-key reads that are quorum reads; the others go through the log. */
const UNLOGGED = 0.7
/** One of this many latest writes is read again. Older ones have reached every replica. */
const RECENT = 4
/** The fraction of the reads after a write that contact no quorum. */
const WEAK = 0.4

/**
 * A client with the guarantees of docs/consistency.md. With a session it retries, at any replica, until it has a
 * response. Without a session it sends once, and if no response arrives the outcome is unknown.
 */
export class SimulatedClient {
  readonly id: number
  readonly #world: World
  readonly #random: Random
  /** Chooses the read modes. It is a separate stream, so that all other draws stay unchanged. */
  readonly #readRandom: Random
  /** Chooses which earlier write is read again. */
  readonly #olderRandom: Random
  readonly #weakReads: WeakReads
  /** The read token of the last response. It includes the token that the request carried. */
  #token = ''
  /** The writes of this client, which its token covers. */
  readonly #written: Recorded[] = []
  /** The probability that a read immediately follows a write. */
  readonly #chases: number
  readonly #hasSession: boolean
  /** Only used for footprints; nothing is applied to it. */
  readonly #machine: StateMachine
  #session = openSession('')
  #sessions = 0
  readonly #open = new Set<Request>()
  #target: number
  #left: number
  #draws = 0
  #stopped = false
  #usesFullTimeout = false
  #expiring = false
  #opening = false
  #last: Request | null = null

  constructor(world: World, id: number) {
    const { seed, clients } = world.options
    this.id = id
    this.#world = world
    this.#random = stream(seed, `client ${id}`)
    this.#readRandom = stream(seed, `reads of client ${id}`)
    this.#olderRandom = stream(seed, `older writes of client ${id}`)
    this.#weakReads = new WeakReads(world)
    this.#chases = this.#readRandom.pick([0, 0.3, 1])
    this.#machine = world.workload.machine()
    this.#hasSession = id < clients.withSession
    this.#target = this.#random.below(world.replicas.length)
    this.#left = clients.operations
    this.#newSession()
  }

  /** The number of requests without a response. */
  get waiting(): number {
    return this.#open.size
  }

  start(): void {
    const { thinkMs, window } = this.#world.options.clients
    this.#world.time.after(MIN_PAUSE_MS + 2 * this.#random.next() * thinkMs, () => {
      if (this.#stopped || this.#left === 0) return
      if (this.#hasSession && this.#session.name === '') this.#openSession()
      else if (this.#open.size < window && !this.#expiring) this.#ask()
      this.start()
    })
  }

  /** Stops sending new requests. */
  stop(): void {
    this.#stopped = true
  }

  /** Discards all requests, as a new process would. */
  restart(): void {
    this.#world.happened('client ends', this.id)
    for (const request of this.#open) request.open = false
    this.#open.clear()
    this.#expiring = false
    this.#opening = false
    this.#last = null
    this.#newSession()
  }

  /** Sends one operation to a replica, regardless of what is in flight. */
  ask(input: ClientInput, replica: number): void {
    this.#target = replica
    this.#send(this.#request([input]))
  }

  /** From now on the client waits as long as a replica does. On a slow network, its own timeout may be too short. */
  useFullTimeout(): void {
    this.#usesFullTimeout = true
  }

  /** Sends a random operation to a replica, unless the session is being expired. */
  sendAny(replica: number): void {
    if (!this.#expiring) this.ask(this.#draw(), replica)
  }

  #ask(): void {
    const { expire, hedge } = this.#world.options.clients
    if (this.#session.name !== '' && this.#open.size === 0 && this.#random.chance(expire)) return this.#expire()
    // Groups halt only if they have several commands.
    const [alone, max] = this.#world.options.limits === undefined ? [0.9, MAX_GROUP] : [0.5, 2 * MAX_GROUP]
    const count = this.#random.chance(alone) ? 1 : 2 + this.#random.below(max - 1)
    this.#left = Math.max(0, this.#left - count)
    const request = this.#request(Array.from({ length: count }, () => this.#draw()))
    this.#send(request)
    if (request.repeatable && this.#random.chance(hedge)) this.#attempt(request, this.#other())
  }

  #draw(): ClientInput {
    const { pools, workload, time } = this.#world
    return workload.draw(this.#random, pools.draw(this.#random, time.now), `${this.id}x${++this.#draws}`)
  }

  #request(inputs: readonly ClientInput[]): Request {
    const { workload } = this.#world
    const commands = inputs.map(workload.command)
    if (commands.every((command) => this.#readsOneKey(command)) && this.#readRandom.chance(UNLOGGED)) {
      const operations = inputs.map((input) => this.#world.record.read(this.id, input))
      return this.#quorumRead(operations)
    }
    if (this.#session.name === '') return this.#markedRequest(inputs)
    const session = this.#session
    const { name, next: first, outstanding } = session
    session.next += commands.length
    for (let number = first; number < session.next; number++) outstanding.add(number)
    const operations = inputs.map((input, i) => this.#call(input, sessionName(name, first + i), true))
    return this.#sessionRequest(session, first, operations)
  }

  #sessionRequest(session: ClientSession, first: number, operations: readonly Recorded[]): Request {
    const commands = operations.map(({ input }) => this.#world.workload.command(input))
    const acknowledged = Math.min(...session.outstanding) - 1
    const group = encodeGroup(commands, { session: fromLatin1(session.name), first, acknowledged })
    return { ...FRESH, session, operations, group, first, repeatable: true }
  }

  /** Without a session, a unique marker identifies the commands before it. Where groups halt, each command has one. */
  #markedRequest(inputs: readonly ClientInput[]): Request {
    const { workload, record, options } = this.#world
    const commands: Uint8Array[] = []
    const layout: (Recorded | null)[] = []
    for (const part of options.limits === undefined ? [inputs] : inputs.map((input) => [input])) {
      const marker = workload.marker?.(`${this.id}m${++this.#draws}`)
      const sent = [...part.map(workload.command), ...(marker === undefined ? [] : [marker])]
      const last = record.marker(sent.at(-1) as Uint8Array)
      commands.push(...sent)
      layout.push(...part.map((input, i) => this.#call(input, markedName(last, sent.length - 1 - i), false)))
      if (marker !== undefined) layout.push(null)
    }
    const operations = layout.filter((operation) => operation !== null)
    const group = encodeGroup(commands)
    return { ...FRESH, session: this.#session, operations, layout, group, first: 0, repeatable: false }
  }

  #readsOneKey(command: Uint8Array): boolean {
    const keys = new FootprintBuilder()
    this.#machine.footprint(command, 0, command.length, keys)
    return keys.isOneRead()
  }

  #quorumRead(operations: readonly Recorded[]): Request {
    const group = encodeGroup(operations.map(({ input }) => this.#world.workload.command(input)))
    const session = openSession('')
    return { ...FRESH, session, operations, group, first: 0, repeatable: true, how: 'linearizable' }
  }

  #newSession(): void {
    const { opens } = this.#world.options.clients
    const hasName = this.#hasSession && !opens
    this.#session = openSession(hasName ? `client ${this.id} session ${++this.#sessions}` : '')
  }

  #openSession(): void {
    if (this.#opening) return
    this.#opening = true
    this.#send({
      ...FRESH,
      session: this.#session,
      operations: [],
      group: encodeOpen(),
      first: 0,
      repeatable: true,
      isOpening: true,
    })
  }

  #opened(session: ClientSession, { status, result }: ResultReader): void {
    if (status !== Status.applied) throw new Violation('Sessions', `status ${status} of an opening`)
    this.#world.counters.add('sessions opened by a command')
    this.#opening = false
    if (session === this.#session) this.#session = openSession(latin1(result, 0, result.length))
  }

  /** Expires the session permanently. The response to a repeated request of that session must report this. */
  #expire(): void {
    const last = this.#last
    this.#expiring = true
    const session = this.#session
    const group = encodeExpire(fromLatin1(session.name))
    this.#world.counters.add('sessions expired')
    const whenDone = (): void => {
      this.#expiring = false
      this.#newSession()
      if (last === null) return
      this.#send({ ...last, ...FRESH, operations: [], repeats: last.operations })
    }
    this.#last = null
    this.#send({ ...FRESH, session, operations: [], group, first: 0, repeatable: true, whenDone })
  }

  #call(input: ClientInput, name: string, hasSession: boolean): Recorded {
    const keys = new FootprintBuilder()
    const command = this.#world.workload.command(input)
    this.#machine.footprint(command, 0, command.length, keys)
    const onlyReads = keys.writes === 0
    const writes = writtenKeys(keys.take())
    return this.#world.record.call({
      process: this.id,
      input,
      name,
      onlyReads,
      isOnce: hasSession && !onlyReads,
      writes,
    })
  }

  #send(request: Request): void {
    this.#open.add(request)
    this.#attempt(request, this.#target)
  }

  #attempt(request: Request, replica: number): void {
    if (!request.open) return
    const { time, options } = this.#world
    const attempt = ++request.tries
    if (attempt > 1) this.#world.counters.add('requests sent again')
    this.#world.happened('requests', this.id, replica, ...request.operations.map(({ input }) => input.text))
    let heard = false
    time.after(HOP_MS, () => {
      const run = this.#world.replicas[replica]?.run
      this.#world.replicas[replica]?.submit(
        request.group,
        { consistency: request.how, min: '' },
        (response) => {
          // The token comes from the process that got the request: the replica may have restarted by now.
          const own = run?.requests.token ?? ''
          const copy = response.outcome === 'done' ? { ...response, results: response.results.slice() } : response
          time.after(HOP_MS, () => {
            heard = true
            this.#token = union(own, this.#token)
            this.#heard(request, attempt, copy)
          })
        },
        () =>
          time.after(HOP_MS, () => {
            heard = true
            this.#unknown(request, attempt)
          }),
      )
    })
    time.after(Math.max(options.clients.timeoutMs, this.#usesFullTimeout ? options.requestTimeoutMs : 0), () => {
      if (!heard) this.#unknown(request, attempt)
    })
  }

  #heard(request: Request, attempt: number, response: GroupResponse): void {
    if (!request.open) return
    if (response.outcome === 'done') return this.#done(request, response.results)
    if (response.outcome === 'unknown') return this.#unknown(request, attempt)
    if (!this.#isRetried(response.code)) throw new Violation('Responses', `${response.code}: ${response.message}`)
    this.#world.counters.add(`refused: ${response.code}`)
    if (this.#stopped && !request.repeatable) {
      for (const operation of request.operations) this.#world.record.refused(operation)
      return this.#close(request)
    }
    this.#again(request, attempt)
  }

  #isRetried(code: string): boolean {
    return RETRIED.has(code) || (this.#world.options.changes !== undefined && RETRIED_LATER.has(code))
  }

  /** Handles a missing response or an unknown outcome: a repeatable request is retried at another replica. */
  #unknown(request: Request, attempt: number): void {
    if (!request.open) return
    if (request.repeatable) return this.#again(request, attempt)
    this.#world.counters.add('outcomes unknown')
    this.#close(request)
  }

  /** Retries the request, unless it was already sent again. */
  #again(request: Request, attempt: number): void {
    if (request.tries !== attempt) return
    const own = this.#other()
    this.#target = own
    // A client has one connection. After the faults, each request must find a responsive replica, whatever the others
    // choose.
    this.#world.time.after(PAUSE_MS, () => this.#attempt(request, this.#world.healed ? own : this.#target))
  }

  #other(): number {
    const there = this.#world.replicas.filter(({ mayComeBack }) => mayComeBack)
    const next = there.findIndex(({ id }) => id === this.#target) + 1
    return (there[(next + this.#random.below(Math.max(1, there.length - 1))) % there.length] as SimulatedReplica).id
  }

  #done(request: Request, results: Uint8Array): void {
    const reader = new ResultReader(results)
    let deferredFrom = -1
    for (let index = 0; deferredFrom < 0 && reader.next(); index++) {
      const operation = (request.layout ?? request.operations)[index]
      if (reader.status === Status.kept) this.#world.counters.add('results replayed from a session')
      if (reader.status === Status.expired) this.#world.counters.add('refused by a closed session')
      if (request.isOpening) this.#opened(request.session, reader)
      else if (request.repeats !== null) this.#repeated(request.repeats[index] as Recorded, request.session, reader)
      else if (reader.status === Status.deferred && this.#mayBeDeferred) deferredFrom = index
      else if (operation != null) this.#result(operation, request.session, reader)
    }
    if (request.repeats === null && request.first > 0) this.#last = request
    this.#close(request)
    if (deferredFrom >= 0) this.#deferred(request, deferredFrom)
    request.whenDone()
    const { session } = request
    if (session === this.#session && this.#world.sweeps.has('expired', session.name)) this.#newSession()
  }

  /**
   * A response ends early at small limits, and if its results are large while the memory budget has no room. Whether
   * that was necessary is not checked.
   */
  get #mayBeDeferred(): boolean {
    return this.#world.options.limits !== undefined || budgetOf(this.#world).smallBytes !== undefined
  }

  /** Handles the commands that the replica has not executed. A session sends them again, with the same numbers. */
  #deferred({ layout, operations, session, first }: Request, from: number): void {
    const { counters, record } = this.#world
    counters.add('responses with deferred commands')
    const rest = (layout ?? operations).slice(from).filter((operation) => operation !== null)
    if (first === 0) {
      for (const operation of rest) record.refused(operation)
      return
    }
    for (let i = 0; i < rest.length; i++) session.outstanding.add(first + from + i)
    const request = this.#sessionRequest(session, first + from, rest)
    this.#open.add(request)
    this.#again(request, 0)
  }

  /**
   * After a session has expired, reads succeed as usual and writes are not applied. A write that joins an instance from
   * before the expiry gets its result again. That may be the instance that applied it, at a replica that lags;
   * `Record` detects a second application.
   */
  #repeated({ input, onlyReads, output }: Recorded, session: ClientSession, { status, result }: ResultReader): void {
    const isAsEver = status === (onlyReads ? Status.applied : Status.expired)
    const isGone = !onlyReads && status === Status.gone && this.#world.sweeps.has('resultsDropped', session.name)
    const hasResult = status === Status.kept || status === Status.applied
    const isJoined = !onlyReads && hasResult && this.#world.workload.output(input, result) === output
    if (isAsEver || isGone || isJoined || this.#isOverLimit(status)) return
    throw new Violation('Sessions', `status ${status} after its end`)
  }

  #result(operation: Recorded, session: ClientSession, { status, result }: ResultReader): void {
    const { input, isOnce } = operation
    if (operation.unlogged && status === Status.crowded) return this.#send(this.#quorumRead([operation]))
    if (isOnce && this.#isSwept(operation, session, status)) return
    if (this.#isOverLimit(status)) {
      // The history has no use for a read without a result.
      const { record } = this.#world
      return status === Status.exceeded || operation.onlyReads ? record.refused(operation) : record.gone(operation)
    }
    if (status !== Status.applied && status !== Status.kept) {
      throw new Violation('Exactly once', `client ${this.id} gets status ${status} for ${input.text}`)
    }
    const output = this.#world.workload.output(input, result)
    this.#world.happened('result', this.id, input.text, output)
    this.#world.record.responded(operation, output, this.#world.time.now)
    if (operation.onlyReads || this.#stopped) return
    this.#written.push(operation)
    if (this.#readRandom.chance(this.#chases)) this.#chase(operation)
  }

  /**
   * Whether a command has no result because of the small limits of this run. Any command may be refused or lose its
   * result there: a refused write must never be applied, but the need for the refusal is not checked.
   */
  #isOverLimit(status: Status): boolean {
    return this.#world.options.limits !== undefined && OVER_LIMIT.has(status)
  }

  /** Immediately reads at another replica what was just written. The read must see the write. */
  #chase(update: Recorded): void {
    if (this.#readRandom.chance(WEAK)) {
      // Sometimes reads an earlier write, perhaps from another replica: the token covers that as well.
      const written = this.#olderRandom.chance(0.5) ? this.#olderRandom.pick(this.#written.slice(-RECENT)) : update
      return this.#weakReads.follow(written, this.#token, this.#readsOf(written), this.#readRandom)
    }
    const reads = this.#readsOf(update)
    if (reads.length === 0) return
    const some = this.#readRandom.chance(0.5) ? reads : [this.#readRandom.pick(reads)]
    const request = this.#quorumRead(some.map((input) => this.#world.record.read(this.id, input)))
    this.#open.add(request)
    this.#attempt(request, this.#readRandom.below(this.#world.replicas.length))
  }

  /** Returns single-key reads of all keys that the write may have changed. */
  #readsOf(update: Recorded): ClientInput[] {
    const { workload, pools } = this.#world
    const all = workload.readAll(pools.named(update.input.pool))
    return all.filter((ask) => this.#readsOneKey(workload.command(ask)))
  }

  /** Returns whether a sweep removed the result of the operation, or the record of whether it was applied. */
  #isSwept(operation: Recorded, { name }: ClientSession, status: Status): boolean {
    const { sweeps, counters } = this.#world
    if (status === Status.gone && sweeps.has('resultsDropped', name)) {
      counters.add('responses without the result')
      this.#world.record.gone(operation)
      return true
    }
    if (status !== Status.expired || !(sweeps.has('cut', name) || sweeps.has('expired', name))) return false
    counters.add('outcomes lost in a sweep')
    return true
  }

  #close(request: Request): void {
    request.open = false
    this.#open.delete(request)
    for (let i = 0; i < request.operations.length; i++) request.session.outstanding.delete(request.first + i)
  }
}

const FRESH = {
  tries: 0,
  open: true,
  repeats: null,
  isOpening: false,
  whenDone: () => {},
  how: 'log' as Consistency,
}

const OVER_LIMIT: ReadonlySet<Status> = new Set([Status.exceeded, Status.omitted, Status.crowded, Status.deferred])

/** Refusals that may succeed later, or at another replica. `TimeWatch` checks `clock`. */
const RETRIED: ReadonlySet<string> = new Set(['not_ready', 'busy', 'disk_full', 'clock'])

/** Further retryable refusals with membership changes: the write may succeed in another epoch, or elsewhere. */
const RETRIED_LATER: ReadonlySet<string> = new Set(['read_only', 'closed'])

/** The written keys of a footprint, as texts. */
function writtenKeys(footprint: Footprint): string[] {
  const count = (footprint[0] as number) % EVERYTHING
  return Array.from({ length: count }, (_, i) => `${footprint[1 + 2 * i]}:${footprint[2 + 2 * i]}`)
}
