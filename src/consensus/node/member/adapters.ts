import type { InstanceView } from '../../../core/protocol/effects.ts'
import { CoreHandle } from '../../../core/protocol/handle.ts'
import type { MemberInfo } from '../../../core/protocol/membership.ts'
import { rowOf } from '../../../core/protocol/membership.ts'
import { Refuses } from '../../../core/protocol/messages.ts'
import { DEFAULT_TIMING } from '../../../core/protocol/timing.ts'
import { Executor } from '../../execution/executor.ts'
import { commandText } from '../../trace/batch-text.ts'
import { warn } from '../base/logger.ts'
import type { MemberParts } from '../base/turn-part.ts'
import { batchReader } from '../checkpoints/restore.ts'
import type { AgreedTime } from '../clients/time/agreed-time.ts'
import type { Expiries } from '../clients/time/expiries.ts'
import type { Timers } from '../clients/time/timers.ts'
import type { Watches } from '../clients/watches/watches.ts'
import type { Steering } from '../clients/writes/conflicts/steering.ts'
import type { Proposals } from '../clients/writes/proposals.ts'
import type { WriteLimits } from '../limits/write-limits.ts'
import type { EpochEnd } from './epoch-end.ts'
import type { MemberOptions } from './member-options.ts'
import type { MemberStateView } from './member-state.ts'
import type { Recorder } from './recorder.ts'
import type { Transfers } from './transfers.ts'

/**
 * Creates the core and the executor of a member. They belong to lower layers, which know nothing of members, so unlike
 * the other parts they reach their siblings through callbacks.
 */

interface AdaptedParts extends MemberParts {
  readonly options: MemberOptions
  readonly state: MemberStateView
  readonly recorder: Pick<Recorder, 'step'>
  readonly transfers: Pick<Transfers, 'announce'>
  readonly time: Pick<AgreedTime, 'heard'>
  readonly expiries: Pick<Expiries, 'executes'>
  readonly timers: Pick<Timers, 'executes'> | null
  readonly limits: Pick<WriteLimits, 'onlyReads' | 'isJournalFull'>
  readonly steering: Steering
  readonly proposals: Pick<Proposals, 'proposer'>
  readonly watches: Pick<Watches, 'executed'>
  readonly epochEnd: Pick<EpochEnd, 'executed'>
  /** Called when a majority has another state than this member. */
  onOutvoted(): void
}

export function createCore(member: AdaptedParts): CoreHandle {
  const { options } = member
  const { engine, machine, journal, clock, random, memoryLimit, shares } = options
  const { id, members } = options.identity
  return new CoreHandle({
    progress: member.recorder.step,
    wallClocks: { now: () => clock.wall(), onPeerClocks: (...heard) => member.time.heard(...heard) },
    memoryLimits: {
      own: memoryLimit.own,
      onPeerLimits: (row, limits) => memoryLimit.heard((members.members[row] as MemberInfo).id, limits),
    },
    shares: {
      own: shares.own,
      onPeerShares: (row, heard) => shares.heard((members.members[row] as MemberInfo).id, heard),
    },
    openBatchBytes: () => Math.max(shares.batchBytes - options.notices.bytes, shares.batchBytes / 2),
    id: rowOf(members, id),
    members,
    engine,
    random,
    timing: options.timing ?? DEFAULT_TIMING,
    start: integerOf(options.startNonce),
    readBatch: journal === null ? null : batchReader(journal, members),
    stateHash: () => (machine.isReleased ? 0 : member.executor.quickHash()),
    refuses: () => {
      // This tells the peers which requests the member refuses. A member that only waits for the next epoch reports no
      // refusal, or peers that are already in that epoch would advise clients to avoid it.
      if (member.notReady !== null && !options.isChanging()) return Refuses.everything
      const { onlyReads, isJournalFull } = member.limits
      return onlyReads || isJournalFull || options.drain.hasBegun ? Refuses.writes : Refuses.nothing
    },
    hasChecksums: machine.checksums !== undefined,
    onOutvoted: () => member.onOutvoted(),
    transfers: (to) => member.transfers.announce(to),
    slotsAhead: options.slotsAhead,
    wideAreaMs: options.wideAreaMs,
    isThrifty: options.isThrifty,
    expectsConflicts: () => member.steering.contention.size > 0,
    fullForwardingMs: () => member.steering.fullForwardingMs(member.core.nowMs),
    forwardingCost: (lateMs) => {
      const { writeMs, isDiskHung, nowMs } = member.core
      return member.steering.announceCost({ writeMs, lateMs, isDiskHung }, nowMs)
    },
  })
}

export function createExecutor(member: AdaptedParts): Executor {
  const { options, core } = member
  const { engine, machine, sessions, clock, logger, maxAllowances, memoryBudget } = options
  const { proposer } = member.proposals
  return new Executor({
    engine,
    machine,
    executed: core.executed,
    ownRow: core.id,
    epoch: options.identity.members.epoch,
    exceeded: maxAllowances.exceeded,
    maxAllowances,
    replyRoom: memoryBudget,
    ...(options.sessionLimits === undefined ? {} : { sessionLimits: options.sessionLimits }),
    ...(sessions === null ? {} : { sessions }),
    batchOf: (row, slot) => {
      const batch = core.batchToExecute(row, slot)
      if (batch !== null) {
        options.listener.feed?.executes(core.instance(row, slot) as InstanceView, batch.commands)
        member.expiries.executes(row, batch.commands)
        member.timers?.executes(row, batch.commands)
      }
      return batch
    },
    writeListener: options.newerWrites,
    forwarder: proposer.forwarder,
    isAwaited: (slot) => proposer.isRunning(slot),
    hasWaiter: (slot, group) => proposer.hasWaiter(slot, group),
    isChecked: (slot, batch) => proposer.isOwn(slot, batch),
    onExecuted: (row, slot, results, change, batch) => {
      options.followers.executed(row, slot, change, batch)
      const instance = core.peers.floorMs > 0 ? core.instance(row, slot) : undefined
      core.markExecuted(row, slot, change)
      member.watches.executed(row, slot)
      if (results !== null) proposer.executed(slot, results, clock.now(), member.executor.reports)
      if (instance !== undefined) member.steering.executed(instance, member.executor.counts.commands, clock.now())
    },
    reconfigure: (membership) => member.epochEnd.executed(membership),
    onOverrun: (overrun, command) => {
      // A write that exceeded the work limit is charged to the credit for such writes, except in a replay of the
      // journal, which delays no client and repeats writes that may be days old.
      if (member.state.isRunning)
        options.workCredit.record(overrun, () => commandText(machine, command, 0, command.length))
    },
    onSnapshotError: ({ message }) => {
      warn(logger, `snapshot() of the state machine failed; states are no longer compared: ${message}`)
    },
  })
}

/** Derives an integer below 2^53 from random bytes. */
export function integerOf(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  return (view.getUint32(0, true) >>> 11) * 2 ** 32 + view.getUint32(4, true)
}
