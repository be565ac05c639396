/**
 * Clients without a session give up on their replica, and overwrite their keys elsewhere. No abandoned value may return
 * when that replica does. Such a history would be linearizable, so no other check objects.
 *
 * The outage is the only fault, and clients submit to the replica directly; input that waits in sockets is tested on
 * real processes. After a pause, a replica may hang up more than once. The guard against copies after a short pause,
 * yielding and probation are tested in test/consensus/node/member.
 */
import { COMMAND_WORK } from '../../../../src/consensus/execution/batch-execution.ts'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import {
  ANY_REQUESTER,
  type GroupResponse,
  type Requester,
  whenSettled,
} from '../../../../src/consensus/node/base/requests.ts'
import { OUTAGE_SILENCE_MS } from '../../../../src/core/protocol/timing.ts'
import { get } from '../../../../src/store/encoding/calls.ts'
import { incrementCommand, putCommand } from '../../../../src/store/encoding/commands.ts'
import { SILENCE_MS } from '../../../../src/testing/memory/memory-link.ts'
import { wasmEngine } from '../../../support/clusters/engine-makers.ts'
import type { Random } from '../../../support/random.ts'
import { Violation } from '../checks/violation.ts'
import { quietOptions } from '../cluster/quiet.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import { World } from '../cluster/world.ts'
import { stream } from '../options.ts'
import { FAULTS, type Fault, inject, MIN_SLOW_MS } from './faults.ts'
import { ReadinessWatch } from './readiness-watch.ts'

export interface Outage {
  readonly seed: number
  readonly replicas: number
  /** The replicas that fail together. Across regions, replica 0 is the target of forwarded batches. */
  readonly faults: Readonly<Record<number, Fault>>
  /** A pause below `OUTAGE_SILENCE_MS` is no outage: the clients wait, and none of their requests may fail. */
  readonly durationMs: number
  /** Whether the replicas are distant, and half of the clients also write one contended key. */
  readonly isAcrossRegions: boolean
  /** Whether distant replicas forward all their writes. */
  readonly isFullForwarding?: boolean
  readonly isThrifty: boolean
  readonly requestTimeoutMs: number
}

/** The longest outage that a simulated link survives, as a real one may survive an outage of 3 s. */
export const SHORTEST_MS = SILENCE_MS - 1

const CLIENTS_PER_REPLICA = 3
const APPLICATION: Requester = { ...ANY_REQUESTER, origin: 'application' }
const DISCARDED: GroupResponse = { outcome: 'refused', code: 'closed', message: 'the connection was closed' }

export function drawOutage(seed: number): Outage {
  const random = stream(seed, 'outage')
  const replicas = random.pick([3, 5])
  const victims = [random.below(replicas), ...(replicas === 5 && random.chance(0.5) ? [0] : [])]
  const faults = Object.fromEntries(victims.map((id) => [id, random.pick(FAULTS)]))
  return {
    seed,
    replicas,
    faults,
    durationMs: Object.values(faults).includes('slow') ? MIN_SLOW_MS : random.pick([SHORTEST_MS, SHORTEST_MS, 5000]),
    isAcrossRegions: random.chance(0.5),
    isThrifty: random.chance(0.3),
    requestTimeoutMs: random.pick([500, 2000, 20_000]),
    isFullForwarding: random.chance(0.3),
  }
}

/** Runs one outage, and throws a `Violation` if a write returns from the past. Returns how many were forwarded. */
export async function checkOutage(outage: Outage): Promise<number> {
  const world = worldOf(outage)
  const random = stream(outage.seed, 'failover')
  const rest = async () => {
    if (await world.until(() => world.isAtRest())) return
    throw world.failure ?? new Violation('Liveness', `${world.state}: ${JSON.stringify(outage)}`)
  }
  for (const replica of world.replicas) replica.start()
  await rest()
  // Distances are known after several heartbeats.
  if (outage.isAcrossRegions) await world.run(1500)
  const clients = new Clients(world, outage, random)
  await world.run((outage.isAcrossRegions ? 1500 : 50) + 100 * random.next())
  const victims = world.replicas.filter(({ id }) => id in outage.faults)
  const forwarded = victims.reduce((sum, { runner }) => sum + (runner?.metrics.forwardedCommands ?? 0), 0)
  // These writes have left their replicas, and have mostly not arrived, when the outage begins.
  for (const victim of victims) for (const mayContend of [false, true]) clients.start(victim, mayContend)
  await world.run(0.2)
  const readiness = new ReadinessWatch(world, outage)
  const ends = victims.map((victim) => inject(world, victim, outage, random))
  clients.writesLeft = 3
  await world.run(outage.durationMs)
  world.network.healAll()
  for (const end of ends) end()
  await world.run(3000)
  await rest()
  const problem = clients.problem() ?? readiness.problem()
  if (problem !== null) throw new Violation('Failover', `${problem}: ${JSON.stringify(outage)}`)
  return forwarded
}

function worldOf(outage: Outage): World {
  const { seed, replicas, faults, isAcrossRegions, isFullForwarding, isThrifty, requestTimeoutMs } = outage
  const quiet = quietOptions(replicas, { requestTimeoutMs })
  const checkpoints = { ...quiet.checkpoints, minBytes: 1 << 20, minInstances: 2000 }
  const delayMs = (from: number, to: number) => (from === 0 || to === 0 ? 15 : 25)
  const distant = { delayMs, fate: (from: number, to: number) => [delayMs(from, to)] }
  const options = { ...quiet, seed, machine: 'kv', checkpoints, thrifty: isThrifty ? 1 : null } as const
  const forced = isFullForwarding === true && { fullForwardingMs: 60_000 }
  // The commands of a slow member report no work, so only a small budget keeps its turns short.
  const sliced = Object.values(faults).includes('slow') && { workPerTurn: COMMAND_WORK }
  return new World({ ...options, ...forced, ...sliced }, wasmEngine, {}, isAcrossRegions ? distant : {})
}

interface Attempt {
  /** Whether the process that received it is still running. */
  readonly isFollowed: () => boolean
  /** The final outcome, which may follow an unknown one. */
  outcome: GroupResponse['outcome'] | null
}

/** Each client writes 1, 2, 3, … to its own key. Each attempt also increments a counter of its own. */
class Clients {
  /** Set when the outage begins. The clients then stop early, or they would overwrite a value that has returned. */
  writesLeft = Number.POSITIVE_INFINITY
  readonly #world: World
  readonly #outage: Outage
  readonly #random: Random
  readonly #survivors: readonly SimulatedReplica[]
  readonly #acknowledged = new Map<string, number>()
  readonly #attempts: Attempt[] = []
  #clients = 0

  constructor(world: World, outage: Outage, random: Random) {
    this.#world = world
    this.#outage = outage
    this.#random = random
    this.#survivors = world.replicas.filter(({ id }) => !(id in outage.faults))
    for (const replica of world.replicas) {
      const count = this.#survivors.includes(replica) ? 1 : CLIENTS_PER_REPLICA
      for (let i = 0; i < count; i++) this.start(replica, i % 2 === 0)
    }
  }

  get #isBrief(): boolean {
    return this.#outage.durationMs < OUTAGE_SILENCE_MS
  }

  start(home: SimulatedReplica, mayContend: boolean): void {
    const key = `key ${this.#clients++}`
    const [{ time }, random] = [this.#world, this.#random]
    const hot = mayContend && this.#outage.isAcrossRegions ? [incrementCommand('hot')] : []
    // A proxy moves no client in a brief pause, and those of a slow replica only when that hangs up.
    const isPatient = this.#isBrief || this.#outage.faults[home.id] === 'slow'
    const timeoutMs = random.pick([300, 1000])
    let [replica, last] = [home, Number.POSITIVE_INFINITY]
    const write = (value: number): void => {
      last = Math.min(last, value + this.writesLeft)
      let hasEnded = false
      const end = (isDone: boolean) => {
        if (hasEnded) return
        hasEnded = true
        if (isDone) this.#acknowledged.set(key, value)
        else if (this.writesLeft < Number.POSITIVE_INFINITY) replica = random.pick(this.#survivors)
        if (!isDone || value < last) time.after(30 * random.next(), () => write(isDone ? value + 1 : value))
      }
      // An embedded call shares the batch, and is still awaited when the write is not.
      if (random.chance(0.3)) this.#submit(replica, hot, APPLICATION, () => {})
      const commands = [...hot, putCommand(key, `${value}`)]
      const isHealthy = () => this.#survivors.includes(replica) || this.writesLeft === Number.POSITIVE_INFINITY
      // Giving up on a healthy replica is outside the guarantee.
      const giveUp = () => (hasEnded || !isHealthy() ? end(false) : time.after(timeoutMs, giveUp))
      if (!isPatient) time.after(timeoutMs, giveUp)
      this.#submit(replica, commands, ANY_REQUESTER, end)
    }
    write(1)
  }

  #submit(
    to: SimulatedReplica,
    commands: Uint8Array[],
    requester: Requester,
    settled: (isDone: boolean) => void,
  ): void {
    const { run } = to
    const attempt: Attempt = { isFollowed: () => run !== null && to.run === run, outcome: null }
    const group = encodeGroup([...commands, incrementCommand(`attempt ${this.#attempts.push(attempt) - 1}`)])
    const settle = ({ outcome }: GroupResponse) => {
      attempt.outcome = outcome
      settled(outcome === 'done')
    }
    // A port discards the input that has waited through an outage.
    const unsubscribe = run?.runner.shared.listeners.outage.add(() => settle(DISCARDED))
    run?.process.run(() => {
      unsubscribe?.()
      if (attempt.outcome !== null) return
      run.runner.requests.submit(group, (response) => whenSettled(response, settle), requester)
    })
  }

  /** Checks the final state. */
  problem(): string | null {
    for (const [key, value] of this.#acknowledged) {
      if (this.#read(key) !== value) return `${key} is ${this.#read(key)}, although ${value} was acknowledged`
    }
    for (const [at, { outcome, isFollowed }] of this.#attempts.entries()) {
      const count = this.#read(`attempt ${at}`)
      if (this.#isBrief && outcome !== 'done') return `attempt ${at} has the outcome ${outcome} after a brief pause`
      // A pop can be put back only if its replica learns the outcome.
      const allowed = outcome === 'done' ? [1] : outcome === 'refused' ? [0] : isFollowed() ? [] : [0, 1]
      if (!allowed.includes(count)) return `attempt ${at} has the outcome ${outcome}, and was applied ${count} times`
    }
    return null
  }

  #read(key: string): number {
    const { command, parse } = get(key)
    return Number(parse(this.#survivors[0]?.runner?.requests.readStale(command) as Uint8Array))
  }
}
