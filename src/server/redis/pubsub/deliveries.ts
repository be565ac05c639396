import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import type { Account } from '../../../consensus/flow/memory-budget.ts'
import type { EpochInstance, Requests } from '../../../consensus/node/base/requests.ts'
import type { LoggedMessage, NoticeId } from '../../../store/encoding/message-command.ts'
import type { MessageListener } from '../../../store/keyspace/messages.ts'
import type { RedisSession } from '../state/session.ts'
import { bytesOf, type Channels, copyOf, type Message, OWN, type Source } from './channels.ts'

/** A message waits this long for an earlier one of its connection. Then its subscribers are disconnected. */
export const MAX_HOLD_MS = 2000

/** The memory limit for the messages that wait here. Beyond it, they are dropped and the subscribers disconnected. */
const MAX_BYTES = 32 << 20

/** The memory of a batch, without its messages. */
const BATCH_BYTES = 200

/** The messages of an instance, followed by the plain ones that had to wait for it. */
interface Batch {
  readonly instance: EpochInstance
  readonly messages: { readonly message: Message; readonly after: NoticeId | null }[]
  /** The number of messages that were delivered. */
  delivered: number
  readonly sinceMs: number
}

/**
 * Merges the messages that this replica executes with the plain ones, which arrive as notices, so that those of each
 * connection keep their order. A logged message names the last notice of its connection, and a plain one the last
 * instance with a message of its connection. Each waits for what it names.
 *
 * The logged messages of a connection write one namespace without keys, its lane, which orders them. The waits form no
 * cycle, because each goes to an earlier message of the same connection. One queue for all plain messages of a member
 * would add one, because two lanes may execute in either order.
 */
export class Deliveries implements MessageListener {
  /** Until the replica is ready, it executes old commands, whose messages a subscriber may have had. */
  isLive = false
  readonly #replica: Requests
  readonly #runtime: Runtime
  readonly #channels: Channels
  readonly #flush: () => void
  readonly #lost: (source: Source) => void
  readonly #memory: Account
  /** The clients of this port that have a lane, by that. */
  readonly #lanes = new Map<number, RedisSession>()
  /** The batches that have executed, in that order, and those that have not. The keys name their instances. */
  readonly #executed = new Map<string, Batch>()
  readonly #awaited = new Map<string, Batch>()
  /** The keys of the awaited instances that have begun to execute. A replica that lags may await very many others. */
  readonly #begun = new Set<string>()
  #bytes = 0
  /** See {@link dropped}. */
  readonly #gaps = new Set<Source>()
  #isDelivering = false
  #timer: Timer | null = null

  /**
   * @param flush calls {@link deliver}, and sends the output
   * @param lost disconnects the subscribers of a source
   */
  constructor(
    replica: Requests,
    runtime: Runtime,
    channels: Channels,
    flush: () => void,
    lost: (source: Source) => void,
  ) {
    this.#replica = replica
    this.#runtime = runtime
    this.#channels = channels
    this.#flush = flush
    this.#lost = lost
    this.#memory = replica.budget.open()
  }

  /** The 32 random bits that order the scripts and the logged messages of a client (`orderOf`). */
  laneOf(session: RedisSession): number {
    if (session.lane === null) {
      session.lane = Math.floor(this.#runtime.random() * 2 ** 32)
      while (this.#lanes.has(session.lane)) session.lane = (session.lane + 1) % 2 ** 32
      this.#lanes.set(session.lane, session)
    }
    return session.lane
  }

  leave({ lane }: RedisSession): void {
    if (lane !== null) this.#lanes.delete(lane)
  }

  published({ kind, channel, payload, lane, after }: LoggedMessage): void {
    const [session, instance] = [this.#lanes.get(lane), this.#replica.progress.executing]
    if (session !== undefined) session.lastInstance = instance
    this.#noteBegun(instance)
    const message = { kind, channel, payload, about: channel, from: after?.origin ?? OWN, isLogged: true }
    if (!this.#channels.mayReceive(message)) {
      // Plain messages that name this instance must still follow the earlier logged ones of their connection.
      if (instance !== null && this.#executed.size > 0) this.#batchOf(this.#executed, instance, 0)
    } else if (this.isLive && instance !== null) this.#add(this.#executed, instance, message, after)
    else this.dropped('published')
  }

  /** Disconnects the subscribers of a source before the next delivery. That is not possible within a command. */
  dropped(source: Source): void {
    this.#gaps.add(source)
  }

  skipped(): void {
    this.isLive = false
    this.#gaps.add('published').add('keyspace')
    for (const key of this.#awaited.keys()) this.#begun.add(key)
  }

  /**
   * Takes a plain message. Returns the number of its receivers at this replica.
   *
   * @param instance the last one with a message of its connection
   */
  plain(message: Message, instance: EpochInstance | null): number {
    this.#closeGaps()
    if (instance === null) return this.#channels.publish(message)
    this.#releaseAwaited()
    if (!this.#channels.mayReceive(message)) return 0
    if (!this.#replica.progress.hasExecuted(instance)) this.#add(this.#awaited, instance, message, null)
    else if (this.#executed.has(keyOf(instance))) this.#add(this.#executed, instance, message, null)
    else return this.#channels.publish(message)
    // Until the replica is ready, a checkpoint may include the instance.
    this.#noteBegun(this.isLive ? this.#replica.progress.executing : instance)
    return this.#channels.receivers(message.kind, message.channel)
  }

  /** Delivers what need not wait any longer. Call it at the end of each turn. */
  deliver(): void {
    this.isLive ||= this.#replica.notReady === null
    // Sending may let a connection continue, which ends with another call.
    if (this.#isDelivering || this.#bytes + this.#memory.bytes + this.#gaps.size === 0) return
    this.#isDelivering = true
    this.#closeGaps()
    this.#releaseAwaited()
    for (const [key, batch] of this.#executed) {
      if (!this.#deliverBatch(batch)) break
      this.#executed.delete(key)
      this.#bytes -= BATCH_BYTES
    }
    this.#memory.hold(this.#bytes)
    this.#isDelivering = false
  }

  close(): void {
    this.#timer?.cancel()
    this.#memory.close()
  }

  #add(batches: Map<string, Batch>, instance: EpochInstance, given: Message<Uint8Array>, after: NoticeId | null): void {
    this.#batchOf(batches, instance, bytesOf(given))?.messages.push({ message: copyOf(given), after })
  }

  /** Finds or creates a batch, and counts this many more bytes for it; null if they do not fit. */
  #batchOf(batches: Map<string, Batch>, instance: EpochInstance, bytes: number): Batch | null {
    if (this.#bytes + BATCH_BYTES + bytes > MAX_BYTES) {
      this.dropped('published')
      return null
    }
    const key = keyOf(instance)
    const known = batches.get(key)
    const batch = known ?? { instance, messages: [], delivered: 0, sinceMs: this.#runtime.now() }
    if (known === undefined) batches.set(key, batch)
    this.#bytes += bytes + (known === undefined ? BATCH_BYTES : 0)
    return batch
  }

  #closeGaps(): void {
    for (const source of this.#gaps) {
      this.#gaps.delete(source)
      this.#lost(source)
    }
  }

  #noteBegun(instance: EpochInstance | null): void {
    if (instance === null || this.#awaited.size === 0) return
    if (this.#awaited.has(keyOf(instance))) this.#begun.add(keyOf(instance))
  }

  /** Plain messages follow those of their instance, and do not wait for other instances. */
  #releaseAwaited(): void {
    for (const key of this.#begun) {
      const batch = this.#awaited.get(key) as Batch
      if (!this.#replica.progress.hasExecuted(batch.instance)) continue
      this.#begun.delete(key)
      this.#awaited.delete(key)
      this.#bytes -= BATCH_BYTES
      const executed = this.#executed.get(key)
      if (executed === undefined) this.#deliverBatch(batch)
      else for (const message of batch.messages) executed.messages.push(message)
    }
  }

  /** Returns false if a message has to wait. */
  #deliverBatch(batch: Batch): boolean {
    while (batch.delivered < batch.messages.length) {
      const { message, after } = batch.messages[batch.delivered] as Batch['messages'][number]
      const isEarly = after !== null && !this.#replica.notices.has(after) && this.#channels.mayReceive(message)
      if (isEarly && this.#hold(batch.sinceMs + MAX_HOLD_MS - this.#runtime.now())) return false
      batch.delivered++
      this.#bytes -= bytesOf(message)
      if (isEarly) this.#channels.withhold(message)
      else this.#channels.publish(message)
    }
    return true
  }

  #hold(leftMs: number): boolean {
    const resume = () => {
      this.#timer = null
      this.#flush()
    }
    if (leftMs > 0) this.#timer ??= this.#runtime.after(leftMs, resume).unref()
    return leftMs > 0
  }
}

function keyOf({ epoch, row, slot }: EpochInstance): string {
  return `${epoch} ${row} ${slot}`
}
