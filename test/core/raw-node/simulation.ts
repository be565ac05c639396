import * as assert from 'uvu/assert'
import { loadEngine, type Outcome, ReferenceEngine } from '../../../src/core/index.ts'
import { Random } from '../../support/random.ts'
import { check } from '../../verify/linearizability/checker.ts'
import type { Model, Operation } from '../../verify/linearizability/history.ts'
import { Cluster, type Host, type State } from './hosts.ts'

/** A read, or a write that returns the previous value. */
interface Access {
  readonly key: string
  readonly value?: number
}

const registers: Model<Access, number, number> = {
  partition: ({ key }) => key,
  initial: 0,
  key: String,
  step: (state, { value = state }, output) => (output === null || output === state ? { state: value } : null),
  describe: ({ value }, output) => `${value === undefined ? 'read' : `write ${value}`} -> ${output ?? '?'}`,
}

/** In a crash, a disk loses its last durable records; or a member with an erased disk starts like a new one. */
export type Breach = 'lost records' | 'no rejoin'

interface Options {
  /** A duty that the hosts neglect. */
  readonly breach?: Breach
  /** Called when the hosts have started for the first time. */
  readonly onHosts?: (hosts: readonly Host[]) => void
}

const KEYS = ['a', 'b', 'c', 'd']
const FAULTS_MS = 8000

/** After the faults, every request must end within this time. */
const HEALING_MS = 60_000

/**
 * Runs clients against a cluster under the faults that the seed draws, heals it, and throws unless the history is
 * linearizable, every request has ended, and all states are equal. Returns counts of what happened.
 */
export async function simulate(seed: number, { breach, onHosts }: Options = {}): Promise<Record<string, number>> {
  const random = new Random(seed)
  const replicas = seed & 1 ? 3 : 5
  const engineOf = () => (seed & 2 ? loadEngine({ replicas }) : new ReferenceEngine(replicas))
  const limits = { logBytes: random.pick([2000, 20_000, 1e9]), backlogBytes: random.pick([10_000, 40_000, 1e9]) }
  const engines = await Promise.all(Array.from({ length: replicas }, engineOf))
  const cluster = new Cluster(engines, { ...limits, outageMs: random.pick([500, 2500]) }, random)
  const { hosts, time, applied } = cluster
  onHosts?.(hosts)
  const clients = new Clients(cluster)
  const erasures = breach === 'no rejoin' ? 0.01 : random.pick([0, 0.003, 0.01])
  const faults = new Faults(cluster, breach)
  if (replicas === 5 && breach === undefined && random.chance(0.5)) faults.strandWrite(clients)
  const healMs = time.nowMs + FAULTS_MS
  while (time.nowMs < healMs) {
    if (random.chance(0.04)) faults.inject()
    const host = random.pick(hosts)
    if (random.chance(erasures)) faults.erase()
    host.pause(() => {
      for (let left = random.pick([1, 1, 1, 3]); left > 0; left--)
        if (host.node !== null && host.node.status.pending < 4) clients.call(host)
    })
    cluster.run(random.pick([0, 1, 10, 50]))
  }
  faults.heal()
  settle(cluster, healMs)
  // A command without keys follows all others. After the second round, no command of a crashed member is still open.
  for (let round = 0; round < 2;) {
    const { failures } = clients
    for (const host of hosts) clients.call(host, 'everything')
    settle(cluster, healMs)
    if (clients.failures === failures) round++
  }
  for (const host of hosts) for (const key of KEYS) clients.read(host, key)
  settle(cluster, healMs)

  // An unknown write that no member has applied has had no effect. Leaving it out keeps the search short.
  const history = clients.history.filter(({ input, output }) => output !== null || applied.has(input.value ?? 0))
  const verdict = check(registers, history)
  if (!verdict.linearizable) throw new Error(`the history is not linearizable:\n${verdict.window}`)
  assert.not.ok(
    clients.refused.some((value) => applied.has(value)),
    'a refused command is never applied',
  )
  assert.equal([...cluster.reordered], [], 'interfering commands are applied in one order')
  for (const { state } of hosts) assert.equal(state, hosts[0]?.state, 'all states are equal')
  const rollovers = hosts[0]?.node?.status.epoch ?? 0
  return { ...cluster.counts, rollovers, operations: history.length, refusals: clients.refused.length }
}

function settle(cluster: Cluster, healMs: number): void {
  do {
    cluster.run(200)
    assert.ok(cluster.time.nowMs < healMs + HEALING_MS, 'every request ends after the faults')
  } while (cluster.hosts.some(({ node }) => node?.status.pending !== 0 || node.status.isRejoining))
}

class Clients {
  readonly history: Operation<Access, number>[] = []
  readonly refused: number[] = []
  failures = 0
  readonly #random: Random
  /** Orders all calls and responses, also those at the same virtual time. */
  #step = 0

  constructor({ random }: Cluster) {
    this.#random = random
  }

  call(
    host: Host,
    kind = this.#random.chance(0.03) ? 'everything' : this.#random.pick(['read', 'write', 'both']),
    key = this.#random.pick(KEYS),
  ): void {
    if (kind === 'read') return this.read(host, key)
    const other = kind === 'write' ? key : this.#random.pick(KEYS)
    const value = ++this.#step
    const accesses = other === key ? [{ key, value }] : [{ key, value }, { key: other }]
    host.propose({ key, value, other }, this.#recorder(host, accesses), kind === 'everything' ? null : undefined)
  }

  read(host: Host, key: string): void {
    host.read(key, this.#recorder(host, [{ key }]))
  }

  #recorder(host: Host, accesses: readonly Access[]): (result: State | Outcome) => void {
    const call = { process: host.id, calledAt: ++this.#step }
    return (result) => {
      if (typeof result === 'string') this.failures++
      for (const input of accesses) {
        if (result === 'unknown') this.history.push({ ...call, input, output: null, returnedAt: Infinity })
        else if (result !== 'refused')
          this.history.push({ ...call, input, output: result[input.key]?.[0] ?? 0, returnedAt: ++this.#step })
        else if (input.value !== undefined) this.refused.push(input.value)
      }
    }
  }
}

class Faults {
  readonly #cluster: Cluster
  readonly #breach: Breach | undefined
  /** Until when the messages from a member, and those to it, are lost. */
  readonly #muteMs: number[] = []
  readonly #deafMs: number[] = []

  constructor(cluster: Cluster, breach?: Breach) {
    const { random, time } = cluster
    const [loss, networkMs, diskMs] = [random.pick([0, 0.02, 0.15]), random.pick([1, 10, 60]), random.pick([1, 5, 60])]
    const delayMs = (usualMs: number) => random.next() * (random.chance(0.01) ? 1000 : usualMs)
    this.#cluster = cluster
    this.#breach = breach
    cluster.paddingBytes = random.pick([0, 0, 0, 150_000])
    cluster.delaysMs = (from, to) => {
      if (time.nowMs < Math.max(this.#muteMs[from] ?? 0, this.#deafMs[to] ?? 0) || random.chance(loss)) return []
      return random.chance(0.05) ? [delayMs(networkMs), delayMs(2000)] : [delayMs(networkMs)]
    }
    cluster.diskMs = () => (random.chance(0.2) ? delayMs(diskMs) : diskMs / 2)
    cluster.snapshotMs = () => random.pick([0, delayMs(50)])
  }

  inject(): void {
    const { random, hosts, time } = this.#cluster
    const [host, ms] = [random.pick(hosts), random.pick([1, 100, 700, 2500])]
    const kind = random.pick(['crash', 'crash', 'crash', 'power loss', 'cut', 'mute', 'deaf', 'compact', 'compact'])
    if (kind === 'crash') this.#crash(host, ms)
    if (kind === 'power loss') for (const each of hosts) this.#crash(each, random.below(200))
    if (kind === 'cut' || kind === 'mute') this.#muteMs[host.id] = time.nowMs + ms
    if (kind === 'cut' || kind === 'deaf') this.#deafMs[host.id] = time.nowMs + ms
    if (kind === 'compact') host.node?.compact()
  }

  /**
   * Aims at two writes that only the records order (protocol.md §10). Only a witness hears the author of the first. The
   * second is truncated before the author and a bystander crash, and the first is recovered. The clients are otherwise
   * idle, because a write that depends on the first one would have it recovered too early.
   */
  strandWrite(clients: Clients): void {
    const cluster = this.#cluster
    const { random, hosts, delaysMs } = cluster
    const others = [...hosts]
    const draw = () => others.splice(random.below(others.length), 1)[0] as Host
    const [author, witness, writer, bystander, key] = [draw(), draw(), draw(), draw(), random.pick(KEYS)]
    cluster.run(500)
    cluster.delaysMs = (from, to, bytes) => {
      if (from === author.id && to !== witness.id) return []
      return delaysMs(from, to, bytes).map((ms) => (from === witness.id ? ms + 100 : ms))
    }
    for (const host of [author, writer]) {
      if (random.chance(0.3)) random.pick(hosts).node?.compact()
      clients.call(host, random.pick(['write', 'both', 'everything']), key)
      cluster.run(random.below(200))
    }
    cluster.run(1000 + random.below(1000))
    for (const host of [author, bystander]) this.#crash(host, 2500)
    cluster.delaysMs = delaysMs
    cluster.run(1000 + random.below(1500))
    this.#crash(random.pick(hosts), 1)
  }

  /** Erases a disk, unless those without a durable record would then not be a minority. */
  erase(): void {
    const { random, hosts, time } = this.#cluster
    const host = random.pick(hosts)
    const lost = hosts.filter((other) => other === host || (other.rejoin && other.durable === 0))
    if (2 * lost.length >= hosts.length || this.#breach === 'lost records') return
    host.erase(this.#breach !== 'no rejoin')
    time.after(random.pick([0, 100, 700]), () => host.node ?? host.start())
  }

  heal(): void {
    const cluster = this.#cluster
    cluster.delaysMs = () => [cluster.random.next() * 5]
    cluster.diskMs = cluster.snapshotMs = () => 1
    for (const host of cluster.hosts) if (host.node === null) host.start()
  }

  #crash(host: Host, ms: number): void {
    const { random, time } = this.#cluster
    if (host.node === null) return
    host.crash(host.durable + (this.#breach === 'lost records' ? -8 : random.pick([0, 0, 1, 3])))
    time.after(ms, () => host.node ?? host.start())
  }
}
