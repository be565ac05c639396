import type { Client } from '../../../../src/client/client.ts'
import { Mirror } from '../../../../src/client/watches/mirror.ts'
import { Watch } from '../../../../src/consensus/execution/watch.ts'
import { askReplica } from '../../../../src/consensus/node/local-calls.ts'
import { CommandError } from '../../../../src/core/base/errors.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedProcess } from '../cluster/process.ts'
import type { World } from '../cluster/world.ts'
import { excessMs, type Reader } from './bounded-reads.ts'
import type { EmbeddedClient } from './embedded-client.ts'
import type { Host } from './host.ts'
import { LibraryClient } from './library-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

const PREFIX = `${APP}mirrored/`
/** Each transaction increments both. */
const TWINS = [`${PREFIX}a`, `${PREFIX}z`] as const
const CATCH_UP_MS = 60_000

/** Stands for the URL of a client that fails over between all members. */
const ANY_URL = 'any member'

interface Site {
  readonly mirror: Mirror
  readonly process: SimulatedProcess
  /** Null at a follower. */
  readonly db: Pick<Client, 'close'> | null
  /** The least value that the mirror may have: what was acknowledged before it began, or what it has shown since. */
  least: number
  isReady: boolean
}

/**
 * Each member has a client with a mirror that uses only this member, one more client fails over, and each follower has
 * a mirror too. Whatever state its replica is in, a mirror has every write that was acknowledged before it began or
 * more than its age ago, shows no part of a transaction, and never goes back.
 */
export class Mirrors implements Scenario {
  readonly #world: World
  readonly #followers: () => readonly Reader[]
  readonly #newHost: (name: string) => Host
  /** By URL, or by the name of a follower. Null while the client connects. */
  readonly #sites = new Map<string, Site | null>()
  /** The highest acknowledged value of the twins over virtual time. */
  readonly #history = [{ atMs: Number.NEGATIVE_INFINITY, value: 0 }]
  /** When the deletion of each key was acknowledged. No key is put again. */
  readonly #deletedMs = new Map<string, number>()
  #opening: Promise<unknown> = Promise.resolve()
  #hosts = 0

  constructor(world: World, followers: () => readonly Reader[], newHost: (name: string) => Host) {
    this.#world = world
    this.#followers = followers
    this.#newHost = newHost
  }

  async library({ db, host }: LibraryClient): Promise<void> {
    const key = PREFIX + host.unique()
    const then = [...TWINS.map((increment) => ({ increment })), { put: key, value: '' }]
    const written = await host.attempt('write of twins', db.transaction({ then }))
    if (written instanceof CommandError) return
    const value = Math.max((written.results[0] as { number: number }).number, this.#acknowledged)
    this.#history.push({ atMs: this.#world.time.now, value })
    this.#look()
    if (!((await host.attempt('delete', db.delete(key))) instanceof CommandError))
      this.#deletedMs.set(key, this.#world.time.now)
  }

  /** These clients wait for no response, so they look throughout a fault. */
  async embedded(_: EmbeddedClient): Promise<void> {
    this.#look()
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const world = this.#world
    const value = (await inspector.retryUntilDone(['GET', TWINS[0]]))[0]
    const urls = world.members.map(({ address }) => urlOf(address))
    const isBehind = (url: string) => {
      const site = this.#sites.get(url)
      return site?.isReady !== true || Number(site.mirror.get(TWINS[0]) ?? 0) < Number(value)
    }
    for (const endMs = world.time.now + CATCH_UP_MS; urls.some(isBehind); await inspector.sleep(100)) {
      if (world.time.now > endMs) throw new Violation('Mirrors', `${urls.filter(isBehind)} never reach ${value}`)
      this.#look()
    }
    await this.#opening
    for (const site of this.#sites.values()) {
      site?.mirror.close()
      await site?.db?.close()
    }
  }

  get #acknowledged(): number {
    return this.#history.at(-1)?.value ?? 0
  }

  #look(): void {
    const followers = this.#followers()
    for (const url of [ANY_URL, ...this.#world.members.map(({ address }) => urlOf(address))])
      if (!this.#sites.has(url)) this.#opening = Promise.all([this.#opening, this.#openAtMember(url)])
    for (const follower of followers) if (!this.#sites.has(follower.name)) this.#openAtFollower(follower)
    for (const [name, site] of this.#sites) {
      if (site?.db === null && !followers.some((follower) => follower.name === name)) site.mirror.close()
      if (site?.isReady && !site.process.paused) this.#judge(name, site)
    }
  }

  async #openAtMember(url: string): Promise<void> {
    this.#sites.set(url, null)
    const host = this.#newHost(`mirror${this.#hosts++}`)
    const client = await LibraryClient.connect(host, false, url === ANY_URL ? undefined : url)
    if (client === null) return void this.#sites.delete(url)
    const mirror = client.db.mirror(PREFIX)
    this.#add(url, mirror, host.process, client.db)
  }

  #openAtFollower({ name, process, read }: Reader): void {
    const watch = new Watch(PREFIX, { present: true }, { clock: process, poll: askReplica({ read }, process) })
    this.#add(name, new Mirror(watch, PREFIX, undefined), process, null)
  }

  #add(name: string, mirror: Mirror, process: SimulatedProcess, db: Site['db']): void {
    const site: Site = { mirror, process, db, least: this.#acknowledged, isReady: false }
    this.#sites.set(name, site)
    const follow = async () => {
      for await (const _ of mirror.updates()) {
        site.isReady = true
        this.#judge(name, site)
      }
    }
    follow().catch((error) => this.#world.fail(new Violation('Mirrors', `that of ${name} ends: ${error.stack}`)))
  }

  #judge(name: string, site: Site): void {
    const [world, { mirror }] = [this.#world, site]
    const { ageMs } = mirror
    const fail = (what: string) => world.fail(new Violation('Mirrors', `that of ${name} has ${what}, at ${ageMs} ms`))
    const freshMs = world.time.now - ageMs - excessMs(world, ageMs)
    const oldest = Math.max(site.least, this.#history.findLast(({ atMs }) => atMs < freshMs)?.value ?? 0)
    const [value, twin] = TWINS.map((key) => Number(mirror.get(key) ?? 0)) as [number, number]
    if (value !== twin) fail(`${value} beside ${twin}`)
    if (value < oldest) fail(`${value} and not ${oldest}`)
    for (const key of mirror.keys()) if ((this.#deletedMs.get(key) ?? freshMs) < freshMs) fail(`the deleted ${key}`)
    site.least = value
    const state = value < this.#acknowledged ? 'behind' : 'up to date'
    world.counters.add(`mirrors at a ${site.db === null ? 'follower' : 'member'} that are ${state}`)
  }
}
