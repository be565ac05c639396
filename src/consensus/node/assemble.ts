/** Opens and wires what a `Replica` runs on: the data directory, engine, TLS credentials, transport and clock. */
import { randomBytes } from 'node:crypto'
import { INCARNATION_BYTES, START_NONCE_BYTES } from '../codec/primitives/limits.ts'
import type { Engine } from '../engine/engine.ts'
import { loadEngine, ReferenceEngine } from '../engine/index.ts'
import type { Membership } from '../protocol/membership.ts'
import { DataDirectory } from '../storage/directory.ts'
import type { DiskSpace } from '../storage/space.ts'
import { Credentials } from '../tls/credentials.ts'
import { type ChosenServer, chooseServer, secureServer } from '../transport/server.ts'
import type { Identity } from '../transport/transport.ts'
import { WebSocketTransport } from '../transport/websocket.ts'
import { formatAddress } from './base/addresses.ts'
import { realClock } from './base/clock.ts'
import { Security } from './base/security.ts'
import { type EpochStart, newestEpochStart } from './checkpoints/epoch-start.ts'
import { CHECKPOINT_LIMITS, type CheckpointLimits } from './checkpoints/write-checkpoint.ts'
import { closeDisk, type Disk, openDisk } from './disk.ts'
import { EpochRunner } from './epochs/epoch-runner.ts'
import type { EpochRunnerOptions } from './epochs/epoch-runner-options.ts'
import { asMember, firstOf } from './identity/bootstrap-guard.ts'
import { assertSecretIfExposed, type ReplicaOptions, type ResolvedOptions, resolveOptions } from './options.ts'
import { assertOwnMachine, type LocalNode, logFieldsOf, ownerOf, selfByDirectory, selfByOptions } from './self.ts'

/** What a replica is constructed from, once its options are validated and its data directory is open. */
export interface ReplicaParts {
  readonly options: ResolvedOptions
  readonly engine: Engine
  readonly server: ChosenServer
  readonly security: Security
  // The build strips the next three from the declarations, which must compile without the types of Node.
  /** @internal */
  readonly self: LocalNode
  /** @internal */
  readonly disk: Disk | null
  /** @internal */
  readonly epochStart: EpochStart | null
}

/** Opens what a replica needs and passes it to `construct`. Closes the data directory again if anything throws. */
export async function assemble<Made>(options: ReplicaOptions, construct: (parts: ReplicaParts) => Made): Promise<Made> {
  const resolved = resolveOptions(options)
  const { data, logger, secret } = resolved
  const server = await (resolved.tls === null ? chooseServer(resolved.server) : secureServer())
  const asked = selfByOptions(resolved, resolved.known)
  // The engine is created before anything is written, because there may not be enough memory for it.
  const engine = await makeEngine(resolved, asked.members)
  if (data === null) {
    await assertOwnMachine(asked)
    const security = await securityOf(resolved, asked)
    return construct({ options: resolved, self: asked, engine, server, security, disk: null, epochStart: null })
  }
  const disk = await openDisk(await DataDirectory.open(data, ownerOf(resolved, asked), resolved.journal))
  try {
    // Check the id before the directory records it.
    if (disk.isNew) await assertOwnMachine(asked)
    const newest = newestEpochStart(disk.checkpoints)
    const { owner, initialVersion } = disk.directory
    const self = disk.isNew ? asked : selfByDirectory(resolved, owner, newest, initialVersion)
    if (self.members !== null) disk.directory.assertReads(self.members.clusterVersion)
    if (self.differs)
      logger.info(logFieldsOf(self), 'ignoring id, peers and join options that differ from the data directory')
    assertSecretIfExposed(self.listen, secret)
    const security = await securityOf(resolved, self)
    if (newest === null) await disk.directory.setOwner(ownerOf(resolved, self), disk.isNew)
    const isSameSize = (self.members?.quorums.replicas ?? 1) === engine.replicas
    const own = isSameSize ? engine : await makeEngine(resolved, self.members)
    const epochStart = newest?.start ?? null
    return construct({ options: resolved, self, engine: own, server, security, disk, epochStart })
  } catch (error) {
    await closeDisk(disk)
    throw error
  }
}

/**
 * Creates the runner of a replica on the real disk, network and clock. Does not start it.
 * @internal
 */
export function createRunner(parts: ReplicaParts, hooks: Pick<EpochRunnerOptions, 'linked' | 'failed'>): EpochRunner {
  const { options, self, engine, server, security, disk, epochStart } = parts
  const { machine, secret, logger, requestTimeoutMs, sessionTtlMs, backlogLimitBytes, upgradeAfterMs } = options
  const initialMember = identityOf(parts)
  const rules = { initialMember: options.bootstrap ? asMember(initialMember) : null, exits: options.exitIfRefused }
  const identity = disk?.isNew ? firstOf(initialMember, rules) : initialMember
  const peers = identity.members === null ? new Map<number, string>() : self.peers
  const namedHosts = options.peers.map(({ host }) => host)
  const links = { identity, listen: self.listen, peers, namedHosts, secret, tls: security.tls, server }
  return new EpochRunner({
    identity,
    epochStart,
    // Restoring a backup bootstraps a new cluster, even if the old one is still running.
    ...(disk?.directory.origin === null && epochStart === null && { bootstrapGuard: rules }),
    startNonce: randomBytes(START_NONCE_BYTES),
    engine,
    makeEngine: (members) => makeEngine(options, members),
    machine,
    journal: disk?.journal ?? null,
    ...(disk !== null && {
      needs: disk.directory,
      directory: disk.directory.path,
      checkpoints: disk.checkpoints,
      space: disk.space,
      checkpointLimits: checkpointLimits(disk.space),
    }),
    transport: new WebSocketTransport(links),
    clock: realClock,
    random: Math.random,
    logger,
    requestTimeoutMs,
    commandLimits: options,
    sessionTtlMs,
    backlogLimitBytes,
    memoryLimitBytes: options.memoryLimitBytes,
    upgradeAfterMs,
    forwarding: options.forwarding,
    ...hooks,
  })
}

function identityOf({ options, self, disk }: ReplicaParts): Identity {
  const { members, id, listen } = self
  const { cluster, clientUrl, known, upgradeAfterMs, machine } = options
  const autoUpgrade = upgradeAfterMs < Number.POSITIVE_INFINITY
  const incarnation = disk?.directory.incarnation ?? randomBytes(INCARNATION_BYTES)
  const origin = disk?.directory.origin ?? null
  const address = formatAddress(listen)
  const named = { cluster, members, id, incarnation, address, clientUrl, known, autoUpgrade }
  const own = { ...named, ...(machine.versioning !== undefined && { names: machine.versioning.names }) }
  if (disk === null) return { ...own, durable: false }
  return { ...own, ...(origin !== null && { origin }) }
}

/** Rejects with an `EpaxosError` with code `configuration` if the certificate is not valid for this replica. */
async function securityOf({ tls, logger }: ResolvedOptions, { listen }: LocalNode): Promise<Security> {
  const security = new Security(tls === null ? null : await Credentials.open(tls, listen.host), logger)
  security.recordListener(listen.host, 'replicas')
  return security
}

/** @param members null for a learner, which does not use its engine yet */
function makeEngine({ engine }: ResolvedOptions, members: Membership | null): Promise<Engine> {
  const replicas = members?.quorums.replicas ?? 1
  return engine === 'wasm' ? loadEngine({ replicas }) : Promise.resolve(new ReferenceEngine(replicas))
}

/** Two checkpoints and the journal between them must also fit on a small disk. */
function checkpointLimits({ totalBytes }: DiskSpace): CheckpointLimits {
  return { ...CHECKPOINT_LIMITS, minBytes: Math.min(CHECKPOINT_LIMITS.minBytes, totalBytes / 16) }
}
