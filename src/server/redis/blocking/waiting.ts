import { type Runtime, systemRuntime } from '../../../consensus/base/runtime.ts'
import type { GroupResponse, Requests } from '../../../consensus/node/base/requests.ts'
import { fromLatin1, latin1 } from '../../../core/base/bytes.ts'
import type { KeyWatch } from '../../../store/keyspace/key-watches.ts'
import { localKeys } from '../../../store/requests.ts'
import { SharedRead } from './shared-read.ts'

/**
 * What a blocked client waits for: list or sorted-set elements, each of which goes to one client, or stream entries.
 */
export type Awaited = 'list' | 'zset' | 'stream'

/** Why a blocked client wakes. `ask`: data may be available, so retry. `gone`: the client has disconnected. */
export type Woken = 'ask' | 'timeout' | 'unblocked' | 'gone' | Exclude<GroupResponse, { outcome: 'done' }>

/** A client that is blocked until one of its keys has data. */
export interface BlockedClient {
  /** The keys, without duplicates. */
  readonly keys: readonly Uint8Array[]
  readonly type: Awaited
  /** The consumer group of an `XREADGROUP`, with one character per byte. */
  readonly group?: string | undefined
  /** The client's command is in flight. */
  isInFlight: boolean
  /** Called once after each {@link BlockedClients.wait}. */
  woken: (why: Woken) => void
}

/** The clients blocked on one key, in arrival order. */
interface Queue {
  readonly key: Uint8Array
  readonly watch: KeyWatch
  /** The waiters by {@link lineOf}. No line is empty. */
  readonly lines: Map<string, Set<BlockedClient>>
  /** The position of the stream at the last attempt of each `XREAD` client. */
  readonly seen: Map<BlockedClient, string>
}

/** The line of `XREAD` clients: each of them gets every entry. */
const READERS = 'stream'

/** Names the line of a waiter. Except among {@link READERS}, each element or entry goes to one waiter of a line. */
function lineOf({ type, group }: BlockedClient): string {
  return group === undefined ? type : `group ${group}`
}

/**
 * The blocked clients of one replica, which sees all writes. When a key has data, as many clients retry their commands
 * as there are elements (or undelivered entries, for a consumer group), in arrival order. Between replicas, the log
 * decides which client gets an element; a client that gets nothing stays blocked and keeps its position.
 */
export class BlockedClients {
  readonly #replica: Requests
  readonly #queues = new Map<string, Queue>()
  readonly #changed = new Set<Queue>()
  /** The waiters whose timeouts have expired, pending confirmation that there is no data for them. */
  readonly #timedOut: SharedRead<BlockedClient>
  /** The waiters that have made no attempt, pending confirmation that none of their keys has another type. */
  readonly #unchecked: SharedRead<BlockedClient>

  constructor(replica: Requests, runtime: Runtime = systemRuntime) {
    this.#replica = replica
    this.#timedOut = new SharedRead(replica, runtime, (waiter, response) => this.#onTimedOut(waiter, response))
    this.#unchecked = new SharedRead(replica, runtime, (waiter, response) => this.#onChecked(waiter, response))
  }

  /** The number of blocked clients. These stay blocked if a key gets another type. */
  get count(): number {
    const lines = [...this.#queues.values()].flatMap((queue) => [...queue.lines.values()])
    const all = new Set(lines.flatMap((line) => [...line]))
    return [...all].filter((waiter) => !waiter.isInFlight && !this.#unchecked.waiters.has(waiter)).length
  }

  /** Enqueues the waiter, which may then send its command or {@link wait}. */
  enter(waiter: BlockedClient): void {
    const name = lineOf(waiter)
    for (const key of waiter.keys) {
      const { lines } = this.#queues.get(latin1(key)) ?? this.#open(key)
      lines.set(name, (lines.get(name) ?? new Set<BlockedClient>()).add(waiter))
    }
    this.#attempts(waiter)
  }

  /**
   * Blocks a waiter that found no data. Calls `woken` when there is data, or after {@link end}.
   *
   * @param isUnchecked it has seen only the local state, which may lack a key of another type. Then it is woken too.
   */
  wait(waiter: BlockedClient, isUnchecked = false): void {
    waiter.isInFlight = false
    if (isUnchecked) this.#unchecked.add(waiter)
    // Data may have arrived since the last attempt.
    const name = lineOf(waiter)
    if (name !== READERS) for (const queue of this.#queuesOf(waiter)) this.#serve(queue, name)
    else if (this.#hasSomething(waiter)) this.#ask(waiter)
  }

  /** Removes a waiter that has been served, or has given up. */
  leave(waiter: BlockedClient): void {
    this.#timedOut.waiters.delete(waiter)
    this.#unchecked.waiters.delete(waiter)
    const queues = this.#queuesOf(waiter)
    const name = lineOf(waiter)
    for (const { key, watch, lines, seen } of queues) {
      seen.delete(waiter)
      const line = lines.get(name)
      if (line?.delete(waiter) && line.size === 0) lines.delete(name)
      if (lines.size > 0) continue
      localKeys(this.#replica)?.unwatch(watch)
      this.#queues.delete(latin1(key))
    }
    // Pass any remaining elements on to the next waiters.
    if (name !== READERS) for (const queue of queues) this.#serve(queue, name)
  }

  /**
   * Times a waiter out: it is woken with `timeout` once a read confirms that there is no data. Waiters share the read.
   * A follower has no login for that read. It serves only `XREAD`, which may take effect at its first attempt.
   */
  end(waiter: BlockedClient): void {
    if (this.#replica.follower === undefined) this.#timedOut.add(waiter)
    else waiter.woken('timeout')
  }

  #onTimedOut(waiter: BlockedClient, response: GroupResponse): void {
    if (waiter.isInFlight) return
    if (response.outcome !== 'done' && this.#replica.isChanging) this.end(waiter)
    else if (response.outcome !== 'done') waiter.woken(response)
    else if (this.#hasSomething(waiter)) this.#ask(waiter)
    else if (this.#unchecked.waiters.has(waiter) && this.#hasOtherType(waiter)) this.#ask(waiter)
    else waiter.woken('timeout')
  }

  #onChecked(waiter: BlockedClient, { outcome }: GroupResponse): void {
    if (outcome !== 'done') this.#unchecked.add(waiter)
    else if (this.#hasOtherType(waiter)) this.#ask(waiter)
  }

  #hasOtherType({ keys, type }: BlockedClient): boolean {
    const local = localKeys(this.#replica)
    return keys.some((key) => local?.has(key) && local.typeOf(key) !== type)
  }

  #queuesOf({ keys }: BlockedClient): Queue[] {
    return keys.map((key) => this.#queues.get(latin1(key))).filter((queue) => queue !== undefined)
  }

  #open(key: Uint8Array): Queue {
    const onChange = () => {
      if (this.#changed.size === 0) queueMicrotask(() => this.#serveChanged())
      this.#changed.add(queue)
    }
    const watch = localKeys(this.#replica)?.watch(key, onChange) as KeyWatch
    const queue: Queue = { key, watch, lines: new Map(), seen: new Map() }
    this.#queues.set(latin1(key), queue)
    return queue
  }

  #serveChanged(): void {
    const queues = [...this.#changed]
    this.#changed.clear()
    for (const queue of queues) {
      for (const [name, line] of queue.lines) {
        if (name !== READERS) this.#serve(queue, name)
        else for (const reader of line) if (!reader.isInFlight && this.#hasMoved(queue, reader)) this.#ask(reader)
      }
    }
  }

  /** Wakes as many waiters of a line as there are elements, counting those in flight. The others are not visited. */
  #serve({ key, lines }: Queue, name: string): void {
    let left: number | undefined
    for (const waiter of lines.get(name) ?? []) {
      left ??= this.#available(key, waiter)
      if (left-- === 0) break
      if (!waiter.isInFlight) this.#ask(waiter)
    }
  }

  /** How many waiters of this line would get a reply from the key. If their group is missing, all get an error. */
  #available(key: Uint8Array, { type, group }: BlockedClient): number {
    const keys = localKeys(this.#replica)
    if (keys === null) return 0
    if (group === undefined) return keys.sizeOf(key, type)
    return keys.undeliveredOf(key, fromLatin1(group)) ?? Number.POSITIVE_INFINITY
  }

  #ask(waiter: BlockedClient): void {
    this.#unchecked.waiters.delete(waiter)
    this.#attempts(waiter)
    waiter.woken('ask')
  }

  /** Notes that the command of the waiter is in flight, and what it will find. */
  #attempts(waiter: BlockedClient): void {
    waiter.isInFlight = true
    if (lineOf(waiter) !== READERS) return
    for (const { key, seen } of this.#queuesOf(waiter)) seen.set(waiter, this.#progressOf(key))
  }

  #hasSomething(waiter: BlockedClient): boolean {
    if (lineOf(waiter) === READERS) return this.#queuesOf(waiter).some((queue) => this.#hasMoved(queue, waiter))
    return waiter.keys.some((key) => this.#available(key, waiter) > 0)
  }

  #hasMoved({ key, seen }: Queue, reader: BlockedClient): boolean {
    return this.#progressOf(key) !== seen.get(reader)
  }

  #progressOf(key: Uint8Array): string {
    return localKeys(this.#replica)?.progressOf(key) ?? ''
  }
}
