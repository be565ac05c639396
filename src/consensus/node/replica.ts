import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import {
  type Abortable,
  firstAborted,
  including,
  NO_SIGNALS,
  onAbort,
  type Signals,
  takeSignal,
} from '../base/abort.ts'
import { type Clock, pause } from '../base/clock.ts'
import { settle } from '../base/staleness.ts'
import { built, onlySignal } from '../execution/arguments.ts'
import { encodeGroup } from '../execution/groups.ts'
import { closeMachine } from '../execution/lifecycle.ts'
import type { StateMachine } from '../execution/machine.ts'
import { isInUserCode } from '../execution/user-code.ts'
import { Watch, type WatchOptions, type WatchPoll } from '../execution/watch.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { type AnyParts, assemble, type FollowerParts, memberService } from './assemble.ts'
import { DRAIN_TIMEOUT_MS } from './base/drain.ts'
import { warn } from './base/logger.ts'
import {
  type Backup,
  type ChangeRequest,
  type Members,
  REQUESTS,
  type Requests,
  type Service,
  type Status,
} from './base/requests.ts'
import type { Security } from './base/security.ts'
import {
  askReplica,
  type Calls,
  LocalCalls,
  localEntry,
  type ProposeOptions,
  type QueryOptions,
} from './local-calls.ts'
import type { ReplicaOptions, ResolvedOptions } from './options.ts'
import type { AnyMachine, IfWatchable } from './support.ts'

const READY_POLL_MS = 10

/** How long {@link Replica.ready} waits before it warns, and the minimum interval between warnings. */
const READY_SILENT_MS = 5000

/** The interval at which `notReady` is read, because reading it logs any change of the reason. */
const REASON_MS = 1000

/** The interval between checks for new secrets, and for a new or expiring certificate. */
const SECURITY_MS = 5000

const CALLS = Symbol('calls')
const SIGNALS = Symbol('signals')
const RUNTIME = Symbol('runtime')

const NO_OPTIONS = {}

/** One replica of a replicated state machine. It accepts commands and returns their results once they have executed. */
export class Replica<Machine extends StateMachine = AnyMachine> {
  readonly #options: ResolvedOptions
  readonly #clock: Clock
  readonly #security: Security
  readonly #service: Service
  // A view from `withSignal` has its replica as prototype and lacks its `#` fields, so calls use these symbols.
  /** @internal */
  private readonly [CALLS]: LocalCalls
  /** @internal */
  private readonly [SIGNALS]: Signals = NO_SIGNALS
  /** @internal */
  private readonly [RUNTIME]: AnyParts['runtime']
  #stopTimers: () => void = () => {}
  #starting: Promise<void> | null = null
  #closing: Promise<void> | null = null
  #machineClosing: Promise<void> | null = null
  /** The error that stopped the replica, if any. */
  #failure: Error | null = null

  /**
   * Opens the data directory, replays the journal, listens and connects to the peers. Resolves when the replica has
   * started, which may be before it is ready.
   */
  static async open<Machine extends StateMachine>(options: ReplicaOptions<Machine>): Promise<Replica<Machine>> {
    const replica = await Replica.create(options)
    await replica.start()
    return replica
  }

  /** Like {@link open}, but does not start the replica, so that servers can report "not ready" during the start. */
  static create<Machine extends StateMachine>(options: ReplicaOptions<Machine>): Promise<Replica<Machine>> {
    return Replica.assemble(options, (parts) => new Replica<Machine>(parts))
  }

  /** Opens what a replica needs and passes it to `construct`. Closes the data directory again if anything throws. */
  protected static assemble<Made>(options: ReplicaOptions, construct: (parts: AnyParts) => Made): Promise<Made> {
    return assemble(options, construct)
  }

  /**
   * @param follow creates a follower. It is passed in because it needs the client library, which this layer cannot
   * import
   */
  protected constructor(parts: AnyParts, follow?: (parts: FollowerParts, failed: (error: Error) => void) => Service) {
    const { options, security, clock } = parts
    this.#clock = clock
    this[RUNTIME] = parts.runtime
    this.#options = options
    this.#security = security
    const failed = (error: Error) => {
      this.#failure = error
      void this.close()
        .catch((cause) => options.logger.error({ error: String(cause) }, 'failed to close the replica'))
        .then(() => options.onFailure(error))
    }
    if (!('follow' in parts)) this.#service = memberService(parts, failed)
    else if (follow !== undefined) this.#service = follow(parts, failed)
    else throw new EpaxosError(ErrorCode.configuration, "invalid option follow: it needs the Replica of 'epaxos'")
    this[CALLS] = new LocalCalls({
      replica: this.#service,
      entry: localEntry(this.#service, options.requestCheck),
      clock,
      requestTimeoutMs: options.requestTimeoutMs,
      isOrdered: options.ordered,
      hasEnded: () => this.#closing !== null || this.#service.isLeaving,
    })
  }

  /**
   * The interface through which the servers use this replica. A view from {@link withSignal} cannot be served.
   * @internal
   */
  get [REQUESTS](): Requests | undefined {
    return #service in this ? this.#service : undefined
  }

  protected get machine(): StateMachine {
    return this[CALLS].machine
  }

  /**
   * Proposes one command and resolves with its result after it has executed on this replica. While the replica is not
   * ready, as during a membership change, the call waits, up to the request timeout. Concurrent calls take effect in
   * any order, unless the replica has the option `ordered`. With a session, the command is applied exactly once,
   * however often and on whichever replica it is proposed.
   *
   * Rejects with a `CommandError` whose outcome is `refused` (this attempt was not applied) or `unknown` (the command
   * may have been applied, or may still be). `session_expired` and `busy` from the session are `unknown`, because
   * another copy of the request may have been applied. A call from within a state machine is refused: `bad_command`.
   * A `KeyValueStore` that is a shard refuses the keys of other shards with `wrong_shard`, in reads too.
   */
  propose(command: Uint8Array, options: ProposeOptions = NO_OPTIONS): Promise<Uint8Array> {
    return this[CALLS].propose(command, options, this[SIGNALS])
  }

  /**
   * Runs a read-only command and resolves with its result. Waits like {@link propose}. Rejects with a `CommandError`,
   * with code `bad_command` if the footprint of the command has a written key; nothing is applied then.
   */
  query(command: Uint8Array, options: QueryOptions = NO_OPTIONS): Promise<Uint8Array> {
    return this[CALLS].query(command, options, this[SIGNALS])
  }

  /** Like {@link query}, but in the same order relative to this object's writes as if the read were proposed. */
  protected queryInOrder(command: Uint8Array): Promise<Uint8Array> {
    return this[CALLS].queryInOrder(command, this[SIGNALS])
  }

  /**
   * Returns the calls of this replica, bound to a signal. Once it aborts, they reject with a `CommandError` with code
   * `aborted` and the signal's reason as its `cause`. The outcome is `unknown` for a write that was already proposed,
   * which is not withdrawn, and otherwise `refused`.
   */
  withSignal(signal: AbortSignal): Calls<this> {
    return Object.create(this, { [SIGNALS]: { value: including(this[SIGNALS], signal) } })
  }

  /** The member id; null until the replica has joined a cluster, and on a follower. */
  get id(): number | null {
    return this.#service.id
  }

  /**
   * The cluster id: 32 hexadecimal digits, equal on all members and unique to the cluster. Null until the bootstrap is
   * complete, which needs all initial members.
   */
  get clusterId(): string | null {
    return this.#service.clusterId
  }

  /**
   * The state machine version (`Versioning.version`) to which the cluster has been upgraded. Commands of later
   * versions must not be sent. 0 until the replica has joined a cluster.
   */
  get machineVersion(): number {
    return this.#service.members().clusterVersion.machine
  }

  /** Null if the replica is ready to serve clients; otherwise the reason why it is not. */
  get notReady(): string | null {
    return this.#service.notReady?.text ?? null
  }

  /** Replays the journal, then listens and connects. Idempotent; {@link open} calls it. */
  start(): Promise<void> {
    this.#starting ??= this.#start()
    return this.#starting
  }

  async #start(): Promise<void> {
    const stops = [
      this.#clock.every(REASON_MS, () => this.notReady),
      this.#clock.every(SECURITY_MS, () => void this.#security.refresh().then(() => this.#security.logWarnings())),
    ]
    this.#stopTimers = () => {
      for (const stop of stops) stop()
    }
    this.#security.logWarnings()
    try {
      await this.#service.start()
    } catch (error) {
      this.#stopTimers()
      await this.#closeMachine()
      throw error
    }
  }

  /**
   * Resolves when the replica is ready to serve clients. Rejects with an `EpaxosError` with code `closed` if it is
   * closed or fails first. After 5 s it reports what it is waiting for: to the logger, or else as a process warning.
   */
  async ready(): Promise<void> {
    let lastWarning = ''
    let sinceMs = this.#clock.now()
    for (let reason = this.notReady; reason !== null; reason = this.notReady) {
      if (this.#closing !== null) throw this.#ended()
      if (reason !== lastWarning && this.#clock.now() - sinceMs >= READY_SILENT_MS) {
        warn(this.#options.logger, `the replica is not ready: ${reason}`)
        lastWarning = reason
        sinceMs = this.#clock.now()
      }
      await pause(this.#clock, READY_POLL_MS)
    }
  }

  #ended(): EpaxosError {
    const cause = this.#failure
    if (cause === null) return new EpaxosError(ErrorCode.closed, 'the replica is closed')
    return new EpaxosError(ErrorCode.closed, `the replica has failed: ${cause.message}`, { cause })
  }

  /**
   * A token for everything that has executed on this replica. A `min` read with this token sees all of it, on any
   * replica. Empty before the bootstrap.
   */
  get token(): string {
    return this.#service.progress.token
  }

  /** The local state may lack writes that were acknowledged in the last `ageMs` ms. Null if that is unknown. */
  get ageMs(): number | null {
    return this.#service.progress.ageMs
  }

  /**
   * Call this after a write was acknowledged. Once it resolves, every read that begins with this `maxAgeMs` or less
   * sees the write, on any replica. It only waits, about 11 % longer than the bound. Rejects with `bad_command` or
   * `aborted`.
   */
  async settle(maxAgeMs: number, options?: Abortable): Promise<void> {
    return settle(this[RUNTIME], maxAgeMs, onlySignal('settle', options, this[SIGNALS]))
  }

  /**
   * Runs a read-only command on the local state, which may lack writes that other replicas have acknowledged. The
   * replica need not be ready. The command may see the state between two commands of a batch, but never a partly
   * applied command. Throws a `CommandError` (`refused`): `not_ready` during journal replay, before the bootstrap,
   * while a peer's checkpoint is loaded, in a format that is too old to serve clients, and after {@link close}; another
   * code if the command is invalid or writes.
   */
  readStale(command: Uint8Array): Uint8Array {
    const result = this.#service.readStale(command)
    // The read comes first, because it refuses invalid arguments and calls from within a state machine.
    const { requestCheck } = this.#options
    if (requestCheck !== null) built(() => requestCheck(encodeGroup([command])))
    return result
  }

  /**
   * Watches the keys with a prefix for changes. The state machine must report them (`StateMachine.watches`). The watch
   * waits while the replica is not ready, and ends when it is closed or its signal aborts.
   *
   * It covers the later writes through this object, and all others after {@link Watch.ready}. Later writes wait for its
   * start, for at most half of `requestTimeoutMs`. If one cannot wait longer, the watch begins with `compacted`.
   */
  watch(prefix: IfWatchable<Machine, string | Uint8Array>, options: WatchOptions & Abortable = {}): Watch {
    const [others, signals] = takeSignal(options, NO_SIGNALS)
    const ask = askReplica(localEntry(this.#service, this.#options.requestCheck), this.#clock)
    const poll: WatchPoll = (group, isOpen, ...rest) => ask(group, () => isOpen() && this.#closing === null, ...rest)
    const hold = () => this[CALLS].holdWrites()
    const watch = new Watch(prefix, others, { clock: this.#clock, poll, hold, ended: () => stopListening() })
    const stopListening = onAbort(signals, () => watch.close())
    if (firstAborted(signals) !== undefined) watch.close()
    return watch
  }

  /**
   * Takes a backup that contains every write that any replica acknowledged before this call. Rejects with an
   * `EpaxosError`: `not_ready`, `not_found` for durability "memory", `disk_full`, `storage`, or `closed`.
   */
  backup(): Promise<Backup> {
    return this.#service.backup()
  }

  /** Returns the membership, even if the replica is not ready. A follower lists no members. */
  members(): Members {
    return this.#service.members()
  }

  /**
   * Adds, removes or replaces a member, or changes the cluster otherwise. Resolves with the new membership once it is
   * durable on this replica. Rejects with an `EpaxosError` if nothing was changed: `bad_change`, `busy` if another
   * change came first, `not_ready`, `no_quorum`. Rejects with a `CommandError` with outcome `unknown` if the change may
   * have been applied.
   *
   * @param force apply the change even if fewer than a quorum of the new members are up, or an upgrade stops a follower
   */
  change(change: ChangeRequest, force = false): Promise<Members> {
    return this.#service.change(change, force)
  }

  /**
   * Sets `memoryLimitBytes` until the replica restarts, or with null restores the configured value. Throws an
   * `EpaxosError` with code `configuration` unless `bytes` is null or a positive integer.
   */
  setMemoryLimit(bytes: number | null): void {
    this.#service.setMemoryLimit(bytes)
  }

  /** Returns what `epaxos status` shows. Unless the machine has `checksums`, it hashes a snapshot of up to 256 KiB. */
  status(): Status {
    return this.#service.status()
  }

  /** Returns the current metrics, as served by `GET /metrics`. */
  metrics(): Metrics {
    return this.#service.metrics()
  }

  /**
   * Reloads the `tls` files for new connections; open connections are not affected. If the files are invalid, rejects
   * with an `EpaxosError` with code `configuration` and keeps the old certificate.
   */
  async reloadCertificate(): Promise<void> {
    await this.#security.tls?.reload()
  }

  /**
   * Moves the clients of `serveClients` and `serveRedis` to other replicas, and cannot be undone: call {@link close}
   * next. Resolves when they have left and their undelivered pops are put back, or after `timeoutMs` (default
   * 15,000). It does not wait for clients that no other member can take.
   * Rejects with an `EpaxosError` with code `configuration` unless `timeoutMs` is 0 or more.
   */
  async drain(timeoutMs: number = DRAIN_TIMEOUT_MS): Promise<void> {
    if (typeof timeoutMs !== 'number' || !(timeoutMs >= 0))
      throw new EpaxosError(ErrorCode.configuration, `invalid drain timeout: must be 0 ms or more, got ${timeoutMs}`)
    await this.#service.drainClients(timeoutMs, () => this.#failure === null && this.#closing === null)
  }

  /** Stops accepting commands, waits up to the request timeout for those in flight, syncs the journal and closes. */
  close(): Promise<void> {
    // If the state machine or the logger calls this, closing is deferred, so that it does not interrupt a command.
    this.#closing ??= isInUserCode() ? Promise.resolve().then(() => this.#close()) : this.#close()
    return this.#closing
  }

  /** For `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    this.#stopTimers()
    try {
      await this.#service.close()
    } finally {
      // A start in progress may still be restoring the machine.
      if (this.#options.machine.lifecycle !== undefined) await this.#starting?.catch(() => {})
      await this.#closeMachine()
    }
  }

  #closeMachine(): Promise<void> {
    const { machine, logger } = this.#options
    this.#service.isMachineClosed = machine.lifecycle !== undefined
    this.#machineClosing ??= closeMachine(machine, (message) => warn(logger, message))
    return this.#machineClosing
  }
}
