import { Watch } from '../../../../src/consensus/execution/watch.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { Security } from '../../../../src/consensus/node/base/security.ts'
import type { FollowSettings } from '../../../../src/consensus/node/followers/options.ts'
import { askReplica, LocalCalls, localEntry } from '../../../../src/consensus/node/local-calls.ts'
import { resolveOptions } from '../../../../src/consensus/node/options.ts'
import { CommandError } from '../../../../src/core/base/errors.ts'
import { Follower } from '../../../../src/follower/follower.ts'
import * as calls from '../../../../src/store/encoding/calls.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import { Violation } from '../checks/violation.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { MAX_SLEW } from '../faults/slew.ts'
import type { Reader } from './bounded-reads.ts'
import { Counter } from './counter.ts'
import { Host } from './host.ts'
import type { LibraryClient } from './library-client.ts'
import { Failure, type RedisClient } from './redis-client.ts'
import { runtimeOf } from './runtime.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'
import type { Servers } from './servers.ts'
import { openSocket } from './socket.ts'

const KEY = `${APP}followed`
const FOLLOWERS = 2

/** The chance per step that a follower is paused or suspended, and that it is restarted. */
const PAUSES = 0.02
const RESTARTS = 0.005

/** The clocks of half the followers are slewed for this long, and then back. */
const SLEW_MS = 3000

/** After the faults, each follower has the state of the members within this time. */
const CATCH_UP_MS = 60_000

/** One start of a follower, and what it has shown to its clients. */
export class FollowerRun {
  readonly host: Host
  readonly follower: Follower
  readonly calls: LocalCalls
  /** The highest value that a read here has returned, and the last one that its watch has. */
  shown = 0
  watched: number | null = null
  readonly #urls: readonly string[]
  #isClosed = false

  constructor(host: Host) {
    const { world, process, random } = host
    const { requestTimeoutMs, sessions } = world.options
    const urls = world.members.map(({ address }) => urlOf(address))
    urls.push(...urls.splice(0, random.below(urls.length)))
    const cluster = world.replicas.find(({ run }) => run !== null)?.run?.runner.node.identity.cluster as string
    const machine = world.workload.machine()
    const resolved = resolveOptions({ follow: urls, tls: false, machine, cluster, requestTimeoutMs })
    // Followers run the newer of two binaries.
    const options = { ...resolved, known: { ...resolved.known, machine: 1 } }
    if (random.chance(0.5)) process.slew.begin(world.time.now, random.pick([-MAX_SLEW, MAX_SLEW]), SLEW_MS)
    const runtime = runtimeOf(process, random)
    const client = {
      ...runtime,
      randomBytes: (count: number) => new Uint8Array(count),
      openSocket: async (url: string) => openSocket(host, url),
    }
    const platform = { random: random.next, client, sessionLimits: sessions }
    const follow = { ...(options.follow as FollowSettings), name: host.name }
    const parts = { options, follow, security: new Security(null, SILENT), clock: process, runtime, platform }
    const fail = (error: Error) => world.fail(new Violation('Followers', `${host.name} stops: ${error.stack}`))
    const replica = new Follower(parts, fail)
    const hasEnded = () => this.#isClosed
    this.host = host
    this.#urls = urls
    this.follower = replica
    const entry = localEntry(replica, null)
    this.calls = new LocalCalls({ replica, entry, clock: process, requestTimeoutMs, isOrdered: false, hasEnded })
    void replica.start()
    this.#watch().catch((error) => world.fail(error))
  }

  /** The counter rises by one, so a watch that misses nothing sees every value, unless it is told of a gap. */
  async #watch(): Promise<void> {
    const { world, process, name } = this.host
    const ask = askReplica(this.follower, process)
    let mayJump = true
    const watch = new Watch(
      KEY,
      { present: true },
      { clock: process, poll: (group, isOpen, ...rest) => ask(group, () => isOpen() && !this.#isClosed, ...rest) },
    )
    for await (const change of watch) {
      if (change.type === 'compacted') {
        if (this.follower.metrics().followerLoads < 2) throw new Violation('Followers', `${name} compacts a watch`)
        mayJump = true
      }
      if (change.type === 'current') mayJump = false
      if (change.type !== 'put') continue
      const [value, last] = [Number(change.value), this.watched ?? 0]
      if (mayJump ? value < last : value !== last + 1)
        throw new Violation('Followers', `the watch of ${name} sees ${value} after ${last}`)
      this.watched = value
      world.counters.add('changes watched on a follower')
    }
  }

  /** False if all members that it was given or has heard of were replaced. */
  get knowsMember(): boolean {
    const known = [...this.#urls, ...this.follower.clientUrls]
    return this.host.world.members.some(({ address }) => known.includes(urlOf(address)))
  }

  async close(): Promise<void> {
    const { followerStreams, followerLoads } = this.follower.metrics()
    this.host.world.counters.add('moves of a follower without a load', Math.max(followerStreams - followerLoads, 0))
    this.host.world.counters.add('reloads of a follower', Math.max(followerLoads - 1, 0))
    this.#isClosed = true
    await this.follower.close()
  }
}

/**
 * Followers replicate whatever all clients do, and are paused, suspended and restarted. Clients increment one counter
 * through members and followers. On a follower, no read is older than it claims, the counter never goes back, forwarded
 * operations are linearizable, a watch misses nothing, and at the end the state is that of the members.
 */
export class Followers implements Scenario {
  readonly #world: World
  readonly #servers: ReadonlyMap<ReplicaRun, Servers>
  readonly #counter = new Counter(KEY)
  /** The highest acknowledged value over virtual time. */
  readonly #history = [{ atMs: Number.NEGATIVE_INFINITY, value: 0 }]
  readonly #runs: FollowerRun[] = []
  #starts = 0

  constructor(world: World, servers: ReadonlyMap<ReplicaRun, Servers>) {
    this.#world = world
    this.#servers = servers
  }

  get readers(): Reader[] {
    return this.#runs.filter(Boolean).map(({ host: { name, process }, follower }) => ({
      name,
      kind: 'follower',
      process,
      read: follower.read.bind(follower),
    }))
  }

  async redis(client: RedisClient): Promise<void> {
    const { seen } = this.#counter
    const reply = await client.call('INCR', KEY)
    if (reply instanceof Failure) this.#counter.failed(true)
    else this.#incremented(reply as number, seen)
    for (const run of this.#runs.filter(Boolean)) this.#readStale(run)
  }

  async library({ host }: LibraryClient): Promise<void> {
    const { random, world } = host
    const at = random.below(FOLLOWERS)
    const run = this.#runs[at] ?? this.#start(at)
    if (run === null || run.host.process.paused) return
    const { process } = run.host
    if (!world.healed && random.chance(RESTARTS)) {
      this.#start(at)
      await run.close()
    } else if (!world.healed && random.chance(PAUSES)) {
      if (random.chance(0.5)) process.pause()
      else process.sleep()
      world.time.after(3000 * random.next(), () => process.resume())
    } else if (run.follower.notReady === null) await this.#forward(run, host)
  }

  #start(at: number): FollowerRun | null {
    if (this.#world.replicas.every(({ run }) => run === null)) return null
    this.#runs[at] = new FollowerRun(new Host(this.#world, `follower${this.#starts++}`, this.#servers))
    return this.#runs[at]
  }

  #incremented(value: number, after: number): void {
    this.#counter.incremented(value, after)
    this.#history.push({ atMs: this.#world.time.now, value: this.#counter.seen })
  }

  async #forward(run: FollowerRun, host: Host): Promise<void> {
    const [counter, isWrite] = [this.#counter, host.random.chance(0.5)]
    const { seen } = counter
    const { command, parse } = isWrite ? calls.increment(KEY) : calls.get(KEY)
    const call = isWrite ? run.calls.propose(command, {}, []) : run.calls.query(command, {}, [])
    const result = await host.attempt('forwarded', call)
    if (result instanceof CommandError) return counter.failed(isWrite && result.outcome === 'unknown')
    const value = Number(parse(result))
    if (isWrite) this.#incremented(value, seen)
    else counter.read(value, seen)
    this.#world.counters.add('operations forwarded by a follower')
    run.shown = Math.max(run.shown, value)
    this.#readStale(run)
  }

  #readStale(run: FollowerRun): void {
    const { follower, host, shown } = run
    if (follower.notReadable !== null || host.process.paused) return
    const { command, parse } = calls.get(KEY)
    const [value, ageMs] = [Number(parse(follower.readStale(command))), follower.ageMs as number]
    const freshMs = this.#world.time.now - ageMs
    const oldest = this.#history.findLast(({ atMs }) => atMs < freshMs)?.value ?? 0
    if (value < oldest)
      throw new Violation('Followers', `${host.name} reads ${value} at an age of ${ageMs} ms, and not ${oldest}`)
    if (value < shown) throw new Violation('Followers', `${host.name} reads ${value} after ${shown}`)
    run.shown = value
    this.#world.counters.add('stale reads on a follower')
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const world = this.#world
    const value = Number((await inspector.retryUntilDone(['GET', KEY]))[0])
    this.#counter.check(value)
    for (const [at, run] of this.#runs.entries()) {
      if (run === undefined || run.knowsMember) continue
      world.counters.add('followers restarted with the URLs of new members')
      await run.close()
      this.#start(at)
    }
    for (const run of this.#runs.filter(Boolean)) {
      const { follower, host } = run
      const hashes = () => world.members.map(({ run }) => run?.runner.stateHash)
      const isEqual = () => follower.notReady === null && hashes().includes(follower.status().stateHash)
      for (const endMs = world.time.now + CATCH_UP_MS; !isEqual() || (run.watched ?? 0) < value;) {
        const state = `${follower.notReady?.text}, ${follower.status().stateHash}, watched ${run.watched} of ${value}`
        if (world.time.now > endMs) throw new Violation('Followers', `${host.name} differs: ${state}; ${hashes()}`)
        await inspector.sleep(100)
      }
      world.counters.add('followers with the state of the members')
      await run.close()
      await inspector.sleep(100)
      host.process.end()
    }
  }
}
