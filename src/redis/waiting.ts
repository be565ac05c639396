import { latin1 } from '../execution/bytes.ts'
import { encodeGroup } from '../execution/groups.ts'
import type { KeyWatch } from '../machine/key-watches.ts'
import { sizesCommand } from '../machine/queries.ts'
import type { Answer, Requests } from '../node/requests.ts'
import { type Runtime, systemRuntime } from '../runtime.ts'

/** What a client waits for: elements of a list or of a sorted set, of which each is for one, or entries of a stream. */
export type Awaited = 'list' | 'zset' | 'stream'

/** Why a wait pauses, or ends. `ask`: there may be something now. `gone`: the client has left. */
export type Woken = 'ask' | 'timeout' | 'unblocked' | 'gone' | Exclude<Answer, { outcome: 'done' }>

/** One client that waits until one of its keys has something. */
export interface Waiter {
  /** Each once. */
  readonly keys: readonly Uint8Array[]
  readonly type: Awaited
  /** Its command is on its way. */
  isAsking: boolean
  /** How far its streams were when it asked last. */
  seen: string
  /** Called once after each {@link Waiters.wait}. */
  woken: (why: Woken) => void
}

/** Those who wait for a key, in the order in which they came. */
interface Queue {
  readonly key: Uint8Array
  readonly watch: KeyWatch
  /** For elements. */
  readonly takers: Set<Waiter>
  /** For entries of a stream. */
  readonly readers: Set<Waiter>
}

/**
 * Between two reads that confirm timeouts, at least: thousands of idle workers would otherwise cause one each ms. Redis
 * looks for timeouts as often.
 */
const CONFIRM_MS = 100

/**
 * Clients that wait for elements. Each waits at its replica, which hears of all changes: when there is something, as
 * many ask for it as there are elements, the first one first. Between replicas the log decides who gets it; whoever
 * gets nothing waits on, at its old place.
 */
export class Waiters {
  readonly #replica: Requests
  readonly #runtime: Runtime
  readonly #queues = new Map<string, Queue>()
  readonly #changed = new Set<Queue>()
  /** Their time is over, if there is nothing for them. */
  readonly #ending = new Set<Waiter>()
  #isConfirmDue = false
  #confirmedMs = Number.NEGATIVE_INFINITY

  constructor(replica: Requests, runtime: Runtime = systemRuntime) {
    this.#runtime = runtime
    this.#replica = replica
  }

  /** How many wait now. */
  get count(): number {
    const all = new Set([...this.#queues.values()].flatMap(({ takers, readers }) => [...takers, ...readers]))
    return [...all].filter(({ isAsking }) => !isAsking).length
  }

  /** From now on it has its place. It may ask, or {@link wait}. */
  enter(waiter: Waiter): void {
    for (const key of waiter.keys) {
      const queue = this.#queues.get(latin1(key)) ?? this.#open(key)
      queue[waiter.type === 'stream' ? 'readers' : 'takers'].add(waiter)
    }
    waiter.seen = this.#progressOf(waiter)
    waiter.isAsking = true
  }

  /** There is nothing for it: calls `woken` when that has changed, or when it is {@link end}ed. */
  wait(waiter: Waiter): void {
    waiter.isAsking = false
    // Something may have come since it has asked.
    if (waiter.type !== 'stream') for (const queue of this.#queuesOf(waiter)) this.#serveTakers(queue)
    else if (this.#hasSomething(waiter)) this.#ask(waiter)
  }

  /** It has what it wanted, or goes. */
  leave(waiter: Waiter): void {
    this.#ending.delete(waiter)
    const queues = this.#queuesOf(waiter)
    for (const { key, watch, takers, readers } of queues) {
      takers.delete(waiter)
      readers.delete(waiter)
      if (takers.size + readers.size > 0) continue
      this.#replica.keys?.unwatch(watch)
      this.#queues.delete(latin1(key))
    }
    // What it did not take is for the next one.
    for (const queue of queues) this.#serveTakers(queue)
  }

  /** Its time is over: it hears `timeout` if there is certainly nothing. All that end together ask once. */
  end(waiter: Waiter): void {
    this.#ending.add(waiter)
    if (this.#isConfirmDue) return
    this.#isConfirmDue = true
    this.#runtime.after(Math.max(0, this.#confirmedMs + CONFIRM_MS - this.#runtime.now()), () => this.#confirm())
  }

  /** A read of everything: after it the replica has whatever was answered anywhere. One of a key has only that key. */
  #confirm(): void {
    this.#isConfirmDue = false
    const ending = [...this.#ending]
    if (ending.length === 0) return
    this.#confirmedMs = this.#runtime.now()
    this.#replica.read(encodeGroup([sizesCommand()]), 'linearizable', (answer) => {
      for (const waiter of ending) {
        if (!this.#ending.delete(waiter) || waiter.isAsking) continue
        if (answer.outcome !== 'done') waiter.woken(answer)
        else if (this.#hasSomething(waiter)) this.#ask(waiter)
        else waiter.woken('timeout')
      }
    })
  }

  #queuesOf({ keys }: Waiter): Queue[] {
    return keys.map((key) => this.#queues.get(latin1(key))).filter((queue) => queue !== undefined)
  }

  #open(key: Uint8Array): Queue {
    const told = () => {
      if (this.#changed.size === 0) queueMicrotask(() => this.#serveChanged())
      this.#changed.add(queue)
    }
    const watch = this.#replica.keys?.watch([{ key, unchanged: new Uint8Array(0) }], told) as KeyWatch
    const queue: Queue = { key, watch, takers: new Set(), readers: new Set() }
    this.#queues.set(latin1(key), queue)
    return queue
  }

  #serveChanged(): void {
    const queues = [...this.#changed]
    this.#changed.clear()
    for (const queue of queues) {
      this.#serveTakers(queue)
      for (const reader of queue.readers) if (!reader.isAsking && this.#hasSomething(reader)) this.#ask(reader)
    }
  }

  /** As many are woken as there are elements; whoever is on its way counts. Those behind them are not looked at. */
  #serveTakers({ key, takers }: Queue): void {
    const { keys } = this.#replica
    const type = keys?.typeOf(key)
    if (type !== 'list' && type !== 'zset') return
    let left = keys?.sizeOf(key, type) ?? 0
    for (const taker of takers) {
      if (taker.type !== type) continue
      if (left-- === 0) break
      if (!taker.isAsking) this.#ask(taker)
    }
  }

  #ask(waiter: Waiter): void {
    waiter.isAsking = true
    waiter.seen = this.#progressOf(waiter)
    waiter.woken('ask')
  }

  #hasSomething(waiter: Waiter): boolean {
    const { keys, type, seen } = waiter
    if (type === 'stream') return this.#progressOf(waiter) !== seen
    return keys.some((key) => (this.#replica.keys?.sizeOf(key, type) ?? 0) > 0)
  }

  #progressOf({ keys, type }: Waiter): string {
    return type === 'stream' ? keys.map((key) => this.#replica.keys?.progressOf(key)).join() : ''
  }
}
