/** Hosts of `epaxos/core` on virtual time. They use only its public API. */
import * as assert from 'uvu/assert'
import {
  type Effect,
  type Engine,
  type Keys,
  type Outcome,
  RawNode,
  type RawNodeOptions,
  ReferenceEngine,
} from '../../../src/core/index.ts'
import { VirtualTime } from '../../../src/tools/planner/world.ts'
import { Random } from '../../support/random.ts'

/** Sets `key` to a value that no other command has, and reads `other`. */
export interface Command {
  readonly key: string
  readonly value: number
  readonly other?: string
  readonly padding?: string
}

/** Per key: its value, and a hash of all that its writers have written and read. */
export type State = Record<string, readonly [value: number, hash: number]>

/** Gets the state before the command, or the outcome of its failure. A crash ends a request as unknown. */
type Respond = (result: State | Outcome) => void

const keysOf = ({ key, other }: Command) => ({ writes: [key], reads: [other ?? []].flat() })
const encode = (value: unknown) => Buffer.from(JSON.stringify(value))
const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString())

export class Cluster {
  readonly time = new VirtualTime()
  readonly random: Random
  readonly hosts: Host[]
  readonly limits: Pick<RawNodeOptions, 'logBytes' | 'backlogBytes' | 'outageMs'>
  /** Returns the delay of each copy of a message. */
  delaysMs: (from: number, to: number, bytes: Uint8Array) => number[] = () => [1]
  diskMs: (id: number) => number = () => 1
  /** The time that a host takes to serialize its state. */
  snapshotMs: () => number = () => 0
  /** The bytes with which a host pads its state. They differ between snapshots, so that a mix of two is detected. */
  paddingBytes = 0
  /** Larger messages are dropped. */
  maxMessageBytes = 64_000
  /** The values of the commands that any host has applied. */
  readonly applied = new Set<number>()
  /** The hash that each of them has given its key. */
  readonly hashes = new Map<number, number>()
  /** Those that have given two hashes. The final states may not show that, because an install replaces a state. */
  readonly reordered = new Set<number>()
  readonly counts = { snapshots: 0, installs: 0, crashes: 0, erasures: 0 }

  constructor(engines: readonly Engine[], limits: Cluster['limits'] = {}, random = new Random(1)) {
    this.random = random
    this.limits = limits
    this.hosts = engines.map((engine, id) => new Host(this, engine, id))
    for (const host of this.hosts) host.start()
  }

  run(ms: number): void {
    this.time.run(this.time.nowMs + ms)
  }

  /** Makes each link deliver in order, at this rate. Returns when each link is idle, by `3 * from + to`. */
  limitLinks(bytesPerMs: number): number[] {
    const freeMs: number[] = []
    this.delaysMs = (from, to, { length }) => {
      const [link, { nowMs }] = [3 * from + to, this.time]
      freeMs[link] = Math.max(freeMs[link] ?? 0, nowMs) + length / bytesPerMs
      return [1 + freeMs[link] - nowMs]
    }
    return freeMs
  }
}

/** Starts a cluster. `write` sets the key `k` to the next values, 20 ms apart, and records the `outcomes`. */
export function startHosts(limits: Cluster['limits'] = {}, members = 3) {
  const engines = Array.from({ length: members }, () => new ReferenceEngine(members))
  const cluster = new Cluster(engines, limits)
  const [a, b, c] = cluster.hosts as [Host, Host, Host]
  const outcomes: string[] = []
  let value = 0
  const write = (host: Host, count = 1, padding = '') => {
    for (let left = count; left > 0; left--) {
      host.propose({ key: 'k', value: ++value, padding }, (result) =>
        outcomes.push(typeof result === 'string' ? result : 'done'),
      )
      cluster.run(20)
    }
  }
  cluster.run(500)
  return { cluster, a, b, c, write, outcomes }
}

export function replaceDisk(host: Host): void {
  host.erase()
  host.start()
}

export class Host {
  readonly id: number
  node: RawNode | null = null
  state: State = {}
  log: { readonly number: number; readonly bytes: Uint8Array }[] = []
  /** The last record that was reported as durable. */
  durable = 0
  /** The option for the next starts. Without it, a start without records bootstraps, even after an erasure. */
  rejoin = false
  /** How often its disk was erased. */
  erasures = 0
  /** How often its timer has fired. */
  wakeups = 0
  readonly #cluster: Cluster
  readonly #engine: Engine
  readonly #requests = new Map<number, Respond>()
  /** The values that were applied since the last start. */
  readonly #applied = new Set<number>()
  #startedMs = 0
  #diskMs = 0
  #dueMs = 0
  /** The events that wait while the process is paused; otherwise null. */
  #paused: (() => void)[] | null = null

  constructor(cluster: Cluster, engine: Engine, id: number) {
    this.#cluster = cluster
    this.#engine = engine
    this.id = id
  }

  start(): void {
    const { time, random, limits } = this.#cluster
    const records = this.log.map(({ bytes }) => bytes)
    const options = { cluster: 'test', id: this.id, engine: this.#engine, records, random: random.next }
    const start = { bootstrap: records.length === 0 && !this.rejoin, rejoin: this.rejoin }
    this.node = new RawNode({ ...options, ...limits, ...start, clock: () => time.nowMs })
    this.state = {}
    this.#applied.clear()
    this.#startedMs = this.#diskMs = time.nowMs
    this.#dueMs = 0
    this.#after(0, () => {})
  }

  /** Stops the process while `meanwhile` runs. Its messages and timers wait, and its requests share one turn. */
  pause(meanwhile: () => void): void {
    const waiting: (() => void)[] = []
    this.#paused = waiting
    meanwhile()
    this.#paused = null
    for (const event of waiting) event()
    this.#drain()
  }

  /** Stops the member, and erases its disk. */
  erase(rejoin = true): void {
    this.crash(0)
    this.rejoin = rejoin
    this.erasures++
    this.#cluster.counts.erasures++
  }

  /** Stops the member. Its disk keeps the records up to `kept`. */
  crash(kept = this.durable): void {
    this.node = null
    this.log = this.log.filter(({ number }) => number <= kept)
    this.durable = this.log.at(-1)?.number ?? 0
    for (const respond of this.#requests.values()) respond('unknown')
    this.#requests.clear()
    this.#cluster.counts.crashes++
  }

  /** @param keys null for none; by default those of the command */
  propose(command: Command, respond: Respond = () => {}, keys: Keys | null = keysOf(command)): void {
    const bytes = encode(command)
    this.#requests.set(this.node!.propose(bytes, keys ?? undefined), respond)
    bytes.fill(0)
    this.#drain()
  }

  read(key: string, respond: Respond): void {
    this.#requests.set(this.node!.read(key), respond)
    this.#drain()
  }

  /** Runs the action later, unless the member has crashed. */
  #after(ms: number, action: (node: RawNode) => void, isWanted = () => true): void {
    const { node } = this
    const event = () => {
      if (node === null || node !== this.node || !isWanted()) return
      if (this.#paused !== null) return void this.#paused.push(event)
      action(node)
      this.#drain()
    }
    this.#cluster.time.after(ms, event)
  }

  #drain(): void {
    if (this.node === null || this.#paused !== null) return
    for (const effect of this.node.effects()) this.#handle(effect)
    const [{ dueMs }, { nowMs }] = [this.node.status, this.#cluster.time]
    if (this.#dueMs > nowMs && this.#dueMs <= dueMs) return
    this.#dueMs = dueMs
    const wake = () => {
      this.#dueMs = 0
      this.wakeups++
    }
    this.#after(dueMs - nowMs, wake, () => this.#dueMs === dueMs)
  }

  #handle(effect: Effect): void {
    const { time, counts, hosts, random, delaysMs, diskMs, snapshotMs } = this.#cluster
    switch (effect.type) {
      case 'persist':
        this.log.push(effect)
        this.#diskMs = Math.max(this.#diskMs, time.nowMs + diskMs(this.id))
        return this.#after(this.#diskMs - time.nowMs, (node) => {
          this.durable = Math.max(this.durable, effect.number)
          node.durable(effect.number)
        })
      case 'truncate':
        // A crash may interrupt a truncation, which then leaves any of the records.
        this.log = this.log.filter(({ number }) => number >= effect.before || random.chance(0.05))
        return
      case 'send':
        if (effect.bytes.length > this.#cluster.maxMessageBytes) return
        for (const ms of delaysMs(this.id, effect.to, effect.bytes))
          time.after(ms, () => hosts[effect.to]!.receive(effect.bytes))
        return
      case 'apply':
        if (effect.request !== null) this.#respond(effect.request, { ...this.state })
        this.#apply(decode(effect.command))
        return void effect.command.fill(0)
      case 'read':
        return this.#respond(effect.request, { ...this.state })
      case 'fail':
        return this.#respond(effect.request, effect.outcome)
      case 'snapshot':
        counts.snapshots++
        return this.#after(snapshotMs(), (node) => node.snapshot(this.#serialized()))
      case 'restore':
        if (time.nowMs > this.#startedMs) counts.installs++
        this.#restore(effect.state)
    }
  }

  #serialized(): Uint8Array {
    const { paddingBytes, counts } = this.#cluster
    return Buffer.concat([encode(this.state), Buffer.of(0), Buffer.alloc(paddingBytes, counts.snapshots)])
  }

  #restore(bytes: Uint8Array): void {
    const padding = bytes.subarray(bytes.indexOf(0) + 1)
    assert.ok(Buffer.alloc(padding.length, padding[0]).equals(padding), 'pieces of different snapshots never mix')
    this.state = decode(bytes.subarray(0, bytes.indexOf(0)))
    bytes.fill(0)
  }

  receive(bytes: Uint8Array): void {
    if (this.#paused !== null) return void this.#paused.push(() => this.receive(bytes))
    // Like a socket, the host passes an unaligned view, and reuses it.
    const view = Buffer.concat([Buffer.alloc(1), bytes]).subarray(1)
    this.node?.receive(view)
    view.fill(0)
    this.#drain()
  }

  #apply({ key, value, other = key }: Command): void {
    assert.not.ok(this.#applied.has(value), 'a command is applied once')
    this.#applied.add(value)
    this.#cluster.applied.add(value)
    const hashOf = (name: string) => this.state[name]?.[1] ?? 0
    const hash = (Math.imul(hashOf(key), 1_000_003) + Math.imul(hashOf(other), 30) + value) | 0
    const { hashes, reordered } = this.#cluster
    if ((hashes.get(value) ?? hash) !== hash) reordered.add(value)
    hashes.set(value, hash)
    this.state[key] = [value, hash]
  }

  #respond(request: number, result: State | Outcome): void {
    const respond = this.#requests.get(request)
    assert.ok(respond, 'a request ends once')
    this.#requests.delete(request)
    respond(result)
  }
}
