import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import type { GroupResponse } from '../../../../src/consensus/node/base/requests.ts'
import { latin1 } from '../../../../src/core/base/bytes.ts'
import { getCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import type { Random } from '../../../support/random.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { World } from '../cluster/world.ts'
import { Administrators } from '../operations/administrators.ts'
import { stream } from '../options.ts'
import { Accounts } from './accounts.ts'
import { Jobs } from './jobs.ts'
import { LONGEST_MS, Locks } from './locks.ts'
import { LongStrings } from './long-strings.ts'
import { drawMixedCommand, MixedCommands } from './mixed-commands.ts'

/** One command. It is sent once, without a session: if no response arrives, its outcome is unknown. */
export interface Step {
  readonly command: Uint8Array
  /** The command reads one key, so a quorum may serve it without the log. */
  readonly isRead?: boolean
  /** The command has a key that a replica may refuse as too large, because its cluster has an older format. */
  readonly mayBeTooLarge?: boolean
  /** The delay before the client sends the command. */
  readonly afterMs?: number
  /** How long the client waits for a response; {@link TIMEOUT_MS} by default. */
  readonly timeoutMs?: number
  /** Called with the result, however late it arrives. Returns the client's next step; null if there is none. */
  readonly onResult: (result: Uint8Array) => Step | null
  /** Called if the command is certainly not applied. */
  readonly refused?: () => void
  /** Called once if no response arrives in time, or none at all. Returns the client's next step instead. */
  readonly onNoResponse?: () => Step | null
}

/** What some clients do with their own keys, and the invariants of those keys. */
export interface KeyWorkload {
  /** @param unique a string that occurs nowhere else */
  draw(random: Random, unique: string): Step
  /** Checks the keys, some time after the cluster has come to rest. */
  last(): Step
}

/** The one-way delay between a client and a replica, in ms. */
const HOP_MS = 0.5
/** A client that has no response after this time continues with something else. */
const TIMEOUT_MS = 1500
/** Once the cluster is at rest, no key outlives its expiry time by more than this. */
const LATE_MS = 5000
/** The last commands are sent again after this time. */
const RETRY_MS = 500
/** The clients of {@link LongStrings}, and their average pause. They come in addition to the others. */
const LONG_CLIENTS = 2
const LONG_THINK_MS = 60
const REFUSALS: ReadonlySet<string> = new Set(['not_ready', 'busy', 'disk_full', 'clock', 'read_only', 'closed'])

/** The refusals of a first key, and of any further key, that is too long for the format of the cluster. */
const KEY_REFUSALS: ReadonlySet<string> = new Set(['too_large', 'bad_command'])

/** Returns one instance of every workload that the clients share. */
export function allKeyWorkloads(world: World): readonly KeyWorkload[] {
  const usersOf = (random: Random) => {
    const machine = random.pick(world.replicas).run?.machine
    return machine instanceof KeyValueMachine ? machine.users.hash : null
  }
  return [new Locks(world), new Accounts(world), new MixedCommands(), new Jobs(), new Administrators(world, usersOf)]
}

/**
 * Clients that use the other features of the key-value store: TTLs, string operations, sequences, conditions, scripts
 * and users. Their results are checked by the rules of each {@link KeyWorkload}, not by a model, because clocks decide
 * when a key expires.
 */
export class StringClients {
  readonly #world: World
  readonly #random: Random
  readonly #workloads: readonly KeyWorkload[]
  /** Empty if the run has no long keys. */
  readonly #long: readonly KeyWorkload[]
  #names = 0
  #stopped = false

  constructor(world: World, workloads: readonly KeyWorkload[]) {
    this.#world = world
    this.#random = stream(world.options.seed, 'string clients')
    this.#workloads = workloads
    const keyBytes = world.options.strings?.longKeyBytes
    this.#long = keyBytes === undefined ? [] : [new LongStrings(world, keyBytes)]
  }

  start(): void {
    const { clients = 0, thinkMs = 0 } = this.#world.options.strings ?? {}
    for (let client = 0; client < clients; client++) this.#live(this.#workloads, thinkMs)
    for (let client = 0; client < LONG_CLIENTS * this.#long.length; client++) this.#live(this.#long, LONG_THINK_MS)
  }

  /** Stops sending new requests. */
  stop(): void {
    this.#stopped = true
  }

  /** Waits until all TTLs have passed, and checks the keys. */
  async judge(): Promise<void> {
    const { options, time } = this.#world
    if (options.strings === undefined) return
    const hasFailed = () => this.#world.failure !== null
    await time.run(time.now + LONGEST_MS + LATE_MS, hasFailed)
    const workloads = [...this.#workloads, ...this.#long]
    let open = workloads.length
    for (const workload of workloads) {
      this.#retryUntilDone(workload.last(), () => {
        open--
      })
    }
    if (await time.run(time.now + 20 * RETRY_MS, () => open === 0 || hasFailed())) return
    throw new Violation('Liveness', 'the last commands of clients without a session get no response')
  }

  #live(workloads: readonly KeyWorkload[], thinkMs: number): void {
    this.#world.time.after(HOP_MS + 2 * this.#random.next() * thinkMs, () => {
      if (this.#stopped) return
      this.#ask(this.#random.pick(workloads).draw(this.#random, this.#name()), () => this.#live(workloads, thinkMs))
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
      // A client with a delayed step does other things meanwhile.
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

  /** Retries a read-only step until it gets a result. */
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
      // The last reads go to members only, because most replicas may be learners that are never added.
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
    const commands = [...(isAlone ? [] : this.#drawPipeline()), step.command]
    const group = encodeGroup(isAlone ? commands : commands.flatMap((command) => [command, this.#marker()]))
    this.#world.happened('requests', replica.id, shown(step.command))
    const respond = (response: GroupResponse): void => {
      const copy = response.outcome === 'done' ? { ...response, results: response.results.slice() } : response
      time.after(HOP_MS, () => onResult(this.#resultOf(copy, step, 2 * (commands.length - 1))))
    }
    time.after(HOP_MS, () =>
      replica.submit(group, { consistency: isAlone ? 'linearizable' : 'log', min: '' }, respond, () => onResult(null)),
    )
  }

  /** With small limits, other commands often precede that of a step, so that its group halts. */
  #drawPipeline(): Uint8Array[] {
    const { options, healed } = this.#world
    if (options.limits === undefined || healed) return []
    return Array.from({ length: this.#random.below(4) }, () => drawMixedCommand(this.#random, this.#name()))
  }

  /** Returns a read that occurs only once, and so identifies the command before it. */
  #marker(): Uint8Array {
    const marker = getCommand(this.#name())
    this.#world.record.marker(marker)
    return marker
  }

  /** Returns the result at an index of the group; null if the command is refused, or if its outcome is unknown. */
  #resultOf(response: GroupResponse, { refused, mayBeTooLarge }: Step, index: number): Uint8Array | null {
    if (response.outcome === 'done') {
      const reader = new ResultReader(response.results)
      for (let i = 0; i <= index; i++) reader.next()
      if (reader.status === Status.exceeded || reader.status === Status.deferred) refused?.()
      if (reader.status !== Status.applied) return null
      this.#world.happened('result', shown(reader.result))
      this.#world.counters.add('results without a model')
      return reader.result
    }
    if (response.outcome === 'unknown') return null
    const isExpected = REFUSALS.has(response.code) || (mayBeTooLarge === true && KEY_REFUSALS.has(response.code))
    if (!isExpected) throw new Violation('Responses', `${response.code}: ${response.message}`)
    this.#world.counters.add(`refused: ${response.code}`)
    refused?.()
    return null
  }
}

/** Returns the printable characters of the bytes. */
function shown(bytes: Uint8Array): string {
  return latin1(bytes, 0, bytes.length).replace(/[^ -~]+/g, ' ')
}
