import { isBytes } from './base/bytes.ts'
import { asError, EpaxosError, ErrorCode } from './base/errors.ts'
import { decodeFrame } from './codec/core.ts'
import {
  decodeSnapshot,
  encodeSnapshot,
  headOf,
  type Packet,
  PacketCodec,
  PacketKind,
  type Snapshot,
} from './codec/packet.ts'
import { malformed, tooLarge } from './codec/primitives/limits.ts'
import type { Engine } from './engine/engine.ts'
import {
  bytesOfKey,
  EVERYTHING,
  type Footprint,
  FootprintBuilder,
  hashed,
  hashKey,
  type Key,
} from './engine/footprint.ts'
import type { Effect, Keys, RawNodeOptions, RawNodeStatus } from './host.ts'
import { contradiction } from './protocol/assert.ts'
import { initialMembership, type Membership } from './protocol/membership.ts'
import { type Batch, isCoreMessage, type Message } from './protocol/messages.ts'
import type { Read } from './protocol/open-reads.ts'
import { emptySnapshotHead, type SnapshotPart } from './protocol/snapshot.ts'
import { LOST_RECORDS, RawEpoch, type Request } from './raw-epoch.ts'

/** The limit on open requests also bounds the size of a component (protocol.md §6). */
const MAX_PENDING = 1024

/** A message that blocks its link for seconds would be resent before it has arrived, so commands are small. */
const MAX_COMMAND_BYTES = 1 << 20
const MAX_KEYS = 1 << 16

/**
 * A member that hears from a later epoch waits this long before it requests a snapshot, because it may be about to
 * execute the rollover itself. The wait grows fourfold with each request, since a snapshot may take long to arrive.
 */
const FIRST_ASK_MS = 250
const MAX_ASK_MS = 16_000

/** The node that has last reset each engine. */
const owners = new WeakMap<Engine, RawNode>()

/**
 * One member of an EPaxos cluster, without I/O. The host passes in requests, messages and the progress of its disk, and
 * carries out the {@link effects}. docs/core.md lists its duties; protocol.md §1–7 and §9–11 specify the protocol.
 *
 * All errors are `EpaxosError`s. One about an argument changes nothing. After `contradiction` (a member has lost
 * durable records) or `resources`, the node has stopped, and every method throws `closed`.
 */
export class RawNode {
  readonly #options: RawNodeOptions
  readonly #members: Membership
  readonly #codec: PacketCodec
  /** Identifies this start. It must not repeat, even if the host's random numbers do. */
  readonly #start = crypto.getRandomValues(new Uint32Array(2)).reduce((high, low) => (high >>> 11) * 2 ** 32 + low)
  readonly #startMs: number
  readonly #queue: Request[] = []
  #lastRequest = 0
  #epoch: RawEpoch
  /** The effects that the host has not taken: the older ones in reverse order, and the newer ones. */
  #olderEffects: Effect[] = []
  readonly #newerEffects: Effect[] = []
  #lastRecord: number
  /** The last record that the host has taken. */
  #takenRecord: number
  /** The record with which the epoch starts. The member is silent until that is durable (protocol.md §11). */
  #epochRecord = 0
  /** For each record that is not durable, what to do when it is. */
  readonly #onDurable: (() => void)[] = []
  /** The size of the last snapshot, and of the records after it. */
  #snapshotBytes = 0
  #logBytes = 0
  /** The progress of the next snapshot: its effect is due, emitted, or taken by the host. */
  #snapshotStep: 'none' | 'due' | 'emitted' | 'taken' = 'none'
  /** The peers in earlier epochs that wait for a snapshot. */
  readonly #receivers = new Set<number>()
  /** When to request a snapshot, the last wait, and the peers that were tried; null unless one is in a later epoch. */
  #ask: { readonly dueMs: number; readonly waitMs: number; readonly tried: readonly number[] } | null = null
  /** A peer's snapshot that waits to be installed. */
  #received: Snapshot | null = null
  #failure: Error | null = null

  /**
   * Starts the member from its records. The first effects rebuild the state, starting from an empty one.
   *
   * @throws `configuration` for an invalid option; `corrupt`, `foreign_directory` or `wrong_format` for the records
   */
  constructor(options: RawNodeOptions) {
    checkOptions(options)
    const { cluster, id, engine, records, clock } = options
    this.#options = { ...options, records: [] }
    this.#members = initialMembership(Array.from({ length: engine.replicas }, (_, member) => `${member}`))
    this.#codec = new PacketCodec(cluster, engine.replicas, id)
    this.#startMs = clock()
    const log = sinceLastSnapshot(Array.from(records, (bytes) => this.#codec.decode(bytes, 'record')))
    this.#lastRecord = this.#takenRecord = log.at(-1)?.number ?? 0
    let parts = this.#emptyEpoch(0)
    if (log[0]?.kind === PacketKind.snapshot) {
      const { number, body } = log.shift() as Packet
      const snapshot = decodeSnapshot(body, this.#members)
      parts = snapshot.parts
      this.#snapshotBytes = body.length
      this.#newerEffects.push({ type: 'restore', state: snapshot.state }, { type: 'truncate', before: number })
    }
    const values = log.map(({ body }) => body)
    for (const { length } of values) this.#logBytes += length
    owners.set(engine, this)
    this.#epoch = this.#newEpoch(parts, values)
  }

  get status(): RawNodeStatus {
    const { core, pending, backlogBytes } = this.#epoch
    return { hasQuorum: core.hasQuorum, pending: pending + this.#queue.length, backlogBytes, epoch: core.epoch }
  }

  /**
   * Proposes a command of 1 byte to 1 MiB, which is copied. Without `keys`, it interferes with every other command.
   * Returns the number of the request, which ends with one `apply` or `fail` effect.
   *
   * @throws `bad_command` or `too_large`; `busy` while 1,024 requests are pending
   */
  propose(command: Uint8Array, keys?: Keys): number {
    if (!isBytes(command) || command.length === 0)
      throw new EpaxosError(ErrorCode.badCommand, 'invalid command: must be a Uint8Array that is not empty')
    if (command.length > MAX_COMMAND_BYTES) throw tooLarge('command size', command.length, MAX_COMMAND_BYTES)
    return this.#enqueue({ footprint: footprintOf(keys), commands: new Uint8Array(command) })
  }

  /**
   * Starts a linearizable read of one key, which takes one round trip and no record (protocol.md §7). Returns the
   * number of the request, which ends with one `read` effect. To read several keys atomically, propose a command.
   *
   * @throws `bad_command`; `busy` while 1,024 requests are pending
   */
  read(key: Key): number {
    hashKey(bytesOfKey(key))
    return this.#enqueue({ ...hashed, namespace: null, everything: false, wanted: true })
  }

  /**
   * Handles the bytes of a peer's `send` effect, and keeps no reference to them.
   *
   * @throws `malformed`, `corrupt`, `wrong_format` or `foreign_cluster`, after which the node continues
   */
  receive(bytes: Uint8Array): void {
    const { kind, from, epoch, number, body } = this.#codec.decode(bytes, 'message')
    const messages: Message[] = []
    const snapshot = kind === PacketKind.snapshot ? decodeSnapshot(body, this.#members) : null
    if (snapshot === null) {
      decodeFrame(body, this.#members, (message) => {
        if (!isCoreMessage(message)) throw malformed(`unexpected type ${message.type}`)
        messages.push(message)
      })
    } else if (headOf(snapshot.parts).epoch !== epoch) throw malformed('a snapshot of another epoch')
    this.#run(({ core, isClosed, starts }) => {
      if (epoch > core.epoch) {
        if (snapshot === null) this.#askForSnapshot(from, core.nowMs)
        else this.#received = snapshot
      } else if (epoch < core.epoch) {
        // The request is outdated if the peer has already spoken in this epoch.
        if (kind === PacketKind.snapshotAsk && starts[from] !== number) this.#receivers.add(from)
      } else if (!isClosed) this.#epoch.receive(from, number, messages)
    })
  }

  /**
   * Reports that all records up to this number would survive a power loss. Only this releases the votes in them.
   *
   * @throws `misuse` if the host has not got that record
   */
  durable(number: number): void {
    if (!Number.isInteger(number) || number < 0 || number > this.#takenRecord)
      throw invalid(ErrorCode.misuse, 'record number', `an integer up to ${this.#takenRecord}`, number)
    this.#run(() => {
      for (const action of this.#onDurable.splice(0, number - this.#durableRecord)) action()
    })
  }

  /** Causes a `snapshot` effect, and so a truncation, before the log has reached `logBytes`. */
  compact(): void {
    this.#run(() => {
      if (this.#snapshotStep === 'none') this.#snapshotStep = 'due'
    })
  }

  /**
   * Responds to a `snapshot` effect with the state after all earlier effects. The bytes are copied.
   *
   * @throws `misuse` if no such effect is open; `too_large` above 1 GiB
   */
  snapshot(state: Uint8Array): void {
    if (!isBytes(state)) throw invalid(ErrorCode.misuse, 'state', 'a Uint8Array', state)
    if (state.length > 2 ** 30) throw tooLarge('state size', state.length, 2 ** 30)
    if (this.#snapshotStep !== 'taken')
      throw new EpaxosError(ErrorCode.misuse, 'snapshot() must respond to a snapshot effect: compact() causes one')
    this.#run((epoch) => {
      this.#snapshotStep = 'none'
      if (epoch.isClosed) return this.#enter({ state, parts: this.#emptyEpoch(epoch.core.epoch + 1) })
      const parts = epoch.snapshot()
      this.#persistSnapshot({ state, parts })
      for (const peer of this.#receivers)
        this.#send(PacketKind.snapshot, peer, encodeSnapshot({ state, parts: withoutVotes(parts) }, this.#members))
      this.#receivers.clear()
    })
  }

  /**
   * Runs the timers, and yields what the host must do, in order, until nothing is left. Iterate it after other calls,
   * and about every 10 ms. The loop may call any method; effects that it leaves are kept for the next iteration.
   */
  *effects(): Generator<Effect, void, undefined> {
    for (;;) {
      if (this.#olderEffects.length === 0) {
        this.#run(() => this.#turn())
        this.#olderEffects = this.#newerEffects.splice(0).reverse()
      }
      const effect = this.#olderEffects.pop()
      if (effect === undefined) return
      if (effect.type === 'persist') this.#takenRecord = effect.number
      if (effect.type === 'snapshot') this.#snapshotStep = 'taken'
      yield effect
    }
  }

  #turn(): void {
    const { logBytes = 4 << 20, backlogBytes = 32 << 20 } = this.#options
    const mayChangeState = this.#snapshotStep === 'none' || this.#snapshotStep === 'due'
    if (mayChangeState && this.#received !== null) this.#install(this.#received)
    const epoch = this.#epoch
    if (epoch.isClosed || this.#isEntering) return
    epoch.core.tick(epoch.core.nowMs)
    epoch.startRequests(backlogBytes)
    epoch.flush()
    if (!mayChangeState) return
    epoch.execute()
    const isLogLong = this.#logBytes > Math.max(logBytes, this.#snapshotBytes)
    if (this.#snapshotStep === 'due' || isLogLong || epoch.isClosed || this.#receivers.size > 0) {
      this.#snapshotStep = 'emitted'
      this.#newerEffects.push({ type: 'snapshot' })
    }
  }

  /** Advances the time, and changes the node. An error leaves it in an unknown state, so it stops the node. */
  #run(change: (epoch: RawEpoch) => void): void {
    if (owners.get(this.#options.engine) !== this) this.#failure ??= new Error('another node uses its engine')
    if (this.#failure !== null)
      throw new EpaxosError(ErrorCode.closed, `the node has stopped: ${this.#failure.message}`, {
        cause: this.#failure,
      })
    this.#epoch.core.advance(this.#nowMs)
    try {
      change(this.#epoch)
    } catch (cause) {
      this.#olderEffects = []
      this.#failure =
        cause instanceof EpaxosError
          ? cause
          : new EpaxosError(ErrorCode.contradiction, asError(cause).message, { cause })
      throw this.#failure
    }
  }

  /** The protocol takes a time of 0 for none. */
  get #nowMs(): number {
    return this.#options.clock() - this.#startMs + 1
  }

  get #durableRecord(): number {
    return this.#lastRecord - this.#onDurable.length
  }

  get #isEntering(): boolean {
    return this.#durableRecord < this.#epochRecord
  }

  #enqueue(request: Batch | Read): number {
    if (this.#epoch.pending + this.#queue.length >= MAX_PENDING)
      throw new EpaxosError(ErrorCode.busy, `${MAX_PENDING} requests are pending`)
    this.#run(() => this.#queue.push({ ...request, request: ++this.#lastRequest }))
    return this.#lastRequest
  }

  #send(kind: number, to: number, body: readonly Uint8Array[]): void {
    const bytes = this.#codec.encode({ kind, to, epoch: this.#epoch.core.epoch, number: this.#start }, body)
    this.#newerEffects.push({ type: 'send', to, bytes })
  }

  #persist(kind: number, body: readonly Uint8Array[], onDurable: () => void): number {
    const number = ++this.#lastRecord
    const bytes = this.#codec.encode({ kind, to: this.#options.id, epoch: this.#epoch.core.epoch, number }, body)
    this.#onDurable.push(onDurable)
    this.#logBytes += bytes.length
    this.#newerEffects.push({ type: 'persist', number, bytes })
    return bytes.length
  }

  #persistSnapshot(snapshot: Snapshot): void {
    const before = this.#lastRecord + 1
    const truncate = () => this.#newerEffects.push({ type: 'truncate', before })
    this.#snapshotBytes = this.#persist(PacketKind.snapshot, encodeSnapshot(snapshot, this.#members), truncate)
    this.#logBytes = 0
  }

  #askForSnapshot(peer: number, nowMs: number): void {
    this.#ask ??= { dueMs: nowMs + FIRST_ASK_MS, waitMs: FIRST_ASK_MS, tried: [] }
    const { dueMs, waitMs, tried } = this.#ask
    // A peer that was tried may be unable to receive, so the others get the time of a heartbeat to go first.
    const isTried = tried.includes(peer)
    if (nowMs < dueMs + (isTried ? FIRST_ASK_MS : 0) || this.#epoch.isClosed || this.#isEntering) return
    this.#send(PacketKind.snapshotAsk, peer, [])
    const nextMs = Math.min(4 * waitMs, MAX_ASK_MS)
    this.#ask = { dueMs: nowMs + nextMs, waitMs: nextMs, tried: isTried ? [peer] : [...tried, peer] }
  }

  /** Follows the peers into a later epoch. This member has no votes there, so nothing has to be merged. */
  #install(snapshot: Snapshot): void {
    const { epoch, floor, executed } = headOf(snapshot.parts)
    this.#received = null
    if (epoch <= this.#epoch.core.epoch) return
    if (executed[this.#options.id] !== 0 || floor.some((slot) => slot > 0)) throw contradiction(LOST_RECORDS)
    this.#newerEffects.push({ type: 'restore', state: snapshot.state })
    this.#epoch.close('unknown')
    this.#enter(snapshot)
  }

  #enter(snapshot: Snapshot): void {
    this.#epoch = this.#newEpoch(snapshot.parts, [])
    this.#persistSnapshot(snapshot)
    this.#epochRecord = this.#lastRecord
    this.#ask = null
  }

  #emptyEpoch(epoch: number): readonly SnapshotPart[] {
    return [{ kind: 'head', head: emptySnapshotHead(epoch, this.#options.engine.replicas) }]
  }

  #newEpoch(parts: readonly SnapshotPart[], values: readonly Uint8Array[]): RawEpoch {
    const { id, engine, random = Math.random } = this.#options
    const members = { ...this.#members, epoch: headOf(parts).epoch }
    return new RawEpoch({
      members,
      id,
      engine,
      random,
      parts,
      values,
      start: this.#start,
      nowMs: this.#nowMs,
      queue: this.#queue,
      emit: (effect) => this.#newerEffects.push(effect),
      send: (to, frame) => this.#send(PacketKind.protocol, to, [frame]),
      persist: (value, onDurable) => this.#persist(PacketKind.protocol, [value], onDurable),
    })
  }
}

/** Returns the records that a start needs. Earlier ones may be partly deleted. */
function sinceLastSnapshot(records: readonly Packet[]): Packet[] {
  const last = records.findLastIndex(({ kind }) => kind === PacketKind.snapshot)
  for (const [at, { number }] of records.entries()) {
    const next = (records[at - 1]?.number ?? 0) + 1
    if (at > last ? number !== next : number < next)
      throw new EpaxosError(ErrorCode.corrupt, `records are missing or out of order: expected ${next}, got ${number}`)
  }
  return records.slice(Math.max(last, 0))
}

/** Returns what a peer may adopt of a snapshot: the executed instances, but no votes and no reserved slots. */
function withoutVotes(parts: readonly SnapshotPart[]): SnapshotPart[] {
  return [{ kind: 'head', head: { ...headOf(parts), slot: 0 } }, ...parts.filter(({ kind }) => kind === 'executed')]
}

const builder = new FootprintBuilder()

function footprintOf(keys: Keys | undefined): Footprint {
  if (keys === undefined) return Uint32Array.of(EVERYTHING)
  // A misspelled property would silently leave commands unordered.
  const { reads = [], writes = [], ...unknown } = keys ?? {}
  const count = Array.isArray(reads) && Array.isArray(writes) ? reads.length + writes.length : 0
  if (count === 0 || Object.keys(unknown).length > 0)
    throw new EpaxosError(ErrorCode.badCommand, 'invalid keys: must be { reads, writes }, arrays with at least one key')
  if (count > MAX_KEYS) throw tooLarge('keys', count, MAX_KEYS)
  builder.clear()
  for (const key of writes) builder.write(key)
  for (const key of reads) builder.read(key)
  return builder.take()
}

function checkOptions(options: RawNodeOptions): void {
  const {
    cluster,
    id,
    engine,
    records,
    clock,
    random = Math.random,
    logBytes = 1,
    backlogBytes = 1,
    ...unknown
  } = { ...options }
  const check = (name: keyof RawNodeOptions, isValid: boolean, rule: string) => {
    if (!isValid) throw invalid(ErrorCode.configuration, name, rule, options?.[name])
  }
  for (const name in unknown) throw new EpaxosError(ErrorCode.configuration, `unknown option: ${name}`)
  check('cluster', typeof cluster === 'string' && cluster !== '', 'a name')
  check('engine', typeof engine?.restart === 'function', 'the result of await loadEngine(), or a ReferenceEngine')
  check('id', Number.isInteger(id) && id >= 0 && id < engine.replicas, `an integer from 0 to ${engine.replicas - 1}`)
  check('records', typeof records?.[Symbol.iterator] === 'function', 'an iterable of Uint8Array')
  check('clock', typeof clock === 'function' && Number.isFinite(clock()), 'a function that returns ms')
  check('random', typeof random === 'function' && random() < 1, 'a function that returns a number in [0, 1)')
  check('logBytes', typeof logBytes === 'number' && logBytes > 0, 'a positive number')
  check('backlogBytes', typeof backlogBytes === 'number' && backlogBytes > 0, 'a positive number')
}

function invalid(code: ErrorCode, name: string, rule: string, value: unknown): EpaxosError {
  const got = typeof value === 'number' ? value : `a value of type ${typeof value}`
  return new EpaxosError(code, `invalid ${name}: must be ${rule}, got ${got}`)
}
