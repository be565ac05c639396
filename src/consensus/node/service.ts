import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import {
  clusterVersionText,
  FORMAT_VERSION,
  isSameClusterVersion,
  MIN_CLUSTER_VERSION,
} from '../../core/protocol/cluster-version.ts'
import { VERSION } from '../base/version.ts'
import type { StateMachine } from '../execution/machine.ts'
import type { Account, MemoryBudget } from '../flow/memory-budget.ts'
import { type Metrics, statusOf } from '../metrics/metrics.ts'
import type { JournalKind } from '../storage/journal.ts'
import type { ServerKind } from '../transport/server.ts'
import type { Announcement } from '../transport/transport.ts'
import { whyNotAdvertised } from './base/addresses.ts'
import type { Drain } from './base/drain.ts'
import { warn } from './base/logger.ts'
import type { MaxAllowances } from './base/max-allowances.ts'
import { LAGGING, type NotReady, UNDERSIZED } from './base/not-ready.ts'
import type {
  Backup,
  BroadcastListener,
  ChangeRequest,
  Instances,
  LossListener,
  Members,
  NoticeProgress,
  Progress,
  QuickStatus,
  ReadMode,
  ReplicaEvents,
  Requester,
  Respond,
  Resume,
  Service,
  Status,
  Stream,
} from './base/requests.ts'
import type { Security } from './base/security.ts'
import { ClientUrls } from './client-urls.ts'
import { checkedChange } from './epochs/changes.ts'
import type { EpochRunner } from './epochs/epoch-runner.ts'
import { RUNTIME, runtimeWarnings } from './identity/runtimes.ts'
import { MEMORY_FULL } from './limits/memory-limit.ts'
import { JOURNAL_FULL, NEARLY_FULL } from './limits/write-limits.ts'
import { stateWarnings } from './member/state-warnings.ts'
import type { ResolvedOptions } from './options.ts'
import { ReadinessLog } from './readiness-log.ts'

/** The status warning after a final backup, which leaves the cluster read-only so that the backup lacks no write. */
const READ_ONLY = 'the cluster is read-only since its final backup: run `epaxos resume` to accept writes again'

const NO_FOLLOWER = { followerAgeMs: null, followerLoads: 0, followerStreams: 0, followerForwarded: 0 }

export interface ServiceOptions
  extends Pick<ResolvedOptions, 'machine' | 'clientUrl' | 'cluster' | 'durability' | 'engine' | 'logger'> {
  readonly security: Security
  readonly server: ServerKind
  /** Why the peer port uses that kind of server, for the log. */
  readonly serverReason?: string
  /** The data directory, which is closed with the service. */
  readonly directory?: { close(): Promise<void> } | undefined
  /** The journal of the data directory, and the one that the options name; null for none. */
  readonly journal: JournalKind | null
  readonly namedJournal: JournalKind | null
}

/** All that the servers and the public class `Replica` can ask of a running member. */
export class ReplicaService implements Service {
  readonly machine: StateMachine
  readonly security: Security
  readonly clientUrl: string
  readonly budget: MemoryBudget
  readonly maxAllowances: MaxAllowances
  readonly drain: Drain
  readonly instances: Instances
  readonly progress: Progress
  readonly notices: NoticeProgress
  readonly events: ReplicaEvents
  readonly requestTimeoutMs: number
  isMachineClosed = false
  readonly #runner: EpochRunner
  readonly #options: ServiceOptions
  readonly #urls: ClientUrls
  readonly #readinessLog: ReadinessLog
  /** The version of Node and the platform that each peer has last announced, by id. */
  readonly #runtimes = new Map<number, string | undefined>()
  /** What was last logged: the text of {@link notReady}, and the warning that the membership cannot be changed. */
  #loggedReason: string | null | undefined
  #loggedWarning: string | null = null

  constructor(runner: EpochRunner, options: ServiceOptions) {
    const { shared } = runner
    this.machine = options.machine
    this.security = options.security
    this.clientUrl = options.clientUrl
    this.budget = shared.memoryBudget
    this.maxAllowances = shared.maxAllowances
    this.drain = shared.drain
    this.instances = shared.observers
    this.progress = runner.requests
    this.notices = shared.notices
    this.events = shared.listeners
    this.requestTimeoutMs = runner.requestTimeoutMs
    this.#runner = runner
    this.#options = options
    this.#urls = new ClientUrls(() => this.id, options.clientUrl)
    this.#readinessLog = new ReadinessLog(options.logger)
    shared.listeners.link.add((peer, announcement) => this.#onLink(peer, announcement))
  }

  #onLink(peer: number, { clientUrl, runtime }: Announcement): void {
    this.#runtimes.set(peer, runtime)
    this.#urls.learn(peer, whyNotAdvertised(clientUrl) === null ? clientUrl : '')
    const { warning } = this.#runner.reconfiguration
    if (warning !== null && warning !== this.#loggedWarning) this.#options.logger.warn({}, warning)
    this.#loggedWarning = warning
  }

  async start(): Promise<void> {
    const { logger, durability, machine } = this.#options
    const { server, serverReason: reason = '', journal } = this.#options
    logger.info({ server, ...(reason !== '' && { reason }) }, 'selected the WebSocket server for the peer port')
    if (machine.sizes === undefined) logger.info({}, 'no memory limit applies: the state machine has no sizes')
    if (journal !== null) logger.info({ journal }, 'journal opened')
    for (const warning of this.journalWarnings) warn(logger, warning)
    if (durability === 'memory') {
      logger.warn(
        {},
        'durability is memory: all data is lost when this process exits, and it must not be restarted with the same id',
      )
    }
    try {
      await this.#runner.start()
    } catch (error) {
      await this.#options.directory?.close()
      throw error
    }
  }

  async drainClients(timeoutMs: number, isRunning: () => boolean): Promise<void> {
    const runner = this.#runner
    /** The last epoch in which another member could take the clients. */
    let epoch: number | undefined
    const mayMoveClients = () => {
      const hasSuccessor = this.notReady === null && !runner.cluster.forWrites.includes(runner.id)
      if (hasSuccessor) epoch = runner.members?.epoch
      if (hasSuccessor || epoch === undefined || runner.isLeaving) return hasSuccessor
      // No member is ready during a membership change, so keep waiting instead of disconnecting the clients early.
      return epoch !== runner.members?.epoch || !runner.member.options.epochs.isOpen
    }
    const isMember = () => isRunning() && !runner.isLeaving
    await runner.shared.drain.run(timeoutMs, runner.clock, mayMoveClients, isMember)
  }

  async close(): Promise<void> {
    await this.#runner.close()
    await this.#options.directory?.close()
  }

  get isLeaving(): boolean {
    return this.#runner.isLeaving
  }

  readStale(command: Uint8Array): Uint8Array {
    return this.#runner.requests.readStale(command)
  }

  serveFollower(group: Uint8Array, respond: Respond, account: Account): void {
    this.#runner.shared.followers.request(group, respond, account)
  }

  submit(group: Uint8Array, respond: Respond, requester?: Requester): void {
    this.#runner.requests.submit(group, respond, requester)
  }

  read(group: Uint8Array, mode: ReadMode, respond: Respond, min?: string, requester?: Requester): void {
    this.#runner.requests.route(group, mode, respond, min, requester)
  }

  openStream(): Stream | null {
    return this.#runner.requests.openStream()
  }

  /** Why the replica is not ready; null if it is. Reading it also logs the reason if that has changed. */
  get notReady(): NotReady | null {
    const { notReady, node } = this.#runner
    const text = notReady?.text ?? null
    if (text !== this.#loggedReason && !node.isClosing) {
      this.#loggedReason = text
      this.#readinessLog.update(text)
    }
    return notReady
  }

  get isChanging(): boolean {
    return this.#runner.isChanging
  }

  awaitChange(resume: Resume, account?: Account, limitMs?: number): void {
    this.#runner.changeWait.wait(resume, account, limitMs)
  }

  get id(): number | null {
    return this.#runner.members === null ? null : this.#runner.id
  }

  get clusterId(): string | null {
    return this.#runner.clusterId
  }

  get clientUrls(): readonly string[] {
    return this.#urls.list(this.#runner.members)
  }

  get forWrites(): readonly number[] {
    return this.#runner.cluster.forWrites
  }

  get acceptsWrites(): boolean {
    return this.#runner.cluster.acceptsWrites
  }

  get isWideArea(): boolean {
    return this.#runner.requests.isWideArea
  }

  broadcast(notice: Uint8Array): boolean {
    return this.#runner.shared.notices.broadcast(notice)
  }

  onBroadcast(listener: BroadcastListener, onLoss: LossListener = () => {}): () => void {
    const { notice, noticeLoss } = this.#runner.shared.listeners
    const stops = [notice.add(listener), noticeLoss.add(onLoss)]
    return () => {
      for (const stop of stops) stop()
    }
  }

  backup(): Promise<Backup> {
    return this.#runner.backup(new Date().toISOString())
  }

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
        up: this.#runner.cluster.isUp(id),
      })),
    }
  }

  async change(change: ChangeRequest, force: boolean): Promise<Members> {
    await this.#runner.change(checkedChange(change, force), force)
    return this.members()
  }

  setMemoryLimit(bytes: number | null): void {
    if (bytes !== null && !(Number.isInteger(bytes) && bytes > 0)) {
      throw new EpaxosError(ErrorCode.configuration, `invalid memory limit: must be a positive integer, got ${bytes}`)
    }
    this.#runner.shared.memoryLimit.setOwn(bytes)
  }

  metrics(): Metrics {
    const certificateExpiresAtMs = this.security.tls?.expiresAtMs ?? null
    const { metrics, requests, shared } = this.#runner
    const ofPorts = { ...requests.responses.metrics, ...this.budget.metrics, ...shared.followers.metrics }
    return { ...metrics, ...ofPorts, ...NO_FOLLOWER, certificateExpiresAtMs }
  }

  status(): Status {
    return { ...this.quickStatus(), stateHash: this.#stateHash }
  }

  /** An exception from the state machine must not hide the rest of the status or crash the server. */
  get #stateHash(): string {
    if (this.isMachineClosed) return ''
    try {
      return this.#runner.stateHash
    } catch {
      return ''
    }
  }

  quickStatus(): QuickStatus {
    const { cluster, durability, engine, server, journal } = this.#options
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
      reason: this.notReady?.text ?? '',
      replicas: members.map(({ id, client, up }) => ({ id, client, up })),
      ...statusOf(metrics, this.#runner.shared.memoryLimit.setBy),
      roundTripMs: metrics.roundTripMs,
      durability,
      engine,
      server,
      journal,
      ...this.security.status,
      warnings: this.#warningsOf(metrics),
      followers: this.#runner.shared.followers.status,
      following: null,
    }
  }

  #warningsOf({ nearlyFull, full, journalFull, memoryFull, lagging }: Metrics): string[] {
    const isReadOnly = this.#runner.members?.isReadOnly === true
    const refusesWrites = nearlyFull === 1 && full === 0
    const { member } = this.#runner.node
    const { memoryLimit } = this.#runner.shared
    const changeWarning = this.#runner.reconfiguration.warning
    const warnings = [...(member === null ? [] : stateWarnings(member)), ...this.security.warnings]
    warnings.push(...(this.#runner.fileWatch?.warnings ?? []), ...this.journalWarnings)
    if (isReadOnly) warnings.push(READ_ONLY)
    const runtimeOf = (id: number) => (id === this.id ? RUNTIME : this.#runtimes.get(id))
    warnings.push(...(member?.time.warnings ?? []), ...runtimeWarnings(this.#runner.members, runtimeOf))
    warnings.push(...(member?.timers?.warnings ?? []))
    if (changeWarning !== null) warnings.push(changeWarning)
    if (lagging === 1) warnings.push(LAGGING.text)
    if (memoryLimit.warning !== null) warnings.push(memoryLimit.warning)
    for (const id of memoryLimit.undersized) warnings.push(`replica ${id}: ${UNDERSIZED.text}`)
    if (journalFull === 1) warnings.push(JOURNAL_FULL)
    if (memoryFull === 1) warnings.push(MEMORY_FULL)
    return [...warnings, ...(refusesWrites ? [NEARLY_FULL] : []), ...this.#upgradeWarnings]
  }

  /** Warns if the options name another journal than the data directory has. */
  get journalWarnings(): string[] {
    const { journal, namedJournal } = this.#options
    if (journal === null || namedJournal === null || namedJournal === journal) return []
    const todo = 'remove the option, or replace this member with a new directory (docs/deploy.md#journal)'
    return [`ignoring journal ${namedJournal}, because the data directory has journal ${journal}: ${todo}`]
  }

  /** Warns while some members support a newer version than the cluster uses. */
  get #upgradeWarnings(): string[] {
    const { members, upgrade } = this.#runner
    if (upgrade.whyNotServed !== null) return [upgrade.whyNotServed]
    // A cluster cannot upgrade before its bootstrap.
    if (members === null || this.clusterId === null || isSameClusterVersion(upgrade.highest, members.clusterVersion))
      return []
    const lacking = upgrade.lacking.map(({ id, address }) => `replica ${id} (${address})`)
    const followers = this.#runner.shared.followers.lacking(upgrade.highest).join(', ')
    const next =
      followers === ''
        ? 'run `epaxos upgrade`, or wait for the automatic upgrade (by default after a day)'
        : `first start the new version on the followers ${followers}, which an upgrade would stop; the automatic one ` +
          'waits at most a week for them, and `epaxos upgrade` needs `--force`'
    const todo = lacking.length === 0 ? next : `first start the new version on ${lacking.join(', ')}`
    const [current, highest] = [clusterVersionText(members.clusterVersion), clusterVersionText(upgrade.highest)]
    return [`the cluster is at ${current} and can be upgraded to ${highest}: ${todo}`]
  }
}
