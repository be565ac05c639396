/** Opens and wires what a `Replica` runs on: the data directory, engine, TLS credentials, transport and clock. */

import { INCARNATION_BYTES, START_NONCE_BYTES } from '../../core/codec/primitives/limits.ts'
import type { Engine } from '../../core/engine/engine.ts'
import { ReferenceEngine } from '../../core/engine/index.ts'
import type { Membership } from '../../core/protocol/membership.ts'
import type { Clock } from '../base/clock.ts'
import type { Runtime } from '../base/runtime.ts'
import { claim, withdrawClaim } from '../execution/capabilities.ts'
import { closeMachine } from '../execution/lifecycle.ts'
import type { StateMachine } from '../execution/machine.ts'
import { trySnapshot } from '../execution/machine-snapshot.ts'
import { DEFAULT_JOURNAL } from '../storage/journal.ts'
import { DISK_SHARES } from '../system/disk-shares.ts'
import { CLIENT_SHARE, memoryShares } from '../system/memory.ts'
import { Credentials } from '../tls/credentials.ts'
import { type ChosenServer, secureServer } from '../transport/server.ts'
import type { Identity } from '../transport/transport.ts'
import { formatAddress, isLoopback } from './base/addresses.ts'
import { SILENT, warn } from './base/logger.ts'
import type { Service } from './base/requests.ts'
import { Security, tlsMissing } from './base/security.ts'
import { type EpochStart, newestEpochStart } from './checkpoints/epoch-start.ts'
import { storeInitialState } from './checkpoints/initial-state.ts'
import { CHECKPOINT_LIMITS, type CheckpointLimits } from './checkpoints/write-checkpoint.ts'
import { closeDisk, type Disk } from './disk.ts'
import { EpochRunner } from './epochs/epoch-runner.ts'
import type { EpochRunnerOptions } from './epochs/epoch-runner-options.ts'
import type { FollowSettings } from './followers/options.ts'
import { asMember, firstOf } from './identity/bootstrap-guard.ts'
import { assertRuntime, RUNTIME } from './identity/runtimes.ts'
import {
  assertOptionNames,
  assertSecretIfExposed,
  type ReplicaOptions,
  type ResolvedOptions,
  resolveOptions,
} from './options.ts'
import { platformOf, type ReplicaPlatform } from './platform.ts'
import { type LocalNode, logFieldsOf, ownerOf, selfByDirectory, selfByOptions } from './self.ts'
import { ReplicaService } from './service.ts'

/** What a replica is constructed from, once its options are validated and its data directory is open. */
export interface ReplicaParts {
  readonly options: ResolvedOptions
  readonly engine: Engine
  readonly server: ChosenServer
  readonly security: Security
  readonly clock: Clock
  /** The same time as `clock`, with random numbers, for the clients of the replica in this process. */
  readonly runtime: Runtime
  // The build strips the `@internal` fields from the declarations, which must compile without the types of Node.
  /** @internal */
  readonly platform: ReplicaPlatform
  /** @internal */
  readonly self: LocalNode
  /** @internal */
  readonly disk: Disk | null
  /** @internal */
  readonly epochStart: EpochStart | null
}

/** What a follower is constructed from. It has no peers and no data directory. */
export interface FollowerParts extends Pick<ReplicaParts, 'options' | 'security' | 'clock' | 'runtime'> {
  readonly follow: FollowSettings
  /** @internal */
  readonly platform: Pick<ReplicaPlatform, 'random'>
}

export type AnyParts = ReplicaParts | FollowerParts

/**
 * The parts that an `EpochRunner`, which runs a member from epoch to epoch, needs.
 * @internal
 */
export interface RunnerParts extends Omit<ReplicaParts, 'clock' | 'runtime' | 'platform'> {
  readonly platform: Pick<ReplicaPlatform, 'clock' | 'random' | 'randomBytes' | 'loadEngine' | 'transport'>
}

/** Opens what a replica needs and passes it to `construct`. Closes the directory and the machine if anything throws. */
export async function assemble<Made>(options: ReplicaOptions, construct: (parts: AnyParts) => Made): Promise<Made> {
  assertRuntime()
  assertOptionNames(options)
  const machine = claim(options.machine)
  try {
    return await openParts(resolveOptions({ ...options, machine }), platformOf(options), construct)
  } catch (error) {
    // No command has been applied to the machine, so another replica may use it, unless it has a `lifecycle` to close.
    if (machine.lifecycle === undefined) withdrawClaim(machine)
    await closeMachine(machine, (message) => warn(SILENT, message))
    throw error
  }
}

async function openParts<Made>(
  resolved: ResolvedOptions,
  platform: ReplicaPlatform,
  construct: (parts: AnyParts) => Made,
): Promise<Made> {
  const { data, logger, secret, follow } = resolved
  if (follow !== null) {
    const { clock, runtime } = platform
    const security = await followerSecurity(resolved, follow)
    return construct({ options: resolved, follow, security, clock, runtime, platform })
  }
  const server = await (resolved.tls === null ? platform.chooseServer(resolved.server) : secureServer())
  const asked = selfByOptions(resolved, resolved.known)
  // The engine is created before anything is written, because there may not be enough memory for it.
  const engine = await makeEngine(platform, resolved, asked.members)
  const common = { options: resolved, server, platform, clock: platform.clock, runtime: platform.runtime }
  // If this replica's own peer address is on another machine, its id is probably wrong. With `listen`, that is normal.
  const isLocal = resolved.listen === null
  if (data === null) {
    trySnapshot(resolved.machine)
    if (isLocal) await platform.assertOwnMachine(asked)
    const security = await securityOf(resolved, asked, null)
    return construct({ ...common, self: asked, engine, security, disk: null, epochStart: null })
  }
  const mayUpgrade = resolved.upgradeAfterMs < Number.POSITIVE_INFINITY
  const disk = await platform.openDisk(data, ownerOf(resolved, asked), resolved.journal ?? DEFAULT_JOURNAL, mayUpgrade)
  try {
    // Test that the machine can take a snapshot, but only at the first start. At a later start its state is about to be
    // replaced, and a crash may have left it unreadable.
    if (disk.isNew) trySnapshot(resolved.machine)
    // Detect a wrong member id before the directory records it.
    if (disk.isNew && isLocal) await platform.assertOwnMachine(asked)
    const newest = newestEpochStart(disk.checkpoints)
    const { owner, initialVersion } = disk.directory
    const self = disk.isNew ? asked : selfByDirectory(resolved, owner, newest, initialVersion)
    if (self.differs)
      logger.info(logFieldsOf(self), 'ignoring id, peers and join options that differ from the data directory')
    assertSecretIfExposed(self.address, secret)
    const security = await securityOf(resolved, self, disk)
    const recorded = { ...ownerOf(resolved, self), requiresTls: security.requiresTls || undefined }
    if (newest === null) await disk.directory.setOwner(recorded, disk.isNew)
    if (disk.isNew) await storeInitialState(disk.openInitialState, resolved.machine)
    const isSameSize = (self.members?.quorums.replicas ?? 1) === engine.replicas
    const own = isSameSize ? engine : await makeEngine(platform, resolved, self.members)
    const epochStart = newest?.start ?? null
    return construct({ ...common, self, engine: own, security, disk, epochStart })
  } catch (error) {
    await closeDisk(disk)
    throw error
  }
}

/** A follower's ports are never more open than those of the members, so it cannot waive TLS if the members use it. */
async function followerSecurity(options: ResolvedOptions, { usesTls }: FollowSettings): Promise<Security> {
  const { tls, clientUrl, logger, secret, waivesTls } = options
  const host = URL.parse(clientUrl)?.hostname.replace(/^\[|\]$/g, '') ?? 'localhost'
  return new Security(
    tls && (await Credentials.open(tls, host)),
    logger,
    secret,
    usesTls || !waivesTls,
    options.followerSecret,
  )
}

/**
 * Creates the service of a member on the disk, network and clock of its platform. Does not start it.
 * @internal
 */
export function memberService(parts: ReplicaParts, failed: (error: Error) => void): Service {
  const { options, server, security, disk } = parts
  const journals = { journal: disk?.journal.kind ?? null, namedJournal: options.journal }
  const stack = { server: server.kind, serverReason: server.reason, directory: disk?.directory }
  const runner = new EpochRunner(runnerOptions(parts, failed))
  return new ReplicaService(runner, { ...options, ...journals, ...stack, security })
}

/**
 * Derives the options of a member's runner from its parts, and creates its transport.
 * @internal
 */
export function runnerOptions(parts: RunnerParts, failed: (error: Error) => void): EpochRunnerOptions<StateMachine> {
  const { options, self, engine, server, security, disk, epochStart, platform } = parts
  const { machine, secret, logger, requestTimeoutMs, sessionTtlMs, backlogLimitBytes, upgradeAfterMs } = options
  const initialMember = identityOf(parts)
  const rules = {
    initialMember: options.bootstrap ? asMember(initialMember) : null,
    exits: options.exitIfRefused,
    ...(disk?.isNew && bootstrapRefusal(options, self)),
  }
  const identity = disk?.isNew ? firstOf(initialMember, rules) : initialMember
  const peers = identity.members === null ? new Map<number, string>() : self.peers
  const namedHosts = options.peers.map(({ host }) => host)
  const listen = options.listen ?? self.address
  const links = { identity, listen, peers, namedHosts, secret, tls: security.tls, server }
  const { budgetBytes, sessionBytes } = memoryShares(options.availableMemoryBytes)
  const diskSessionBytes = Math.floor(DISK_SHARES.sessions * (disk?.space.totalBytes ?? Number.POSITIVE_INFINITY))
  return {
    identity,
    epochStart,
    // The guard prevents a second cluster. A directory restored from a backup (`origin`) is meant to start a new one.
    ...(disk?.directory.origin === null && epochStart === null && { bootstrapGuard: rules }),
    startNonce: platform.randomBytes(START_NONCE_BYTES),
    engine,
    makeEngine: (members) => makeEngine(platform, options, members),
    machine,
    journal: disk?.journal ?? null,
    ...(disk !== null && {
      needs: disk.directory,
      pendingUpgrade: disk.pendingUpgrade,
      checkpoints: disk.checkpoints,
      openInitialState: disk.openInitialState,
      space: disk.space,
      checkpointLimits: checkpointLimits(options, disk.space),
    }),
    // A directory in memory has no files to watch, and no path for the record of a command that crashes the process.
    ...(disk?.files !== undefined && { files: disk.files, directory: disk.directory.path }),
    transport: platform.transport(links),
    clock: platform.clock,
    random: platform.random,
    logger,
    requestTimeoutMs,
    commandLimits: options,
    workCredit: options.workCredit,
    sessionTtlMs,
    backlogLimitBytes,
    memoryLimitBytes: options.memoryLimitBytes,
    defaultMemoryLimitBytes: options.defaultMemoryLimitBytes,
    clientBudgetBytes: CLIENT_SHARE * budgetBytes,
    ownShares: {
      peerBytes: (1 - CLIENT_SHARE) * budgetBytes,
      sessionBytes: Math.min(sessionBytes, diskSessionBytes),
      get journalMib() {
        return Math.min(Math.ceil((DISK_SHARES.journal * (disk?.space.totalBytes ?? 0)) / 2 ** 20), 2 ** 30)
      },
    },
    upgradeAfterMs,
    forwarding: options.forwarding,
    failed,
  }
}

function identityOf({ options, self, disk, platform }: RunnerParts): Identity {
  const { members, id } = self
  const { cluster, clientUrl, known, upgradeAfterMs, machine } = options
  const autoUpgrade = upgradeAfterMs < Number.POSITIVE_INFINITY
  const incarnation = disk?.directory.incarnation ?? platform.randomBytes(INCARNATION_BYTES)
  const origin = disk?.directory.origin ?? null
  const address = formatAddress(self.address)
  const named = { cluster, members, id, incarnation, address, clientUrl, known, autoUpgrade, runtime: RUNTIME }
  const own = { ...named, ...(machine.versioning !== undefined && { names: machine.versioning.names }) }
  if (disk === null) return { ...own, durable: false }
  return { ...own, ...(origin !== null && { origin }) }
}

/** Rejects with code `configuration` if the certificate is not valid for this replica, or a needed one is missing. */
async function securityOf(options: ResolvedOptions, self: LocalNode, disk: Disk | null): Promise<Security> {
  const { tls, secret, listen, logger } = options
  const credentials = tls === null ? null : await Credentials.open(tls, self.address.host)
  const security = new Security(credentials, logger, secret, requiresTls(options, self, disk), options.followerSecret)
  for (const { host } of [self.address, listen ?? self.address]) {
    const refusal = security.refusalOf(host)
    if (refusal !== null) throw refusal
    security.recordListener(host, 'replicas')
  }
  return security
}

/** TLS cannot be enabled by a rolling restart, so it is required only of the replicas that start a cluster. */
function requiresTls(options: ResolvedOptions, self: LocalNode, disk: Disk | null): boolean {
  if (options.waivesTls) return false
  if (disk === null) return true
  if (disk.isNew) return options.bootstrap && self.members !== null && bootstrapRefusal(options, self) === null
  const isJustRestored = disk.directory.origin !== null && disk.journal.last === 0
  return isJustRestored || disk.directory.owner.requiresTls === true
}

/**
 * Returns an error if the replica would bootstrap with its peer port exposed without TLS. The start fails with it only
 * if no existing cluster contacts the replica, because an empty directory may replace the lost disk of a member whose
 * cluster has no TLS.
 */
function bootstrapRefusal(options: ResolvedOptions, { address, members }: LocalNode): { refusal: Error } | null {
  const exposed = [address, options.listen ?? address].find(({ host }) => !isLoopback(host))
  if (exposed === undefined || options.tls !== null || options.waivesTls || !options.bootstrap || members === null)
    return null
  return { refusal: tlsMissing(exposed.host, '; to replace a lost member of an existing cluster, add --no-bootstrap') }
}

/** @param members null for a learner (a replica that waits to be added), which does not use its engine yet */
function makeEngine(
  platform: Pick<ReplicaPlatform, 'loadEngine'>,
  { engine }: ResolvedOptions,
  members: Membership | null,
): Promise<Engine> {
  const replicas = members?.quorums.replicas ?? 1
  return engine === 'wasm' ? platform.loadEngine(replicas) : Promise.resolve(new ReferenceEngine(replicas))
}

function checkpointLimits(options: ResolvedOptions, { totalBytes }: Disk['space']): CheckpointLimits {
  const { checkpointIntervalBytes: intervalBytes, checkpointBytesPerSecond } = options
  return {
    ...CHECKPOINT_LIMITS,
    // Two checkpoints and the journal between them must also fit on a small disk.
    minBytes: Math.min(intervalBytes ?? CHECKPOINT_LIMITS.minBytes, totalBytes / 16),
    ...(intervalBytes !== null && { minInstances: Number.POSITIVE_INFINITY }),
    bytesPerMs: Math.min(checkpointBytesPerSecond, Number.MAX_SAFE_INTEGER) / 1000,
  }
}
