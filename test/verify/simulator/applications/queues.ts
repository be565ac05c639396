import type { Proposals } from '../../../../src/consensus/node/clients/writes/proposals.ts'
import { latin1 } from '../../../../src/core/base/bytes.ts'
import { Violation } from '../checks/violation.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { Failure, type RedisClient, type RedisCommand, show } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

const LIST = `${APP}list`
const SORTED = `${APP}sorted`
const JOB = /job-[a-z]+\d+\.\d+/g

/** The pop commands, each with the maximum number of jobs that it removes. */
const POPS: readonly (readonly [RedisCommand, number])[] = [
  [['RPOP', LIST], 1],
  [['LPOP', LIST, 2], 2],
  [['LMPOP', 1, LIST, 'RIGHT'], 1],
  [['BRPOP', LIST, 0.2], 1],
  [['BLPOP', `${APP}empty`, LIST, 0.2], 1],
  [['BLMPOP', 0.2, 1, LIST, 'LEFT', 'COUNT', 2], 2],
  [['ZPOPMIN', SORTED], 1],
  [['ZMPOP', 1, SORTED, 'MAX', 'COUNT', 2], 2],
  [['BZPOPMIN', SORTED, 0.2], 1],
]

/** A replica has this long at rest to put back what it still holds. */
const PUT_BACK_MS = 3000

/** A replica has executed a pop for one of its own clients, and knows which job that took. */
interface Pop {
  readonly run: ReplicaRun
  readonly atMs: number
  /** The job was written to the socket of the client. */
  isWritten: boolean
}

/**
 * Producers push jobs, and workers pop them. No job is delivered twice. A job may be lost only if its pop has one of
 * three exemptions: the replica died, the connection died with the reply on it, or the replica never had the result.
 *
 * A replica counts as dead whenever its process ends or is removed, however long after the pop. A put-back counts as
 * applied when its batch executes, even if its session has expired. Jobs that are lost in that way, or whose replica
 * never had the result, are only bounded by the number of pops without a reply.
 */
export class Queues implements Scenario {
  readonly #world: World
  readonly #accepted = new Set<string>()
  readonly #delivered = new Set<string>()
  /** By job: its pop, unless it was put back since. */
  readonly #pops = new Map<string, Pop>()
  /** How many jobs the pops without a reply may have taken. */
  #outstanding = 0

  constructor(world: World) {
    this.#world = world
  }

  async redis(client: RedisClient): Promise<void> {
    if (client.host.random.chance(0.3)) await this.#push(client)
    else await this.#pop(client)
  }

  /** Watches the results that a replica gets for the instances that it has proposed. */
  watch(run: ReplicaRun, proposals: Proposals): void {
    const executed = proposals.proposer.executed.bind(proposals.proposer)
    proposals.proposer.executed = (slot, results, ...rest) => {
      const { running } = proposals.load
      executed(slot, results, ...rest)
      // An instance that an earlier process of the replica has proposed is not among those that run.
      if (proposals.load.running === running) return
      const atMs = this.#world.time.now
      for (const job of jobsIn(latin1(results))) this.#pops.set(job, { run, atMs, isWritten: false })
    }
  }

  /** A Redis port writes these bytes to a client. */
  written(bytes: Buffer): void {
    for (const job of jobsIn(bytes.toString('latin1'))) {
      const pop = this.#pops.get(job)
      if (pop !== undefined) pop.isWritten = true
    }
  }

  /** These commands are executed for the first time at any replica. Only a push, or a put-back, names a job. */
  executed(commands: string): void {
    for (const job of jobsIn(commands)) if (this.#pops.delete(job)) this.#world.counters.add('jobs put back')
  }

  async checkStore(inspector: Inspector): Promise<void> {
    // A replica puts nothing back while the cluster is read-only.
    await inspector.retryUntilDone(['DEL', `${APP}empty`])
    await inspector.sleep(PUT_BACK_MS)
    const pops = new Map(this.#pops)
    const left = jobsIn(show(await inspector.retryUntilDone(['LRANGE', LIST, 0, -1], ['ZRANGE', SORTED, 0, -1])))
    for (const job of left) this.#deliver(job)
    const lost = [...this.#accepted].filter((job) => !this.#delivered.has(job))
    for (const job of lost) this.#world.counters.add(`jobs lost: ${this.#exemption(job, pops.get(job))}`)
    if (lost.length <= this.#outstanding) return
    throw new Violation('Jobs', `${lost} are lost, and pops without a reply took at most ${this.#outstanding}`)
  }

  #exemption(job: string, pop: Pop | undefined): string {
    if (pop === undefined) return 'no result at the replica'
    if (pop.isWritten) return 'the connection died'
    if (pop.run.process.ended || pop.run.runner.isLeaving) return 'the replica died'
    const when = `at ${pop.atMs.toFixed(3)} ms`
    throw new Violation(
      'Jobs',
      `${job} is lost: replica ${pop.run.boot.id} popped it ${when}, and sent it to no client`,
    )
  }

  async #push(client: RedisClient): Promise<void> {
    const { host } = client
    const jobs = Array.from({ length: 1 + host.random.below(10) }, () => `job-${host.unique()}`)
    const push = host.random.chance(0.6)
      ? ['LPUSH', LIST, ...jobs]
      : ['ZADD', SORTED, ...jobs.flatMap((job) => [1, job])]
    if ((await client.call(...push)) instanceof Failure) return
    for (const job of jobs) this.#accepted.add(job)
  }

  async #pop(client: RedisClient): Promise<void> {
    const { random } = client.host
    const pops = Array.from({ length: random.pick([1, 2, 4]) }, () => random.pick(POPS))
    const replies = await client.overlap(pops.map(([command]) => command))
    for (const [i, [, count]] of pops.entries()) {
      const reply = replies[i]
      if (reply instanceof Failure && reply.isUnknown) this.#outstanding += count
      for (const job of jobsIn(show(reply))) {
        this.#deliver(job)
        this.#world.counters.add('jobs delivered')
      }
    }
  }

  #deliver(job: string): void {
    if (this.#delivered.has(job)) throw new Violation('Jobs', `${job} is delivered twice`)
    this.#delivered.add(job)
  }
}

function jobsIn(text: string): readonly string[] {
  return text.match(JOB) ?? []
}
