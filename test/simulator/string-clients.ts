import { latin1 } from '../../src/consensus/execution/bytes.ts'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import { ResultReader, Status } from '../../src/consensus/execution/results.ts'
import type { GroupResponse } from '../../src/consensus/node/requests.ts'
import { getCommand } from '../../src/store/commands.ts'
import { KeyValueMachine } from '../../src/store/key-value.ts'
import type { Random } from '../support/random.ts'
import { Accounts } from './accounts.ts'
import { Administrators } from './administrators.ts'
import { Jobs } from './jobs.ts'
import { LONGEST_MS, Locks } from './locks.ts'
import { MixedCommands } from './mixed-commands.ts'
import { stream } from './options.ts'
import type { SimulatedReplica } from './simulated-replica.ts'
import { Violation } from './violation.ts'
import type { World } from './world.ts'

/** One command. It is sent once, without a session: if no answer comes, nobody knows whether it was done. */
export interface Step {
  readonly command: Uint8Array
  /** It reads one key: a quorum may answer it without the log. */
  readonly isRead?: boolean
  /** The client waits for so long before. */
  readonly afterMs?: number
  /** For so long it waits for an answer; {@link TIMEOUT_MS} if left out. */
  readonly timeoutMs?: number
  /** Called with the result, however late it comes. Returns what the client asks next; null if that was all. */
  readonly onResult: (result: Uint8Array) => Step | null
  /** It is certainly not done. */
  readonly refused?: () => void
  /** Called once if the client gets no answer in time, or none at all. Returns what it asks next, instead. */
  readonly onNoResponse?: () => Step | null
}

/** What some clients do with keys of their own, and the rules that must hold for these. */
export interface KeyWorkload {
  /** @param unique occurs nowhere else */
  draw(random: Random, unique: string): Step
  /** Judges the keys, some time after everything has come to rest. */
  last(): Step
}

/** Between a client and a replica, one way, in ms. */
const HOP_MS = 0.5
/** A client that has no answer after this time goes on with something else. */
const TIMEOUT_MS = 1500
/** Once the cluster is at rest, no key stays for longer than this behind its deadline. */
const LATE_MS = 5000
/** The last commands are sent again after this time. */
const RETRY_MS = 500
const REFUSALS: ReadonlySet<string> = new Set(['not_ready', 'busy', 'disk_full', 'clock', 'read_only', 'closed'])

/** All that there are. */
export function allKeyWorkloads(world: World): readonly KeyWorkload[] {
  const usersOf = (random: Random) => {
    const machine = random.pick(world.replicas).run?.machine
    return machine instanceof KeyValueMachine ? machine.users.hash : null
  }
  return [new Locks(world), new Accounts(world), new MixedCommands(), new Jobs(), new Administrators(world, usersOf)]
}

/**
 * Clients that use what the key-value store has besides: lifetimes, operations on strings, sequences, conditions,
 * scripts and users. What they see is judged by the rules of each {@link KeyWorkload}, not by a model: clocks decide when a
 * key expires.
 */
export class StringClients {
  readonly #world: World
  readonly #random: Random
  readonly #workloads: readonly KeyWorkload[]
  #names = 0
  #stopped = false

  constructor(world: World, workloads: readonly KeyWorkload[]) {
    this.#world = world
    this.#random = stream(world.options.seed, 'string clients')
    this.#workloads = workloads
  }

  start(): void {
    for (let client = 0; client < (this.#world.options.strings?.clients ?? 0); client++) this.#live()
  }

  /** Asks for nothing new. */
  stop(): void {
    this.#stopped = true
  }

  /** Waits until all deadlines have passed, and judges the keys. */
  async judge(): Promise<void> {
    const { options, time } = this.#world
    if (options.strings === undefined) return
    const hasFailed = () => this.#world.failure !== null
    await time.run(time.now + LONGEST_MS + LATE_MS, hasFailed)
    let open = this.#workloads.length
    for (const workload of this.#workloads) {
      this.#retryUntilDone(workload.last(), () => {
        open--
      })
    }
    if (await time.run(time.now + 20 * RETRY_MS, () => open === 0 || hasFailed())) return
    throw new Violation('Liveness', 'the last commands of clients without a session are not answered')
  }

  #live(): void {
    const { options, time } = this.#world
    time.after(HOP_MS + 2 * this.#random.next() * (options.strings?.thinkMs ?? 0), () => {
      if (this.#stopped) return
      this.#ask(this.#random.pick(this.#workloads).draw(this.#random, this.#name()), () => this.#live())
    })
  }

  #name(): string {
    return `~${++this.#names}`
  }

  #ask(step: Step, ended: () => void): void {
    const { time } = this.#world
    let waits = true
    const proceed = (next: Step | null): void => {
      if (!waits) return
      waits = false
      if (next !== null && next.afterMs === undefined) return this.#ask(next, ended)
      // Whoever waits does other things meanwhile.
      if (next !== null) this.#ask(next, () => {})
      ended()
    }
    time.after(step.afterMs ?? 0, () => {
      if (this.#stopped) return ended()
      const giveUp = () => {
        if (waits) proceed(step.onNoResponse?.() ?? null)
      }
      this.#send(step, (result) => (result === null ? giveUp() : proceed(step.onResult(result))))
      time.after(step.timeoutMs ?? TIMEOUT_MS, giveUp)
    })
  }

  /** Sends a step that changes nothing until it is answered. */
  #retryUntilDone(step: Step, ended: () => void): void {
    let hasResponse = false
    const responded = (result: Uint8Array | null): void => {
      if (result === null || hasResponse) return
      hasResponse = true
      step.onResult(result)
      ended()
    }
    const send = (): void => {
      if (hasResponse || this.#world.failure !== null) return
      // Most replicas may be ones that wait in vain to be taken in.
      this.#send(step, responded, this.#world.members)
      this.#world.time.after(RETRY_MS, send)
    }
    send()
  }

  #send(
    step: Step,
    onResult: (result: Uint8Array | null) => void,
    replicas: readonly SimulatedReplica[] = this.#world.replicas,
  ): void {
    const { time } = this.#world
    const replica = this.#random.pick(replicas.filter(({ mayComeBack }) => mayComeBack))
    const isAlone = step.isRead === true && this.#random.chance(0.5)
    // The first command identifies its group, because it occurs once.
    const group = encodeGroup(isAlone ? [step.command] : [getCommand(this.#name()), step.command])
    this.#world.happened('asks', replica.id, shown(step.command))
    const respond = (response: GroupResponse): void => {
      const copy = response.outcome === 'done' ? { ...response, results: response.results.slice() } : response
      time.after(HOP_MS, () => onResult(this.#resultOf(copy, step, isAlone)))
    }
    time.after(HOP_MS, () =>
      replica.submit(group, { consistency: isAlone ? 'linearizable' : 'log', min: '' }, respond, () => onResult(null)),
    )
  }

  /** Null if it is refused, or if its outcome is unknown. */
  #resultOf(response: GroupResponse, { refused }: Step, isAlone: boolean): Uint8Array | null {
    if (response.outcome === 'done') {
      const reader = new ResultReader(response.results)
      if (!isAlone) reader.next()
      reader.next()
      if (reader.status !== Status.applied) return null
      this.#world.happened('answered', shown(reader.result))
      this.#world.counters.add('answers without a model')
      return reader.result
    }
    if (response.outcome === 'unknown') return null
    if (!REFUSALS.has(response.code)) throw new Violation('Answers', `${response.code}: ${response.message}`)
    this.#world.counters.add(`refused: ${response.code}`)
    refused?.()
    return null
  }
}

/** What people can read of it. */
function shown(bytes: Uint8Array): string {
  return latin1(bytes, 0, bytes.length).replace(/[^ -~]+/g, ' ')
}
