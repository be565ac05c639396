import { assertNames } from '../../consensus/execution/arguments.ts'
import type { StateMachine } from '../../consensus/execution/machine.ts'
import { requestsOf } from '../../consensus/node/base/requests.ts'
import { MAX_FOLLOWERS } from '../../consensus/node/followers/follower-feed.ts'
import type { ReplicaOptions } from '../../consensus/node/options.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { loadEngine } from '../../core/engine/index.ts'
import { MAX_REPLICAS } from '../../core/protocol/quorums.ts'
import type { Replica } from '../../embedded/replica.ts'
import { type MachineSource, machinesOf } from '../base/machine-source.ts'
import { Random } from '../base/random.ts'
import { MemoryNetwork } from '../memory/memory-network.ts'
import { DemandTime } from './demand-time.ts'
import { Host } from './host.ts'
import { START_MS } from './process-clock.ts'
import { skipTime } from './skip.ts'

/** The options of `Replica.open` that concern neither addresses nor files. */
const SHARED = [
  'requestTimeoutMs',
  'maxCommandWorkMs',
  'workCredit',
  'maxCommandMemoryBytes',
  'maxReplyBytes',
  'sessionTtlMs',
  'memoryLimitBytes',
  'checkpointIntervalBytes',
  'checkpointBytesPerSecond',
  'upgradeAfterMs',
  'ordered',
  'logger',
  'onFailure',
] as const

/** The options that are not listed here are those of `Replica.open`, and apply to every replica. */
export interface TestClusterOptions<Machine extends StateMachine = StateMachine>
  extends Pick<ReplicaOptions, (typeof SHARED)[number]> {
  /** Returns a new state machine for each start of a replica; or is a factory, such as a `jsonMachine`. */
  readonly machine: MachineSource<Machine>
  /** The number of replicas. Default 3. */
  readonly replicas?: number | undefined
  /** The number of followers (docs/followers.md). Their ids come after those of the replicas. Default 0. */
  readonly followers?: number | undefined
  /** Decides the delays of the network and the disks, and what a crash loses: 0 to 2³² − 1. Default 1. */
  readonly seed?: number | undefined
  /**
   * `roundTripMs[a][b]` is added to each round trip between the replicas or followers with the ids `a` and `b`: a
   * square table in ms, as for `epaxos plan`. A follower prefers the nearest member. By default, all are on one LAN.
   */
  readonly roundTripMs?: RoundTrips | undefined
  /** If false, the default, `advance`, `skip` and `close` reject with `command_failed` once a timer has failed. */
  readonly allowFailedTimers?: boolean | undefined
}

type RoundTrips = readonly (readonly number[])[]

/**
 * Real replicas in one process, on a network, disks and a clock in memory. Time is virtual: it passes while a call is
 * pending, much faster than real time.
 *
 * The methods throw or reject with an `EpaxosError`: `configuration` for an invalid argument, `closed` after
 * {@link close}. Those that return a promise take effect in the order of their calls.
 */
export interface TestCluster<Machine extends StateMachine = StateMachine> {
  /** Returns the replica with an id from 0. After a crash it is closed, and a restart replaces it with a new object. */
  replica(id: number): Replica<Machine>
  /** The current {@link replica} of each member. */
  readonly replicas: readonly Replica<Machine>[]
  /** The current {@link replica} of each follower. */
  readonly followers: readonly Replica<Machine>[]
  /** The wall-clock time of the replicas, in ms since 1970. It starts at 2030-01-01. */
  readonly now: number
  /**
   * Cuts the power of a replica: writes that its disk had not synced may be lost, its pending calls reject, and its
   * clients and its machine are closed. Does nothing if it has crashed already.
   */
  crash(id: number): Promise<void>
  /**
   * Crashes a replica if it is running, and starts it from its disk with a new machine. Resolves when every replica
   * that can reach a majority is ready. Rejects like `Replica.open`, or with `not_ready` after a virtual minute.
   */
  restart(id: number): Promise<void>
  /**
   * A rolling restart to another release: closes one replica after the other, and starts it with this machine, as its
   * later restarts do too. Settles like {@link restart}. A replica that refuses to start stays down, and ends the
   * rollout: with `replay_mismatch`, if the machine replays earlier calls differently.
   *
   * @param ids the replicas, in order. Default: all
   */
  deploy(machine: MachineSource, ids?: readonly number[]): Promise<void>
  /**
   * Splits the network into groups of ids, and one more for the replicas that are not listed: `partition([0])` isolates
   * replica 0. Replaces an earlier partition. Resolves like {@link restart}.
   */
  partition(...groups: readonly (readonly number[])[]): Promise<void>
  /** Ends the partition. Resolves like {@link restart}. */
  heal(): Promise<void>
  /** Lets `ms` of virtual time pass. */
  advance(ms: number): Promise<void>
  /**
   * Like {@link advance}, but jumps over the time in which no timer, expiry or {@link sleep} is due, so it suits days.
   * A jump is a pause of all processes: clients lose their locks, watches may get `compacted`, and calls may time out.
   */
  skip(ms: number): Promise<void>
  /** Resolves after `ms` of virtual time, for a test's own tasks. It runs beside the other methods. */
  sleep(ms: number): Promise<void>
  /**
   * Crashes all replicas. Without the option `onFailure`, rejects with the first error that has stopped a replica, such
   * as an exception from `apply`. It may be called more than once.
   */
  close(): Promise<void>
  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/**
 * Starts a cluster without ports or files, and resolves when all replicas are ready. The same seed and calls give the
 * same run. Rejects with an `EpaxosError` with code `configuration` for an invalid option or machine.
 */
export async function testCluster<Machine extends StateMachine>(
  options: TestClusterOptions<Machine>,
): Promise<TestCluster<Machine>> {
  const names = ['machine', 'replicas', 'followers', 'seed', 'roundTripMs', 'allowFailedTimers', ...SHARED]
  assertNames('testCluster', options, names, ErrorCode.configuration)
  const { machine, replicas = 3, followers = 0, seed = 1, roundTripMs, ...shared } = options
  assertInteger('replicas', replicas, 1, MAX_REPLICAS)
  assertInteger('followers', followers, 0, MAX_FOLLOWERS)
  assertInteger('seed', seed, 0, 2 ** 32 - 1)
  const delays = oneWayDelays(roundTripMs, replicas + followers)
  if (shared.onFailure !== undefined && typeof shared.onFailure !== 'function')
    throw invalid(`onFailure: must be a function, got ${typeof shared.onFailure}`)
  if (![true, false, undefined].includes(shared.allowFailedTimers))
    throw invalid(`allowFailedTimers: must be a boolean, got ${typeof shared.allowFailedTimers}`)
  const nextMachine = machinesOf(machine)
  // The first engine of a process takes real time to compile, during which virtual time must not pass.
  await loadEngine({ replicas })
  const cluster = new Cluster(replicas, delays, new Random(seed), shared, nextMachine)
  await cluster.start()
  return cluster
}

type SharedOptions = Pick<TestClusterOptions, (typeof SHARED)[number] | 'allowFailedTimers'>
type Release<Machine extends StateMachine> = ReturnType<typeof machinesOf<Machine>>

const POLL_MS = 10
const READY_WITHIN_MS = 60_000

class Cluster<Machine extends StateMachine> implements TestCluster<Machine> {
  readonly #time = new DemandTime()
  readonly #network: MemoryNetwork
  readonly #hosts: readonly Host<Machine>[]
  /** The number of hosts that have members. The others have followers. */
  readonly #members: number
  /** The delays in ms between the hosts, by their ids. */
  readonly #delays: readonly number[][]
  readonly #options: SharedOptions
  /** The release that is deployed on each host. */
  readonly #releases: Release<Machine>[]
  /** The last operation; it never rejects. */
  #last: Promise<unknown> = Promise.resolve()
  #closing: Promise<void> | null = null
  readonly #failures: Error[] = []
  #failedTimer: Error | null = null

  constructor(replicas: number, delays: number[][], random: Random, options: SharedOptions, release: Release<Machine>) {
    const time = this.#time
    const network = new MemoryNetwork({
      schedule: (ms, action) => time.after(ms, action),
      delayMs: (from, to) => (delays[from]?.[to] ?? 0) + 0.2 + 1.8 * random.next(),
      random: random.next,
    })
    this.#network = network
    this.#members = replicas
    this.#delays = delays
    this.#hosts = delays.map(() => new Host<Machine>({ time, network, random }))
    this.#options = options
    this.#releases = this.#hosts.map(() => release)
  }

  async start(): Promise<void> {
    try {
      await this.#inTurn(async () => {
        for (const id of this.#hosts.keys()) await this.#start(id)
        await this.#untilReady()
      })
    } catch (error) {
      await this.close()
      throw error
    }
  }

  replica(id: number): Replica<Machine> {
    return this.#host(id).replica
  }

  get replicas(): readonly Replica<Machine>[] {
    return this.#hosts.slice(0, this.#members).map(({ replica }) => replica)
  }

  get followers(): readonly Replica<Machine>[] {
    return this.#hosts.slice(this.#members).map(({ replica }) => replica)
  }

  get now(): number {
    return START_MS + Math.floor(this.#time.now)
  }

  crash(id: number): Promise<void> {
    return this.#inTurn(() => this.#host(id).crash())
  }

  restart(id: number): Promise<void> {
    return this.#inTurn(async () => {
      await this.#host(id).crash()
      await this.#start(id)
      await this.#untilReady()
    })
  }

  deploy(machine: MachineSource, ids: readonly number[] = [...this.#hosts.keys()]): Promise<void> {
    return this.#inTurn(async () => {
      const release = machinesOf(machine as MachineSource<Machine>)
      if (!Array.isArray(ids)) throw invalid(`ids: must be an array, such as [0], got ${shown(ids)}`)
      for (const id of ids) this.#host(id)
      for (const id of ids) {
        const host = this.#host(id)
        await host.replica.close()
        await host.crash()
        this.#releases[id] = release
        await this.#start(id)
        await this.#untilReady()
      }
    })
  }

  partition(...groups: readonly (readonly number[])[]): Promise<void> {
    return this.#inTurn(async () => {
      if (groups.length === 0 || !groups.every(Array.isArray))
        throw invalid(`groups: must be one or more arrays of ids, such as [0], got ${groups.join(', ') || 'none'}`)
      const listed = groups.flat()
      for (const id of listed) this.#host(id)
      if (new Set(listed).size < listed.length) throw invalid(`groups: must list each id once, got ${listed}`)
      const groupOf = (id: number) => groups.findIndex((group) => group.includes(id))
      this.#network.healAll()
      for (const from of this.#hosts.keys())
        for (const to of this.#hosts.keys()) if (groupOf(from) !== groupOf(to)) this.#network.cut(from, to)
      await this.#untilReady()
    })
  }

  heal(): Promise<void> {
    return this.partition([])
  }

  advance(ms: number): Promise<void> {
    return this.#inTurn(async () => {
      await this.#time.pass(checkedMs(ms))
      if (this.#failedTimer !== null) throw this.#failedTimer
    })
  }

  skip(ms: number): Promise<void> {
    const machines = () => {
      const running = this.replicas.filter((_, id) => this.#host(id).isRunning)
      // A member that is cut off keeps the timers that the others have fired.
      const ready = running.filter(({ notReady }) => notReady === null)
      return (ready.length > 0 ? ready : running).map((replica) => requestsOf(replica).machine)
    }
    return this.#inTurn(async () => {
      await skipTime(this.#time, checkedMs(ms), machines)
      if (this.#failedTimer !== null) throw this.#failedTimer
      if (this.#whyNotReady() !== null) await this.#untilReady()
    })
  }

  async sleep(ms: number): Promise<void> {
    if (this.#closing !== null) throw closed()
    await this.#time.sleep(checkedMs(ms))
  }

  close(): Promise<void> {
    this.#closing ??= this.#inTurn(async () => {
      await Promise.all(this.#hosts.map((host) => host.crash()))
      const failure = this.#failures.find((error) => (error as EpaxosError).code !== ErrorCode.removed)
      if (failure !== undefined) throw failure
      if (this.#failedTimer !== null) throw this.#failedTimer
    })
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Runs an operation after the earlier ones, and lets time pass until it ends. */
  #inTurn(operation: () => Promise<void>): Promise<void> {
    if (this.#closing !== null) return Promise.reject(closed())
    const done = this.#last.then(operation)
    this.#last = done.catch(() => {})
    return this.#time.during(done)
  }

  #host(id: number): Host<Machine> {
    assertInteger('id', id, 0, this.#hosts.length - 1)
    return this.#hosts[id] as Host<Machine>
  }

  async #start(id: number): Promise<void> {
    const { allowFailedTimers, ...shared } = this.#options
    const options = { ...shared, machine: (this.#releases[id] as Release<Machine>)() }
    const { onFailure = (error: Error) => void this.#failures.push(error) } = options
    const peers = Array.from({ length: this.#members }, (_, at) => `127.0.0.1:${7101 + at}`)
    if (id < this.#members) {
      await this.#host(id).start({ ...options, id, peers, data: `memory-${id}`, onFailure })
      const timers = requestsOf(this.replica(id)).machine.keyspace?.timers
      if (timers === undefined || allowFailedTimers) return
      timers.onFailed = ({ timer, error, stack = error }) => {
        const message = `the timer ${JSON.stringify(timer)} has failed (allowFailedTimers permits that): ${stack}`
        this.#failedTimer ??= new EpaxosError(ErrorCode.commandFailed, message)
      }
      return
    }
    const urls = peers.map((peer) => `ws://${peer}/client`)
    const delayTo = (url: string) => this.#delays[id]?.[urls.indexOf(url)] as number
    const follow = urls.toSorted((one, other) => delayTo(one) - delayTo(other))
    const reach = (url: string) => {
      const member = urls.indexOf(url)
      return this.#reaches(id, member) ? { member: this.#host(member).replica, delayMs: delayTo(url) } : null
    }
    await this.#host(id).start({ ...options, follow, onFailure }, reach)
  }

  #reaches(from: number, to: number): boolean {
    return this.#hosts[to]?.isRunning === true && this.#network.cutBetween(from, to) === null
  }

  async #untilReady(): Promise<void> {
    const endMs = this.#time.now + READY_WITHIN_MS
    for (;;) {
      await this.#time.pass(POLL_MS)
      const reason = this.#whyNotReady()
      if (reason === null) return
      if (this.#time.now >= endMs) throw new EpaxosError(ErrorCode.notReady, reason)
    }
  }

  /** Null if each replica that can reach a majority of its members is ready, and is linked to all that it can reach. */
  #whyNotReady(): string | null {
    for (const [id, { isRunning, replica }] of this.#hosts.entries()) {
      if (!isRunning) continue
      if (id >= this.#members) {
        const hasSource = this.replicas.some((member, at) => this.#reaches(id, at) && member.notReady === null)
        if (hasSource && replica.notReady !== null) return `follower ${id} is not ready: ${replica.notReady}`
        continue
      }
      const { members, leaving } = replica.members()
      if (members.length === 0) return `replica ${id} is not ready: ${replica.notReady}`
      const reachable = members.filter((member) => this.#reaches(id, member.id))
      if (leaving || 2 * reachable.length <= members.length) continue
      const reason = replica.notReady ?? (reachable.every(({ up }) => up) ? null : 'a link to a peer is down')
      if (reason !== null) return `replica ${id} is not ready: ${reason}`
    }
    return null
  }
}

/** Returns the delay in ms from each host to each other one. The two directions of a measured table may differ. */
function oneWayDelays(roundTripMs: RoundTrips | undefined, hosts: number): number[][] {
  const ids = Array.from({ length: hosts }, (_, id) => id)
  const isRow = (row: unknown) => Array.isArray(row) && row.length === hosts
  if (roundTripMs !== undefined && !(isRow(roundTripMs) && ids.every((id) => isRow(roundTripMs[id]))))
    throw invalid(`roundTripMs: must have a row and a column for each of the ${hosts} replicas and followers`)
  const tripMs = (from: number, to: number) => {
    const ms = roundTripMs === undefined ? 0 : (roundTripMs[from]?.[to] as number)
    if (Number.isFinite(ms) && ms >= 0) return ms
    throw invalid(`roundTripMs[${from}][${to}]: must be a finite number of 0 or more, got ${shown(ms)}`)
  }
  return ids.map((from) => ids.map((to) => (tripMs(from, to) + tripMs(to, from)) / 4))
}

function assertInteger(name: string, value: number, min: number, max: number): void {
  if (!Number.isInteger(value) || value < min || value > max)
    throw invalid(`${name}: must be an integer from ${min} to ${max}, got ${shown(value)}`)
}

function checkedMs(ms: number): number {
  if (Number.isFinite(ms) && ms >= 0) return ms
  throw invalid(`ms: must be a finite number of 0 or more, got ${shown(ms)}`)
}

function closed(): EpaxosError {
  return new EpaxosError(ErrorCode.closed, 'the test cluster is closed')
}

function shown(value: unknown): string {
  return typeof value === 'number' ? `${value}` : typeof value
}

function invalid(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, `invalid ${what}`)
}
