import { firstAborted, onAbort, type Signals } from '../../consensus/base/abort.ts'
import type { Timer } from '../../consensus/base/runtime.ts'
import { onlyResult } from '../../consensus/execution/results.ts'
import { type PollAge, Watch, type WatchOptions, type WatchPoll } from '../../consensus/execution/watch.ts'
import { CommandError, type EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Bytes } from '../../store/encoding/commands.ts'
import type { Connection, ConnectionResponse } from '../connection/connection.ts'
import { Failover, type FailoverOptions } from '../connection/failover.ts'
import type { Pipeline } from '../connection/pipeline.ts'
import type { Platform } from '../connection/platform.ts'
import type { ReplicaUrls } from '../connection/urls.ts'

/** An idle watch gets a response every few seconds, so its connection tolerates longer silence. */
const SILENCE_MS = 3000

/** The connection outlasts its last watch by this long, because each wait for a lock is a new watch. */
const LINGER_MS = 10_000

/** The delay before failing over from a replica that is at its watch limit, since all replicas may be. */
const BUSY_MS = 200

/** Errors after which the watch is retried on another replica. */
const ELSEWHERE: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.closed, ErrorCode.busy]

/**
 * The watches of one client. They share a separate connection, so that long polls neither delay commands nor look like
 * a slow replica. When the connection breaks, each watch resumes on the next replica from its last token.
 */
export class Watches {
  readonly #urls: ReplicaUrls
  readonly #options: () => FailoverOptions
  readonly #platform: Platform
  #failover: Failover | null = null
  readonly #open = new Set<Watch>()
  #closed = false
  #linger: Timer | undefined
  /** Callbacks to run when a connection is established, or none will be. */
  #waiting: ((rejection?: EpaxosError) => void)[] = []

  /** @param options evaluated when the first watch starts */
  constructor(urls: ReplicaUrls, options: () => FailoverOptions, platform: Platform) {
    this.#platform = platform
    this.#urls = urls
    this.#options = options
  }

  /**
   * @param pipeline the watch starts on its connection, which is open already
   * @param holds whether the watch covers the later writes of the pipeline; otherwise it starts when it is iterated
   */
  watch(prefix: Bytes, options: WatchOptions, signals: Signals, pipeline?: Pipeline, holds = true): Watch {
    const ask: WatchPoll = (group, isOpen, isStart, age) =>
      this.#ask(group, isOpen, isStart ? (pipeline?.failover.current ?? null) : null, age)
    const ended = () => {
      stopListening()
      this.#ended(watch)
    }
    const hold = holds && pipeline !== undefined ? () => pipeline.holdWrites() : undefined
    const watch: Watch = new Watch(prefix, options, { clock: this.#platform, poll: ask, ended, hold })
    const isAborted = firstAborted(signals) !== undefined
    const stopListening = onAbort(signals, () => watch.close())
    if (this.#closed || isAborted) watch.close()
    else this.#open.add(watch)
    return watch
  }

  close(): void {
    this.#closed = true
    for (const watch of [...this.#open]) watch.close()
    this.#disconnect()
  }

  #ended(watch: Watch): void {
    this.#open.delete(watch)
    if (this.#open.size > 0) return
    if (this.#failover?.current == null) return this.#disconnect()
    this.#linger?.cancel()
    this.#linger = this.#platform.after(LINGER_MS, () => this.#open.size === 0 && this.#disconnect()).unref()
  }

  #disconnect(): void {
    this.#linger?.cancel()
    this.#failover?.close()
    this.#failover = null
    this.#wake()
  }

  #wake(rejection?: EpaxosError): void {
    for (const wake of this.#waiting.splice(0)) wake(rejection)
  }

  /** @param first the connection for the first attempt, instead of the connection that the watches share */
  async #ask(
    group: Uint8Array,
    isOpen: () => boolean,
    first: Connection | null,
    age?: PollAge,
  ): Promise<Uint8Array | null> {
    for (let given = first; isOpen(); given = null) {
      const connection = given?.closed === false ? given : await this.#connect()
      if (connection === null || !isOpen()) continue
      const response = await asked(connection, group, age)
      if (response instanceof Uint8Array) {
        this.#failover?.resetBackoff()
        return response
      }
      const { outcome, code, message } = response
      if (outcome !== 'unknown' && !ELSEWHERE.includes(code)) throw new CommandError(code, 'refused', message)
      if (code === ErrorCode.busy) await new Promise<void>((resolve) => this.#platform.after(BUSY_MS, resolve))
      this.#failover?.avoid(connection)
    }
    return null
  }

  /** Resolves with the current connection, or with null if the caller should try again. */
  async #connect(): Promise<Connection | null> {
    this.#failover ??= new Failover(this.#urls, withSilence(this.#options()), this.#platform, {
      wanted: () => this.#open.size > 0,
      up: () => this.#wake(),
      notReady: (connection) => connection.close(),
      rejected: (why) => this.#wake(why),
    })
    const { current } = this.#failover
    if (current !== null && !current.closed) return current
    const rejection = await new Promise<EpaxosError | undefined>((resolve) => {
      this.#waiting.push(resolve)
      this.#failover?.want()
    })
    if (rejection === undefined) return null
    throw new CommandError(rejection.code, 'refused', rejection.message)
  }
}

function withSilence(options: FailoverOptions): FailoverOptions {
  return { ...options, silenceMs: Math.max(options.silenceMs ?? 0, SILENCE_MS) }
}

/** Sends one watch request. Copies the result, which is valid only during the callback. */
function asked(
  connection: Connection,
  group: Uint8Array,
  age: PollAge | undefined,
): Promise<Uint8Array | Exclude<ConnectionResponse, { outcome: 'done' }>> {
  return new Promise((resolve, reject) => {
    const respond = (response: ConnectionResponse) => {
      if (response.outcome === 'done' && age !== undefined) age.replicaMs = response.ageMs
      try {
        resolve(response.outcome === 'done' ? onlyResult(response.results).slice() : response)
      } catch (error) {
        reject(error as Error)
      }
    }
    connection.send(group, respond, { consistency: 'stale', maxAgeMs: age?.maxAgeMs ?? 0 })
  })
}
