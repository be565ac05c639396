import type { Client } from '../../../../src/client/client.ts'
import { connectOn } from '../../../../src/client/connect.ts'
import type { Platform } from '../../../../src/client/connection/platform.ts'
import type { Lease, LeaseStore } from '../../../../src/client/leases/lease.ts'
import { Leases } from '../../../../src/client/leases/leases.ts'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../../../src/core/base/errors.ts'
import { Accounts } from '../../../../src/server/auth/accounts.ts'
import { ClientWebSockets } from '../../../../src/server/websocket/client-websockets.ts'
import type { Transaction } from '../../../../src/store/encoding/commands.ts'
import { tapped } from '../../../client/tapped-store.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import { Violation } from '../checks/violation.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { MAX_SLEW } from '../faults/slew.ts'
import { FollowerRun } from './followers.ts'
import { Host } from './host.ts'
import { assertFollows } from './leases.ts'
import type { LibraryClient } from './library-client.ts'
import { runtimeOf } from './runtime.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'
import { type Servers, serveLibrary, withoutUsers } from './servers.ts'
import { type Dialled, openSocket } from './socket.ts'
import { Wire } from './wire.ts'

const NAME = `${APP}queue`
const CONTENDERS = 6
const TTLS_MS = [1000, 1000, 3000]
const FOLLOWER_URL = 'ws://follower:1'

/** How early a key may expire by the agreed time, plus how far that differs from the true time. */
const EARLY_MS = 200 + 20

/** One process that takes the lock again and again. */
interface Contender {
  readonly host: Host
  readonly db: Client
  readonly platform: Platform
  readonly hasSession: boolean
  readonly isAtFollower: boolean
}

/** One call of `lock`. Times are virtual. */
interface Wait {
  readonly name: string
  /** When it sent the request that joined the queue. A waiter whose entry has expired joins again. */
  calledMs: number
  /** When the response arrived with which it joined the queue. */
  joinedMs: number
  /** Until when its entry in the queue certainly exists. */
  liveUntilMs: number
}

/**
 * Processes with slewed clocks queue for one lock, at members and at a follower, and give up, pause or die at any
 * moment. No two hold the lock, tokens rise, and none overtakes a waiter that has renewed its entry in time.
 */
export class Waiters implements Scenario {
  readonly #world: World
  readonly #servers: ReadonlyMap<ReplicaRun, Servers>
  readonly #idle: Contender[] = []
  readonly #waits = new Set<Wait>()
  #follower: { readonly run: FollowerRun; readonly webSockets: ClientWebSockets } | null = null
  #last: Lease | null = null
  #busy = 0
  #starts = 0

  constructor(world: World, servers: ReadonlyMap<ReplicaRun, Servers>) {
    this.#world = world
    this.#servers = servers
  }

  async library(_: LibraryClient): Promise<void> {
    if (this.#busy === CONTENDERS) return
    this.#busy++
    this.#contend()
      .catch((error) => this.#world.fail(error))
      .finally(() => this.#busy--)
  }

  async checkStore(inspector: Inspector): Promise<void> {
    while (this.#busy > 0) await inspector.sleep(100)
    await Promise.all(this.#idle.splice(0).map((contender) => this.#stop(contender)))
    // Whatever the dead have left, the lock becomes free even for a client that does not wait.
    for (let isTaken = false; !isTaken; await inspector.sleep(500)) {
      const contender = await this.#start(false)
      if (contender === null) continue
      const lease = await contender.host.attempt('last lock', contender.db.lock(NAME, { waitMs: 0 }))
      isTaken = !(lease instanceof CommandError)
      await this.#stop(contender)
    }
    this.#follower?.webSockets.close()
    await this.#follower?.run.close()
    await inspector.sleep(100)
    this.#follower?.run.host.process.end()
  }

  async #contend(): Promise<void> {
    const world = this.#world
    const contender = this.#idle.shift() ?? (await this.#start(this.#starts % 3 === 1))
    if (contender === null) return
    const { random, process } = contender.host
    const stop = new AbortController()
    const death = Promise.withResolvers<void>()
    let isOver = false
    const fates = {
      'give up': () => process.run(() => stop.abort()),
      pause: () => {
        process.pause()
        world.time.after(3000 * random.next(), () => process.resume())
      },
      die: () => {
        process.end()
        death.resolve()
      },
    }
    const fate = random.pick(['give up', 'give up', 'give up', 'pause', 'die'] as const)
    const strike = () => {
      if (isOver) return
      world.counters.add(`lock contenders that ${fate}`)
      fates[fate]()
    }
    if (random.chance(0.4)) world.time.after(random.pick([3, 30, 500]) * random.next(), strike)
    await Promise.race([this.#takeAndRelease(contender, stop.signal), death.promise])
    isOver = true
    if (!process.ended) this.#idle.push(contender)
  }

  async #takeAndRelease(contender: Contender, signal: AbortSignal): Promise<void> {
    const { host, platform } = contender
    const { time, counters } = this.#world
    const ttlMs = host.random.pick(TTLS_MS)
    const wait = { name: host.name, calledMs: time.now, joinedMs: Number.POSITIVE_INFINITY, liveUntilMs: 0 }
    // Without a session, a write whose response was lost may take effect after later ones.
    if (contender.hasSession) this.#waits.add(wait)
    const leases = new Leases(this.#observed(contender.db, wait, ttlMs), platform)
    const taking = leases.lock(NAME, { ttlMs, waitMs: host.random.pick([0, 50, 5000, 5000, 5000]), signal })
    const unlessAborted = (error: CommandError) => (error.code === ErrorCode.aborted ? null : Promise.reject(error))
    const lease = await host.attempt('queued lock', taking.catch(unlessAborted))
    this.#waits.delete(wait)
    if (lease === null || lease instanceof CommandError || !lease.held) return
    assertFollows(lease, this.#last)
    this.#last = lease
    for (const { name, joinedMs, liveUntilMs } of this.#waits) {
      if (joinedMs < wait.calledMs && time.now < liveUntilMs)
        throw new Violation('Locks', `${host.name} overtakes ${name}, which has waited since ${joinedMs} ms`)
    }
    counters.add(`queued locks taken at a ${contender.isAtFollower ? 'follower' : 'member'}`)
    await host.sleep(host.random.pick([1, 1, 1, 20, 20, 20, 20, ttlMs / 2]))
    await lease.release()
  }

  /** Follows the entry of a waiter through the transactions that it sends. */
  #observed(db: Client, wait: Wait, ttlMs: number): LeaseStore {
    const { time, counters } = this.#world
    const transaction = async (sent: Transaction) => {
      const sentMs = time.now
      const response = await db.transaction(sent)
      const applied = (response.succeeded ? sent.then : sent.else) ?? []
      const has = (kind: string) => applied.some((operation) => kind in operation)
      const puts = applied.flatMap((operation) => ('put' in operation ? String(operation.put) : []))
      if (wait.joinedMs < sentMs && has('increment') && !has('get')) counters.add('locks handed over')
      if (!puts.some((key) => /\/[0-9a-f]+$/.test(key))) return response
      if (!response.succeeded) Object.assign(wait, { calledMs: sentMs, joinedMs: time.now })
      // Until the first renewal, the lock may be handed over with a TTL that counts from the first request.
      const fromMs = sentMs - wait.calledMs < ttlMs / 4 || (!has('delete') && puts.length > 2) ? wait.calledMs : sentMs
      wait.liveUntilMs = Math.max(wait.liveUntilMs, fromMs + ttlMs * (1 - MAX_SLEW) - EARLY_MS)
      return response
    }
    const entryPages: LeaseStore['entryPages'] = (options) => {
      counters.add('lock queues listed')
      return db.entryPages(options)
    }
    return tapped(db, { transaction, entryPages })
  }

  /** Resolves with null if no replica accepts the client now. */
  async #start(isAtFollower: boolean): Promise<Contender | null> {
    const world = this.#world
    const host = new Host(world, `contender${this.#starts++}`, this.#servers)
    const { random, process } = host
    process.slew.begin(world.time.now, random.pick([-MAX_SLEW, 0, MAX_SLEW]), 10_000)
    const platform: Platform = {
      ...runtimeOf(process, random),
      randomBytes: (count) => Uint8Array.from({ length: count }, () => random.below(256)),
      openSocket: async (url) => openSocket(host, url, {}, isAtFollower ? this.#dialFollower(host) : undefined),
    }
    const urls = isAtFollower ? [FOLLOWER_URL] : world.members.map(({ address }) => urlOf(address))
    urls.push(...urls.splice(0, random.below(urls.length)))
    const hasSession = random.chance(0.8)
    const requestTimeoutMs = Math.ceil(4 * world.options.requestTimeoutMs)
    try {
      const db = await connectOn(platform, urls, { session: hasSession, learn: !isAtFollower, requestTimeoutMs })
      return { host, db, platform, hasSession, isAtFollower }
    } catch (error) {
      if (!(error instanceof EpaxosError) || error.code === ErrorCode.configuration) throw error
      process.end()
      return null
    }
  }

  async #stop({ db, host }: Contender): Promise<void> {
    await db.close()
    await host.sleep(100)
    host.process.end()
  }

  #dialFollower(from: Host): Dialled | null {
    if (this.#follower === null) {
      if (this.#world.replicas.every(({ run }) => run === null)) return null
      const run = new FollowerRun(new Host(this.#world, 'follower of contenders', this.#servers))
      const { follower, host } = run
      Object.assign(follower, { machine: withoutUsers(follower.machine) })
      const runtime = runtimeOf(host.process, host.random)
      const webSockets = new ClientWebSockets(follower, new Accounts(follower, null, SILENT), SILENT, runtime)
      follower.events.turn.add(() => webSockets.flush())
      this.#follower = { run, webSockets }
    }
    const { run, webSockets } = this.#follower
    const { process } = run.host
    const acceptLibrary = (wire: Wire) => process.run(() => serveLibrary(webSockets, wire))
    return { wire: new Wire(this.#world, from.random, from.process, process), servers: { acceptLibrary } }
  }
}
