import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { Members } from '../../../src/consensus/node/base/requests.ts'
import type { Random } from '../../support/random.ts'
import { timeoutFor } from '../../support/time-limits.ts'
import { type ChangingCluster, membersAt, type Site } from '../live/changing-cluster.ts'
import { allReadyAt, convergedAt, until } from '../live/cluster.ts'
import { Clients } from './clients.ts'
import { hasSlowDisk, slowDisk } from './faults.ts'
import { writeHistory } from './history-file.ts'
import { CONVERGE_MS, judge, promised, type Round, roundOf, Violation } from './round.ts'

export interface GrowthOptions {
  readonly random: Random
  /** The prefix of every key. */
  readonly name: string
  /** Where its history is written. */
  readonly folder: string
  readonly log: (line: string) => void
  /** How often the storm injects faults into two replicas at a time; 0 for no storm. */
  readonly waves: number
}

/** The exit code of a removed replica. */
const REMOVED = 5

/** Clients, each with and without a session. */
const CLIENTS = 3

/** What a fault hits while the members change: nothing, the new replica, or any one. */
type Victims = 'none' | 'learner' | 'any'

/** What a replica logs at each stage of a transfer or a join. */
const FETCHING = 'fetching a checkpoint from a peer'
const STAGES = [FETCHING, 'checkpoint loaded', 'installed checkpoint', 'joined the cluster', 'epoch started']

/** The longest delay of a sync of a replica that fetches the state. */
const MAX_SYNC_MS = 800

/**
 * Under load, a cluster of one grows to three and then five members, permanently loses two, replaces one of them,
 * removes the other, and shrinks to three. Until then at most one other replica is down, and only if a quorum remains.
 * A storm follows: back-to-back changes with several concurrent faults, during which client latency is not checked.
 * Nor is it in the disturbed transfers at the end. Throws a {@link Violation} if a guarantee is violated.
 */
export async function playGrowth(cluster: ChangingCluster, options: GrowthOptions): Promise<Round> {
  const first = await cluster.open()
  await allReadyAt([first.url])
  const { name, folder, random } = options
  const url = first.url.replace('http', 'ws')
  const clients = await Clients.start(new Array<string[]>(CLIENTS).fill([url]), [], random, name)
  const history = join(folder, `${name}.jsonl`)
  const growth = new Growth(cluster, first, options)
  try {
    await growth.play(clients)
    const { longestMs } = clients
    if (options.waves > 0) await growth.storm(clients)
    if (options.waves > 0) await growth.disturbTransfers(clients)
    await clients.stop()
    const urls = growth.urls
    await promised('all members execute the same', () => convergedAt(urls, timeoutFor(CONVERGE_MS)))
    const counter = await clients.readAll()
    writeHistory(history, clients.history)
    judge(clients, counter)
    if (cluster.crashes.length > 0) throw new Violation(cluster.crashes.join('\n'))
    await promised('all members have executed the same', () => convergedAt(urls, timeoutFor(CONVERGE_MS)))
    return { ...roundOf(clients), longestMs }
  } catch (error) {
    writeHistory(history, clients.history)
    if (error instanceof Violation) error.message += `\nthe history: ${history}`
    throw error
  } finally {
    await clients.close()
  }
}

function has(site: Site): (members: Members) => boolean {
  return ({ members }) => members.some(({ address }) => address === site.address)
}

class Growth {
  readonly #cluster: ChangingCluster
  readonly #options: GrowthOptions
  /** Members that are not lost. */
  readonly #live: Site[]
  /** Ids that were used, in the order in which they appeared. */
  readonly #ids: number[] = [0]

  constructor(cluster: ChangingCluster, first: Site, options: GrowthOptions) {
    this.#cluster = cluster
    this.#live = [first]
    this.#options = options
  }

  get urls(): string[] {
    return this.#live.map(({ url }) => url)
  }

  async play(clients: Clients): Promise<void> {
    await this.#told(clients, 'the second member', () => this.#add('none'))
    await this.#told(clients, 'the third member', () => this.#add('learner'))
    await this.#told(clients, 'the fourth member', () => this.#add('any'))
    await this.#told(clients, 'the fifth member', () => this.#add('any'))
    const lost = [this.#take(), this.#take()]
    const ids = await Promise.all(lost.map((site) => this.#idOf(site)))
    await this.#told(clients, 'two are lost', async () => {
      await Promise.all(lost.map((site) => site.stop('SIGKILL')))
      await pause(1000)
    })
    await this.#told(clients, 'one of them is replaced', () => this.#replace(ids[0] as number))
    await this.#told(clients, 'the other one is removed', () => this.#remove(ids[1] as number))
    await this.#told(clients, 'one more is removed', () => this.#leave())
  }

  /** Adds, replaces and removes a member, while faults hit two replicas at a time, possibly a majority. */
  async storm(clients: Clients): Promise<void> {
    await this.#told(clients, 'a storm', async () => {
      const [replaced, removed] = [this.#take(), this.#take()]
      const ids = await Promise.all([replaced, removed].map((site) => this.#idOf(site)))
      let isOver = false
      const changes = async () => {
        await this.#add('none')
        await this.#replace(ids[0] as number, 'none')
        await this.#remove(ids[1] as number, 'none')
        isOver = true
      }
      const harm = async () => {
        // A change eventually needs a few seconds without faults.
        for (let wave = 0; wave < this.#options.waves && !isOver; wave++) {
          const sites = [...this.#live, replaced, removed]
          const first = sites.splice(this.#options.random.below(sites.length), 1)[0] as Site
          await Promise.all([this.#harm(first), this.#harm(this.#options.random.pick(sites))])
          await pause(this.#options.random.next() * 500)
        }
      }
      await Promise.all([changes(), harm()])
      for (const site of [replaced, removed]) await this.#hasLeft(site)
    })
  }

  /** A member returns one epoch behind, and a learner joins. See {@link #disturb}. */
  async disturbTransfers(clients: Clients): Promise<void> {
    await this.#told(clients, 'a disturbed return', async () => {
      const site = this.#take()
      await site.stop('SIGKILL')
      await this.#startEpochs()
      await this.#disturb(site, async () => {})
    })
    await this.#told(clients, 'a disturbed join', async () => {
      const learner = await this.#cluster.open()
      await until('the learner has its directory', async () => learner.log.includes('not ready'))
      await learner.stop('SIGTERM')
      await this.#disturb(learner, () => this.#change({ add: learner.address }, has(learner)))
    })
  }

  /** Starts a replica on a slow disk. Further epochs start during its transfer, and it is killed at a random stage. */
  async #disturb(site: Site, change: () => Promise<void>): Promise<void> {
    const { random, log } = this.#options
    const [syncMs, stage] = [1 + random.below(MAX_SYNC_MS), random.pick(STAGES)]
    log(`  syncs of ${syncMs} ms for ${site.address}, until "${stage}"`)
    site.start(hasSlowDisk ? slowDisk(1000 * syncMs)() : [])
    // Not every transfer has each stage.
    const reaches = async (text: string) => {
      const isOver = async () =>
        site.log.includes(text) || site.log.includes(STAGES.at(-1) as string) || !site.isRunning
      await until(`the replica logs "${text}"`, isOver)
    }
    const disturb = async () => {
      await reaches(FETCHING)
      await this.#startEpochs()
      await reaches(stage)
      await pause(random.next() * syncMs)
      if (site.crash !== null) throw new Violation(site.crash)
      await site.stop('SIGKILL')
      site.start()
    }
    await Promise.all([change(), disturb()])
    this.#live.push(site)
  }

  /** Starts two epochs with the same members. */
  async #startEpochs(): Promise<void> {
    for (const readOnly of [true, false]) await this.#change({ readOnly }, (members) => members.readOnly === readOnly)
  }

  /** Runs one step, and logs what the clients saw. */
  async #told(clients: Clients, what: string, step: () => Promise<void>): Promise<void> {
    const before = performance.now()
    await promised(what, step)
    await promised(`${what}: all are ready`, () => allReadyAt(this.urls))
    await this.#agreed()
    const ms = performance.now() - before
    this.#options.log(`  ${what}: ${ms.toFixed(0)} ms; longest wait so far ${clients.longestMs.toFixed(0)} ms`)
    await pause(this.#options.random.next() * 300)
  }

  /**
   * Checks that all replicas report the same members, and that no id is reused. A paused replica may learn of the
   * change a little later.
   */
  async #agreed(): Promise<void> {
    let views: Members[] = []
    const isOneEpoch = async () => {
      views = await Promise.all(this.urls.map(membersAt))
      return new Set(views.map(({ epoch }) => epoch)).size === 1
    }
    await promised('the members', () => until('all are in one epoch', isOneEpoch))
    const lists = views.map(({ members }) => JSON.stringify(members.map(({ id }) => id)))
    if (new Set(lists).size > 1) throw new Violation(`the members differ: ${lists.join(' ')}`)
    const come = (views[0] as Members).members.map(({ id }) => id).filter((id) => !this.#ids.includes(id))
    const highest = Math.max(...this.#ids)
    const back = come.find((id) => id < highest)
    if (back !== undefined) throw new Violation(`id ${back} comes after ${this.#ids}`)
    this.#ids.push(...come)
  }

  async #add(victims: Victims): Promise<void> {
    const learner = await this.#cluster.open()
    await this.#during(victims, learner, () => this.#change({ add: learner.address }, has(learner)))
    this.#live.push(learner)
  }

  async #replace(id: number, victims: Victims = 'learner'): Promise<void> {
    const learner = await this.#cluster.open()
    await this.#during(victims, learner, () => this.#change({ replace: id, by: learner.address }, has(learner)))
    this.#live.push(learner)
  }

  async #remove(id: number, victims: Victims = 'any'): Promise<void> {
    await this.#during(victims, null, () =>
      this.#change({ remove: id }, ({ members }) => members.every((member) => member.id !== id)),
    )
  }

  /** Removes a running member, which must exit with the code for removal. */
  async #leave(): Promise<void> {
    const site = this.#options.random.pick(this.#live)
    const id = await this.#idOf(site)
    await this.#remove(id)
    this.#live.splice(this.#live.indexOf(site), 1)
    await this.#hasLeft(site)
  }

  async #hasLeft(site: Site): Promise<void> {
    const code = await site.ended()
    if (code !== REMOVED) throw new Violation(`the removed replica at ${site.address} exited with ${code}`)
  }

  #take(): Site {
    return this.#live.splice(this.#options.random.below(this.#live.length), 1)[0] as Site
  }

  async #idOf(site: Site): Promise<number> {
    const member = (await membersAt(site.url)).members.find(({ address }) => address === site.address)
    if (member === undefined) throw new Violation(`no member at ${site.address}`)
    return member.id
  }

  /** Acts like an operator: sends the change to a member, checks the result, and tries another member if needed. */
  async #change(body: object, isDone: (members: Members) => boolean): Promise<void> {
    const tried = async () => {
      const { url } = this.#options.random.pick(this.#live)
      try {
        await fetch(`${url}/members`, { method: 'POST', body: JSON.stringify(body) })
        const members = await membersAt(url)
        return !members.leaving && isDone(members)
      } catch {
        return false
      }
    }
    await until(`the change ${JSON.stringify(body)}`, tried)
  }

  async #during(victims: Victims, learner: Site | null, change: () => Promise<void>): Promise<void> {
    const { random } = this.#options
    const candidates = victims === 'any' ? [...this.#live] : []
    if (victims !== 'none' && learner !== null) candidates.push(learner)
    const harmed = candidates.length > 0 ? this.#harm(random.pick(candidates)) : Promise.resolve()
    await Promise.all([change(), harmed])
  }

  async #harm(site: Site): Promise<void> {
    const { random, log } = this.#options
    const kind = random.pick(['SIGKILL', 'SIGKILL', 'SIGSTOP', 'SIGTERM'] as const)
    await pause(random.next() * 300)
    log(`  ${kind} for ${site.address}`)
    if (kind === 'SIGSTOP') site.signal(kind)
    else await site.stop(kind)
    await pause(random.next() * 900)
    if (kind === 'SIGSTOP') site.signal('SIGCONT')
    else site.start()
  }
}
