import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import type { GroupResponse } from '../../../../src/consensus/node/base/requests.ts'
import { FootprintBuilder, hashed } from '../../../../src/core/engine/footprint.ts'
import type { Random } from '../../../support/random.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import type { ClientInput } from '../workloads/workload.ts'
import type { Recorded } from './record.ts'

/** A read that may miss some, but not all, of the writes that were acknowledged before it. */
export interface WeakRead {
  readonly input: ClientInput
  readonly output: string | null
  /** The read must see all writes to its key whose first execution anywhere was up to this moment. */
  readonly calledAt: number
  readonly returnedAt: number
}

/**
 * Reads that contact no quorum, sent once to a replica that may lag: `min` reads with the token of a response, or stale
 * reads with the age that the replica reports. They may be refused; only their results are checked.
 */
export class WeakReads {
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  /** Called after the response to a write, which carried the token. */
  follow(update: Recorded, token: string, reads: readonly ClientInput[], random: Random): void {
    const { record } = this.#world
    const own = reads.filter((input) => update.writes.includes(this.#keyOf(input)))
    const since = record.firstExecuted(update)
    if (own.length > 0 && since !== null) this.#read(random.pick(own), random, token, () => since)
    if (reads.length === 0) return
    const input = random.pick(reads)
    this.#read(input, random, '', (run) => this.#sinceOf(input, run))
  }

  #read(input: ClientInput, random: Random, min: string, sinceOf: (run: ReplicaRun) => number): void {
    const { counters, record, replicas, time, workload } = this.#world
    const replica = replicas[random.below(replicas.length)] as SimulatedReplica
    const consistency = min === '' ? 'stale' : 'min'
    const respond = (run: ReplicaRun, response: GroupResponse): void => {
      if (response.outcome !== 'done') return counters.add(`${consistency} reads refused: ${response.code}`)
      const reader = new ResultReader(response.results)
      reader.next()
      if (reader.status !== Status.applied) return
      counters.add(`${consistency} reads`)
      const output = workload.output(input, reader.result)
      record.weak({ input, output, calledAt: sinceOf(run) })
    }
    time.after(random.next(), () => {
      const { run } = replica
      if (run === null) return
      // Uses the process that got the request: the replica may have restarted when it responds.
      const responded = (response: GroupResponse): void => respond(run, response)
      replica.submit(encodeGroup([workload.command(input)]), { consistency, min }, responded, () => {})
    })
  }

  /**
   * Returns the last write that was acknowledged before the reported age of the state. The clock of the replica may be
   * fast or slow, it stands still during simulated work, and the sleep of its machine does not count.
   */
  #sinceOf(input: ClientInput, { boot, process, requests }: ReplicaRun): number {
    const { counters, record, time } = this.#world
    const { ageMs } = requests
    if (ageMs === null) return 0
    counters.add('stale reads with an age')
    const slowestRate = this.#world.clockRate(boot.id) - Math.abs(process.slew.rate)
    const freshMs = process.firstShownMs(time.now - ageMs / slowestRate - process.sleptMs)
    return record.acknowledgedBefore(freshMs, this.#keyOf(input))
  }

  #keyOf(input: ClientInput): string {
    const { workload } = this.#world
    const command = workload.command(input)
    const keys = new FootprintBuilder()
    workload.machine().footprint(command, 0, command.length, keys)
    return keys.isOneRead() ? `${hashed.lo}:${hashed.hi}` : ''
  }
}
