import type { InstanceEvent } from '../../consensus/trace/events.ts'
import type { Engine } from '../../core/engine/engine.ts'
import type { Core } from '../../core/protocol/core.ts'
import { initialMembership } from '../../core/protocol/membership.ts'
import { type Message, MessageType } from '../../core/protocol/messages.ts'
import { VirtualTime } from '../planner/world.ts'
import { type PlaygroundCommand, textOf } from './command.ts'
import { History, type Sent } from './history.ts'
import { Replica, type Request } from './replica.ts'

/** The one-way latency of a message, in ms. */
export const LINK_MS = 10

/** A replica has a turn at least this often, as in `epaxos replica`. */
const TURN_MS = 10

/** Time before the run starts, in which the replicas measure their round-trip times. */
const WARM_UP_MS = 500

/** A run with no visible event for this long is stuck. */
const LONGEST_MS = 5000

/** Replicas, links and disks on virtual time: the same calls give the same run. */
export class World {
  readonly replicas: readonly Replica[]
  readonly requests: Request[] = []
  /** The messages in flight, in send order. */
  readonly messages = new Map<number, Sent>()
  readonly history = new History(() => this.nowMs)
  byHand = false
  /** Whether the last step made no progress although the run is not settled. */
  isStuck = false
  /** What was proposed, by the name of the instance. */
  readonly #commands = new Map<string, PlaygroundCommand>()
  readonly #time = new VirtualTime()

  /** @param engines one per replica; they are reset */
  constructor({ engines, CoreOfRule }: { engines: readonly Engine[]; CoreOfRule: typeof Core }) {
    this.#time.nowMs = WARM_UP_MS
    const members = initialMembership(engines.map((_, id) => `replica-${id}:7100`))
    this.replicas = engines.map(
      (engine, id) =>
        new Replica({
          id,
          members,
          engine,
          CoreOfRule,
          time: this.#time,
          history: this.history,
          send: (to, message) => this.#send(id, to, message),
          learned: (event) => this.#learned(event),
          stopped: () => this.#stopped(id),
        }),
    )
    for (const replica of this.replicas) replica.start()
    for (const { id } of this.replicas) this.#linkAll(id, true)
    this.#tick()
    this.#time.run(2 * WARM_UP_MS)
  }

  /** The time since the start of the run, in ms. */
  get nowMs(): number {
    return this.#time.nowMs - 2 * WARM_UP_MS
  }

  /** Whether all running replicas have executed everything, and no message is in flight. */
  get isSettled(): boolean {
    const up = this.replicas.filter((replica) => replica.up)
    if (this.messages.size > 0 || this.requests.some(({ result, lost }) => result === null && !lost)) return false
    const known = new Set(up.flatMap((replica) => [...replica.known.keys()].filter((name) => this.#commands.has(name))))
    return up.every((replica) => [...known].every((name) => replica.known.get(name)?.phase === 'executed'))
  }

  /** The command proposed in the instance; undefined if the slot is unused. */
  commandOf(name: string): PlaygroundCommand | undefined {
    return this.#commands.get(name)
  }

  propose(id: number, command: PlaygroundCommand): void {
    this.history.turn()
    this.history.mark(id, 'requested', textOf(command))
    const request: Request = { command, replica: id, row: id, slot: 0, result: null, lost: false }
    this.requests.push(request)
    this.#at(id).propose(request)
  }

  /** Advances time to the next visible event. */
  step(): void {
    const endMs = this.#time.nowMs + LONGEST_MS
    this.history.hasChanged = false
    while (!this.history.hasChanged && this.#time.nextMs <= endMs) this.#time.run(this.#time.nextMs)
    this.isStuck = !this.history.hasChanged
  }

  deliver(number: number): void {
    this.history.turn()
    this.#arrive(number)
  }

  hold(number: number): void {
    const sent = this.messages.get(number)
    if (sent !== undefined) sent.held = true
  }

  drop(number: number): void {
    this.history.turn()
    this.#end(number, true)
  }

  /** Switches to manual delivery, or back to automatic delivery, which also releases held messages. */
  deliverByHand(byHand: boolean): void {
    this.byHand = byHand
    for (const sent of byHand ? [] : this.messages.values()) {
      sent.held = false
      this.#travel(sent.number)
    }
  }

  crash(id: number): void {
    this.history.turn()
    this.history.mark(id, 'crashed', 'crash')
    this.#at(id).crash()
    this.#cut(id)
  }

  /** Drops the messages in flight to the replica, and notifies its peers that it is down. */
  #cut(id: number): void {
    for (const [number, { to }] of this.messages) if (to === id) this.#end(number, true)
    this.#linkAll(id, false)
  }

  restart(id: number): void {
    this.history.turn()
    this.history.mark(id, 'restarted', 'restart')
    this.#at(id).start()
    this.#linkAll(id, true)
  }

  /** Makes the replica recover the instance now, as if its recovery timeout had passed. */
  takeOver(id: number, row: number, slot: number): void {
    const replica = this.#at(id)
    const known = replica.core.instance(row, slot)
    if (known !== undefined) known.dueMs = 0
    this.history.turn()
    const peer = (id + 1) % this.replicas.length
    replica.receive(peer, { type: MessageType.tryRecover, epoch: 0, row, slot })
  }

  #at(id: number): Replica {
    return this.replicas[id] as Replica
  }

  #send(from: number, to: number, message: Message): void {
    if (!this.#at(to).up) return
    const { startNumber } = this.#at(to)
    if (!this.#isShown(message)) {
      const arrives = () => this.#at(to).startNumber === startNumber && this.#at(to).receive(from, message)
      this.#time.after(LINK_MS, arrives)
      return
    }
    const sent = this.history.send({ from, to, message, held: this.byHand })
    this.messages.set(sent.number, sent)
    this.#travel(sent.number)
  }

  #travel(number: number): void {
    this.#time.after(LINK_MS, () => {
      if (this.messages.get(number)?.held === false) this.#arrive(number)
    })
  }

  /** Heartbeats are hidden, as are messages about unused slots, which a restarted replica commits as no-ops. */
  #isShown(message: Message): message is Sent['message'] {
    return 'row' in message && this.#commands.has(`${message.row}.${message.slot}`)
  }

  #arrive(number: number): void {
    const sent = this.messages.get(number)
    if (sent === undefined) return
    this.#end(number, false)
    this.#at(sent.to).receive(sent.from, sent.message)
  }

  #end(number: number, isLost: boolean): void {
    const sent = this.messages.get(number)
    if (sent === undefined) return
    this.messages.delete(number)
    this.history.end(sent, isLost)
  }

  /** Notifies both ends of each of the replica's links that it is up or down. */
  #linkAll(id: number, isUp: boolean): void {
    const { startNumber } = this.#at(id)
    for (const other of this.replicas) {
      if (other.id === id) continue
      this.#time.after(LINK_MS, () => {
        if (this.#at(id).startNumber !== startNumber || !other.up) return
        other.link(id, false)
        if (!isUp) return
        other.link(id, true)
        this.#at(id).link(other.id, true)
      })
    }
  }

  #learned(event: InstanceEvent): void {
    const { replica, row, slot, phase } = event
    const name = `${row}.${slot}`
    // A slot that a crash has erased is used again.
    const request = this.requests.find((one) => !one.lost && one.row === row && one.slot === slot)
    if (request !== undefined) this.#commands.set(name, request.command)
    const command = this.#commands.get(name)
    if (command === undefined) return
    this.history.events.push({ ...event, atMs: this.nowMs, keys: [command.key] })
    this.history.mark(replica, phase, name, event.commands === 0)
  }

  #stopped(id: number): void {
    this.history.mark(id, 'stopped', 'halts: safety violation')
    this.#cut(id)
  }

  #tick(): void {
    for (const replica of this.replicas) replica.tick()
    this.#time.after(TURN_MS, () => this.#tick())
  }
}
