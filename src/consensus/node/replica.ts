import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { FORMAT_VERSION } from '../../core/codec/primitives/limits.ts'
import { clusterVersionText, isSameClusterVersion, MIN_CLUSTER_VERSION } from '../../core/protocol/cluster-version.ts'
import { VERSION } from '../base/version.ts'
import { closeMachine } from '../execution/lifecycle.ts'
import type { StateMachine } from '../execution/machine.ts'
import { isInUserCode } from '../execution/user-code.ts'
import { Watch, type WatchOptions } from '../execution/watch.ts'
import { type Metrics, statusOf } from '../metrics/metrics.ts'
import type { ChosenServer } from '../transport/server.ts'
import { assemble, createRunner, type ReplicaParts } from './assemble.ts'
import { whyNotAdvertised } from './base/addresses.ts'
import { type Clock, pause } from './base/clock.ts'
import { DRAIN_TIMEOUT_MS } from './base/drain.ts'
import { warn } from './base/logger.ts'
import type { Backup, ChangeRequest, Members, QuickStatus, Status } from './base/requests.ts'
import type { Security } from './base/security.ts'
import { ClientUrls } from './client-urls.ts'
import { LAGGING } from './clients/reads/readiness.ts'
import { MEMORY_FULL } from './clients/writes/groups/memory-limit.ts'
import { JOURNAL_FULL, NEARLY_FULL } from './clients/writes/groups/write-limits.ts'
import type { Disk } from './disk.ts'
import { checkedChange } from './epochs/changes.ts'
import type { EpochRunner } from './epochs/epoch-runner.ts'
import { RUNTIME, runtimeWarnings } from './identity/runtimes.ts'
import { askReplica, LocalCalls } from './local-calls.ts'
import type { ReplicaOptions, ResolvedOptions } from './options.ts'
import { ReadinessLog } from './readiness-log.ts'
import { registerRequests } from './replica-requests.ts'
import type { AnyMachine, IfWatchable } from './support.ts'

/** The polling interval of {@link Replica.ready}. */
const READY_POLL_MS = 10

/** How long {@link Replica.ready} waits before it warns, and the minimum interval between warnings. */
const READY_SILENT_MS = 5000

/** The interval at which readiness is checked for the log. */
const REASON_MS = 1000

/** The interval between checks for new secrets, and for a new or expiring certificate. */
const SECURITY_MS = 5000

/** The status warning after a final backup. */
const READ_ONLY = 'the cluster is read-only since its final backup: run `epaxos resume` to accept writes again'

/** One replica of a replicated state machine. It accepts commands and returns their results once they have executed. */
export class Replica<Machine extends StateMachine = AnyMachine> extends LocalCalls {
  readonly #options: ResolvedOptions
  readonly #clock: Clock
  /** Null for durability "memory". */
  readonly #disk: Disk | null
  readonly #runner: EpochRunner
  readonly #server: ChosenServer
  readonly #security: Security
  readonly #urls: ClientUrls
  /** The runtime that each peer has last announced, by id. */
  readonly #runtimes = new Map<number, string | undefined>()
  readonly #readinessLog: ReadinessLog
  /** The last observed value of {@link notReady}. */
  #reason: string | null | undefined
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
  protected static assemble<Made>(options: ReplicaOptions, construct: (parts: ReplicaParts) => Made): Promise<Made> {
    return assemble(options, construct)
  }

  protected constructor(parts: ReplicaParts) {
    const { options, server, security, disk, clock } = parts
    super(options, clock)
    this.#clock = clock
    this.#options = options
    this.#readinessLog = new ReadinessLog(options.logger)
    this.#server = server
    this.#security = security
    this.#disk = disk
    this.#urls = new ClientUrls(() => this.id, options.clientUrl)
    let loggedWarning: string | null = null
    this.#runner = createRunner(parts, {
      linked: (peer, { clientUrl, runtime }) => {
        this.#runtimes.set(peer, runtime)
        this.#urls.learn(peer, whyNotAdvertised(clientUrl) === null ? clientUrl : '')
        const warning = this.#runner.changeWarning
        if (warning !== null && warning !== loggedWarning) options.logger.warn({}, warning)
        loggedWarning = warning
      },
      failed: (error) => {
        this.#failure = error
        void this.close().finally(() => options.onFailure(error))
      },
    })
    registerRequests(this, {
      runner: this.#runner,
      machine: options.machine,
      security,
      clientUrl: options.clientUrl,
      clientUrls: () => this.#urls.list(this.#runner.members),
      quickStatus: () => this.#quickStatus(),
    })
  }

  /** The member id; null until the replica has joined a cluster. */
  get id(): number | null {
    return this.#runner.members === null ? null : this.#runner.id
  }

  /**
   * The cluster id: 32 hexadecimal digits, equal on all members and unique to the cluster. Null until the bootstrap is
   * complete, which needs all initial members.
   */
  get clusterId(): string | null {
    return this.#runner.clusterId
  }

  /**
   * The state machine version (`Versioning.version`) to which the cluster has been upgraded. Commands of later
   * versions must not be sent. 0 until the replica has joined a cluster.
   */
  get machineVersion(): number {
    return this.#runner.members?.clusterVersion.machine ?? 0
  }

  /** Null if the replica is ready to serve clients; otherwise the reason why it is not. */
  get notReady(): string | null {
    const reason = this.#runner.notReady
    if (reason !== this.#reason && this.#closing === null) {
      this.#reason = reason
      this.#readinessLog.update(reason)
    }
    return reason
  }

  /** Replays the journal, then listens and connects. Idempotent; {@link open} calls it. */
  start(): Promise<void> {
    this.#starting ??= this.#start()
    return this.#starting
  }

  async #start(): Promise<void> {
    const { logger, durability, machine } = this.#options
    const { kind, reason } = this.#server
    logger.info({ server: kind, ...(reason !== '' && { reason }) }, 'selected the WebSocket server for the peer port')
    if (machine.sizes === undefined) logger.info({}, 'no memory limit applies: the state machine has no sizes')
    if (this.#disk !== null) logger.info({ journal: this.#disk.journal.kind }, 'journal opened')
    if (durability === 'memory') {
      logger.warn(
        {},
        'durability is memory: all data is lost when this process exits, and it must not be restarted with the same id',
      )
    }
    const stops = [
      this.#clock.every(REASON_MS, () => this.notReady),
      this.#clock.every(SECURITY_MS, () => void this.#security.refresh().then(() => this.#security.logWarnings())),
    ]
    this.#stopTimers = () => {
      for (const stop of stops) stop()
    }
    this.#security.logWarnings()
    try {
      await this.#runner.start()
    } catch (error) {
      this.#stopTimers()
      await this.#disk?.directory.close()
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

  protected get hasEnded(): boolean {
    return this.#closing !== null || this.#runner.isLeaving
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
    return this.#runner.requests.token
  }

  /** The local state may lack writes that were acknowledged in the last `ageMs` ms. Null if that is unknown. */
  get ageMs(): number | null {
    return this.#runner.requests.ageMs
  }

  /**
   * Runs a read-only command on the local state, which may lack writes that other replicas have acknowledged. The
   * replica need not be ready. The command may see the state between two commands of a batch, but never a partly
   * applied command. Throws a `CommandError` (`refused`): `not_ready` during journal replay, before the bootstrap,
   * while a peer's checkpoint is loaded and after {@link close}; another code if the command is invalid or writes.
   */
  readStale(command: Uint8Array): Uint8Array {
    return this.#runner.requests.readStale(command)
  }

  /**
   * Watches the keys with a prefix for changes. The state machine must report them (`StateMachine.watches`). The watch
   * waits while the replica is not ready, and ends when it is closed.
   */
  watch(prefix: IfWatchable<Machine, string | Uint8Array>, options: WatchOptions = {}): Watch {
    const ask = askReplica(this.#runner.requests, this.#clock)
    return new Watch(prefix, options, (group, isOpen) => ask(group, () => isOpen() && this.#closing === null))
  }

  /**
   * Takes a backup that contains every write that any replica acknowledged before this call. Rejects with an
   * `EpaxosError`: `not_ready`, `not_found` for durability "memory", `disk_full`, `storage`, or `closed`.
   */
  backup(): Promise<Backup> {
    return this.#runner.backup(new Date().toISOString())
  }

  /** Returns the membership, even if the replica is not ready. */
  members(): Members {
    const {
      epoch = 0,
      nextId = 0,
      isReadOnly = false,
      clusterVersion = MIN_CLUSTER_VERSION,
      members = [],
    } = this.#runner.members ?? {}
    return {
      epoch,
      nextId,
      leaving: this.#runner.isLeaving,
      readOnly: isReadOnly,
      clusterVersion,
      members: members.map(({ id, address }) => ({
        id,
        address,
        client: this.#urls.of(id),
        up: id === this.id || this.#runner.isUp(id),
      })),
    }
  }

  /**
   * Adds, removes or replaces a member, or changes the cluster otherwise. Resolves with the new membership once it is
   * durable on this replica. Rejects with an `EpaxosError` if nothing was changed: `bad_change`, `busy` if another
   * change came first, `not_ready`, `no_quorum`. Rejects with a `CommandError` with outcome `unknown` if the change may
   * have been applied.
   *
   * @param force apply the change even if fewer than a quorum of the new members are up
   */
  async change(change: ChangeRequest, force = false): Promise<Members> {
    await this.#runner.change(checkedChange(change, force), force)
    return this.members()
  }

  /**
   * Sets `memoryLimitBytes` until the replica restarts, or with null restores the configured value. Throws an
   * `EpaxosError` with code `configuration` unless `bytes` is null or a positive integer.
   */
  setMemoryLimit(bytes: number | null): void {
    if (bytes !== null && !(Number.isInteger(bytes) && bytes > 0)) {
      throw new EpaxosError(ErrorCode.configuration, `invalid memory limit: must be a positive integer, got ${bytes}`)
    }
    this.#runner.memoryLimit.setOwn(bytes)
  }

  /** Returns what `epaxos status` shows. Unless the machine has `checksums`, it hashes a snapshot of up to 256 KiB. */
  status(): Status {
    return { ...this.#quickStatus(), stateHash: this.#stateHash }
  }

  /** An exception from the state machine must not hide the rest of the status or crash the server. */
  get #stateHash(): string {
    if (this.#machineClosing !== null && this.#options.machine.lifecycle !== undefined) return ''
    try {
      return this.#runner.stateHash
    } catch {
      return ''
    }
  }

  #quickStatus(): QuickStatus {
    const { cluster, durability, engine } = this.#options
    const metrics = this.metrics()
    const { members, clusterVersion } = this.members()
    return {
      id: this.id,
      cluster,
      clusterId: this.clusterId,
      version: VERSION,
      format: FORMAT_VERSION,
      clusterVersion,
      ready: this.notReady === null,
      reason: this.notReady ?? '',
      replicas: members.map(({ id, client, up }) => ({ id, client, up })),
      ...statusOf(metrics),
      roundTripMs: metrics.roundTripMs,
      durability,
      engine,
      server: this.#server.kind,
      ...this.#security.status,
      warnings: this.#warningsOf(metrics),
    }
  }

  #warningsOf({ nearlyFull, full, journalFull, memoryFull, lagging }: Metrics): string[] {
    const isReadOnly = this.#runner.members?.isReadOnly === true
    const refusesWrites = nearlyFull === 1 && full === 0
    const warnings = [...this.#runner.stateWarnings, ...this.#security.warnings, ...(isReadOnly ? [READ_ONLY] : [])]
    const { changeWarning, timeWarnings, memoryLimit } = this.#runner
    const runtimeOf = (id: number) => (id === this.id ? RUNTIME : this.#runtimes.get(id))
    warnings.push(...timeWarnings, ...runtimeWarnings(this.#runner.members, runtimeOf))
    if (changeWarning !== null) warnings.push(changeWarning)
    if (lagging === 1) warnings.push(LAGGING)
    if (memoryLimit.warning !== null) warnings.push(memoryLimit.warning)
    if (journalFull === 1) warnings.push(JOURNAL_FULL)
    if (memoryFull === 1) warnings.push(MEMORY_FULL)
    return [...warnings, ...(refusesWrites ? [NEARLY_FULL] : []), ...this.#upgradeWarnings]
  }

  /** Warns while some members support a newer version than the cluster uses. */
  get #upgradeWarnings(): string[] {
    const { members, upgrade } = this.#runner
    // A cluster cannot upgrade before its bootstrap.
    if (members === null || this.clusterId === null || isSameClusterVersion(upgrade.highest, members.clusterVersion))
      return []
    const lacking = upgrade.lacking.map(({ id, address }) => `replica ${id} (${address})`)
    const todo =
      lacking.length === 0
        ? 'run `epaxos upgrade`, or wait for the automatic upgrade (by default after a day)'
        : `first start the new version on ${lacking.join(', ')}`
    const [current, highest] = [clusterVersionText(members.clusterVersion), clusterVersionText(upgrade.highest)]
    return [`the cluster is at ${current} and can be upgraded to ${highest}: ${todo}`]
  }

  /** Returns the current metrics, as served by `GET /metrics`. */
  metrics(): Metrics {
    const certificateExpiresAtMs = this.#security.tls?.expiresAtMs ?? null
    const { metrics, requests, budget } = this.#runner
    return { ...metrics, ...requests.responses.metrics, ...budget.metrics, certificateExpiresAtMs }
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
    const runner = this.#runner
    /** The last epoch in which another member could take the clients. */
    let epoch: number | undefined
    const mayMoveClients = () => {
      const hasSuccessor = this.notReady === null && !runner.forWrites.includes(runner.id)
      if (hasSuccessor) epoch = runner.members?.epoch
      if (hasSuccessor || epoch === undefined || runner.isLeaving) return hasSuccessor
      // No member is ready during a membership change, which is no reason to interrupt the running jobs.
      return epoch !== runner.members?.epoch || !runner.member.options.epochs.isOpen
    }
    const isMember = () => this.#failure === null && this.#closing === null && !runner.isLeaving
    await runner.drain.run(timeoutMs, this.#clock, mayMoveClients, isMember)
  }

  /** Stops accepting commands, waits up to the request timeout for those in flight, syncs the journal and closes. */
  close(): Promise<void> {
    // Called by the state machine or the logger, it must not stop the replica in the middle of a command.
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
      await this.#runner.close()
      await this.#disk?.directory.close()
    } finally {
      // A start in progress may still be restoring the machine.
      if (this.#options.machine.lifecycle !== undefined) await this.#starting?.catch(() => {})
      await this.#closeMachine()
    }
  }

  #closeMachine(): Promise<void> {
    const { machine, logger } = this.#options
    this.#machineClosing ??= closeMachine(machine, (message) => warn(logger, message))
    return this.#machineClosing
  }
}
