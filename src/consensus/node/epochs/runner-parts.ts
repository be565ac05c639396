/** Creates the parts of an `EpochRunner` that are not tied to one `Member`, and wires them to the runner's state. */

import type { Epochs, Membership } from '../../../core/protocol/membership.ts'
import { MessageType } from '../../../core/protocol/messages.ts'
import type { SessionRegistry } from '../../execution/sessions.ts'
import type { CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import { knownTo, type MemberIdentity } from '../../transport/transport.ts'
import { BACKLOG_LIMIT_BYTES, UPGRADE_AFTER_MS } from '../base/requests.ts'
import type { ClusterShares } from '../base/shares.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import { ReadOfAll } from '../clients/reads/readiness.ts'
import { BootstrapGuard } from '../identity/bootstrap-guard.ts'
import type { Member } from '../member/member.ts'
import type { EpochLinks, NodeView } from './epoch-links.ts'
import type { EpochRunnerOptions } from './epoch-runner-options.ts'
import { JoinProcess } from './join-process.ts'
import { OtherEpochLinks } from './other-epoch-links.ts'
import { Reconfiguration } from './reconfiguration.ts'
import { RemovedMember } from './removed-member.ts'
import { Upgrade } from './upgrade.ts'

/** What the parts use of their runner. They outlive a `Member`, so they look the current state up on every call. */
export interface RunnerContext {
  readonly options: EpochRunnerOptions
  readonly runner: {
    readonly id: number
    /** Throws an `EpaxosError` with code `not_ready` if this replica is not a member. */
    readonly member: Member
    readonly notReady: string | null
    readonly shares: ClusterShares
    isUp(id: number): boolean
  }
  readonly current: () => NodeView
  readonly links: () => EpochLinks
  /** Whether this replica was removed and is no longer needed. */
  readonly mayLeave: () => boolean
  readonly isClosing: () => boolean
  /** Starts to take part in the bootstrap, as this member. */
  readonly bootstrap: (initialMember: MemberIdentity) => void
  /** Leaves the bootstrap and waits to be added to a cluster. */
  readonly wait: () => void
  /** Starts the first epoch in which a learner is a member. */
  readonly joined: (start: EpochStart, sessions: SessionRegistry) => void
  /** Enters a later epoch through a checkpoint that was fetched from a peer. */
  readonly follow: (reader: CheckpointReader, clusterId: string, store: CheckpointStore) => Promise<void>
  readonly failed: (error: Error) => void
}

/** Membership changes and epoch rollovers that start at this replica. */
export function makeReconfiguration(context: RunnerContext): Reconfiguration {
  const { options, runner, current, links } = context
  const { transport, journal, checkpoints = null, backlogLimitBytes = BACKLOG_LIMIT_BYTES, clock, logger } = options
  return new Reconfiguration({
    backlogLimitBytes,
    clock,
    logger,
    store: checkpoints,
    transport,
    checkpoint: () => runner.member.copies.checkpoint(),
    send: (peer, message) => current().otherEpochs?.send(peer, message),
    members: () => current().identity.members as Membership,
    cluster: {
      probe: (address) => transport.probe(address, (current().identity.members as Membership).nextId),
      pause: (ms) => new Promise((resolve) => clock.after(ms, resolve)),
      incarnationOf: (id) => runner.member.incarnationOf(id),
      isUp: (id) => id === runner.id || runner.isUp(id),
      addressOf: (id) => (id === runner.id ? current().identity.address : links().addressOf(id)),
      isDurable: (id) => (id === runner.id ? journal !== null : links().isDurable(id)),
    },
    notReady: () => runner.notReady,
    catchUp: (done) => runner.member.core.read([new ReadOfAll(done)]),
    propose: (next) => runner.member.reconfigure(next),
    mayLeave: context.mayLeave,
    batchReader: () => runner.member.core.readBatch ?? (() => null),
    feedBytes: () => runner.shares.batchBytes,
    backlog: () => current().member?.backlog ?? null,
    hasSpace: (bytes) => current().member?.hasSpace(bytes) ?? true,
    isWritingState: () => current().member?.isWritingState ?? false,
  })
}

/** Cluster version upgrades. */
export function makeUpgrade(context: RunnerContext): Upgrade {
  const { options, runner, current, links } = context
  const { upgradeAfterMs: afterMs = UPGRADE_AFTER_MS, clock, logger } = options
  const { autoUpgrade = true } = options.identity
  const known = knownTo(options.identity)
  const { needs = { requiredVersion: known, raiseVersion: async () => {} } } = options
  return new Upgrade({
    afterMs,
    clock,
    logger,
    known,
    needs,
    members: () => current().identity.members as Membership,
    id: () => runner.id,
    knownBy: (id) => links().knownBy(id),
    autoUpgrades: (id) => (id === runner.id ? autoUpgrade : links().autoUpgrade(id)),
    isUp: (id) => runner.isUp(id),
    notReady: () => runner.notReady,
    notify: (id, { format, machine }) => {
      const { epoch } = current().identity.members as Membership
      current().otherEpochs?.send(id, { type: MessageType.versionRequired, epoch, format, machine })
    },
    upgradeTo: (clusterVersion) => current().reconfiguration.change({ kind: 'upgrade', clusterVersion }, false),
  })
}

/** The learner side of a join; null without a checkpoint store. */
export function makeJoinProcess(context: RunnerContext): JoinProcess | null {
  const { options, current } = context
  const { checkpoints, journal, machine, sessionLimits, clock, logger } = options
  const { cluster, incarnation } = current().identity
  if (checkpoints === undefined) return null
  return new JoinProcess({
    cluster,
    incarnation,
    machine,
    store: checkpoints,
    journal,
    clock,
    logger,
    ...(sessionLimits === undefined ? {} : { sessionLimits }),
    send: (peer, message) => current().otherEpochs?.send(peer, message),
    joined: context.joined,
    failed: context.failed,
  })
}

/** Checkpoint transfer to and from peers in other epochs; null without a checkpoint store. */
export function makeOtherEpochLinks(context: RunnerContext): OtherEpochLinks | null {
  const { options, current, links } = context
  const { checkpoints, transport, clock, logger, space } = options
  if (checkpoints === undefined) return null
  return new OtherEpochLinks({
    store: checkpoints,
    transport,
    clock,
    logger,
    epoch: current().identity.members?.epoch ?? -1,
    reached: () => {
      const { joining, identity } = current()
      return joining === null ? (identity.members as Membership).epoch : joining.epoch
    },
    hasSpace: (bytes) => space === undefined || (current().member?.hasSpace(bytes) ?? true),
    mayEnter: (epoch) => {
      if (context.isClosing()) return false
      const { member, joining } = current()
      return member === null ? (joining?.needs(epoch) ?? true) : member.makeWay()
    },
    enter: (reader, clusterId) => context.follow(reader, clusterId, checkpoints),
    heard: (from, message) => links().heard(from, message),
    stateNeeded: () => current().member?.copies.neededByPeer() ?? 0,
    isOutvoted: () => current().member?.core.isOutvoted ?? false,
    failed: context.failed,
  })
}

/** Decides between bootstrapping and waiting; null without a disk, after a restore, or after epoch 0. */
export function makeBootstrapGuard(context: RunnerContext): BootstrapGuard | null {
  const { options, current, links } = context
  const { bootstrapGuard: rules, clock, logger } = options
  if (rules === undefined) return null
  return new BootstrapGuard({
    ...rules,
    address: current().identity.address,
    clock,
    logger,
    failed: context.failed,
    bootstrap: () => context.bootstrap(rules.initialMember as MemberIdentity),
    wait: context.wait,
    isLearning: () => links().isLinked || (current().joining?.epoch ?? -1) >= 0,
  })
}

/** The last duty of a removed replica. `mayLeave` is called with the epoch of `start` once it is no longer needed. */
export function makeRemovedMember(
  { options, current, failed }: RunnerContext,
  start: EpochStart | null,
  epochs: Epochs,
  nonce: Uint8Array,
  mayLeave: (epoch: number) => void,
): RemovedMember {
  const { journal, checkpoints: store, logger } = options
  if (journal === null || store === undefined || start === null) throw new Error('this replica was never a member')
  const { identity } = current()
  const { epoch } = start.members
  return new RemovedMember({
    identity,
    start,
    epochs,
    nonce,
    journal,
    store,
    logger,
    failed,
    mayLeave: () => mayLeave(epoch),
  })
}
