import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { decodeCoreSnapshot } from '../../../core/codec/core-snapshot.ts'
import { MAX_RUNS } from '../../../core/codec/primitives/limits.ts'
import { clusterVersionOf, isSameClusterVersion } from '../../../core/protocol/cluster-version.ts'
import { coarse, contains, type Executed, plus } from '../../../core/protocol/executed.ts'
import type { MemberInfo } from '../../../core/protocol/membership.ts'
import { type CheckpointAsk, type CheckpointMessage, MessageType } from '../../../core/protocol/messages.ts'
import type { IncrementalRestore } from '../../execution/machine.ts'
import { type MachineGate, RELEASED } from '../../execution/machine-gate.ts'
import type { CheckpointReader, CheckpointReceiver, CheckpointStore } from '../../storage/checkpoints.ts'
import type { MemberIdentity } from '../../transport/transport.ts'
import type { NotReady } from '../base/not-ready.ts'
import type { MemberParts, PartOptions, TurnPart } from '../base/turn-part.ts'
import { CheckpointFetcher } from './checkpoint-fetcher.ts'
import { CheckpointSender, executedBy } from './checkpoint-sender.ts'
import type { Checkpointer } from './checkpointer.ts'
import { inSlices } from './slices.ts'
import { STATE_SECTIONS } from './write-checkpoint.ts'

/** How long to wait after a peer reports a needed instance as truncated: another peer may still supply it. */
const TRUNCATED_WAIT_MS = 1000

/** The delay before retrying a checkpoint that failed or that another install aborted. */
const SETTLE_MS = 100

const ABANDONED = "the state was released for a peer's checkpoint that failed to load: restart the replica"

interface CatchUpParts extends MemberParts {
  readonly options: PartOptions & {
    readonly machine: MachineGate
    readonly listener: { asked(peer: number, ask: CheckpointAsk): void; readonly feed: { skipsAhead(): void } | null }
    readonly followers: { reset(): void }
  }
  readonly frames: {
    add(messages: readonly { readonly to: number; readonly message: CheckpointMessage }[]): void
    unsentBytes(row: number): number
  }
  readonly readiness: { restart(): void }
  readonly reads: Reader
  readonly staleReads: Reader
  readonly watches: Reader & { restart(): void }
  readonly proposals: { readonly proposer: { executedElsewhere(slots: Iterable<number>): void } }
}

/** A component of the member that holds requests which would read the state later. */
type Reader = Required<Pick<TurnPart, 'abandon'>>

/**
 * Catch-up through checkpoints (protocol.md §10). Sends this replica's checkpoints to peers, and fetches and installs a
 * peer's checkpoint when the peers have truncated instances that this replica lacks. During a fetch the replica keeps
 * voting but does not execute, so the checkpoint still covers the local state when it is complete.
 *
 * The local state is released from memory before the checkpoint is loaded. It stays on disk, so a restart recovers it.
 */
export class CatchUp implements TurnPart {
  readonly #member: CatchUpParts
  readonly #store: CheckpointStore
  readonly #checkpointer: Checkpointer
  readonly #sender: CheckpointSender
  readonly #fetcher: CheckpointFetcher
  /** Whether chunks that peers requested are still unsent, so that each turn must call {@link background}. */
  hasWork = false
  #stopped = false
  #overtaken = false
  #isLoading = false
  #installed = 0
  /** Since when a peer has reported a needed instance as truncated, in ms; null if none does. */
  #truncatedSinceMs: number | null = null

  constructor(member: CatchUpParts, store: CheckpointStore, checkpointer: Checkpointer) {
    const { core, frames } = member
    const { identity, logger } = member.options
    const { epoch, members } = identity.members
    this.#member = member
    this.#store = store
    this.#checkpointer = checkpointer
    const send = (to: number, message: CheckpointMessage) => {
      frames.add([{ to, message }])
      this.#member.arm()
    }
    this.#sender = new CheckpointSender({
      store,
      epoch,
      logger,
      send,
      unsentBytes: (row) => frames.unsentBytes(row),
      arm: () => member.arm(),
      wanted: (row, by) => {
        // A new checkpoint helps only if it would contain what the peer needs.
        const isUseful = contains(this.#executed, by)
        core.refusedCheckpoint(row, !isUseful)
        return checkpointer.neededByPeer(isUseful)
      },
    })
    this.#fetcher = new CheckpointFetcher({
      store,
      epoch,
      logger,
      send,
      failed: (error) => member.fail(error),
      senders: () => core.peersWithCheckpoint.filter((row) => core.peers.alive(row)),
      needed: (row) => {
        const lacking = core.lackingFrom(row)
        return lacking === null ? null : { lacking, executed: coarse(this.#executed, MAX_RUNS) }
      },
      // A useful checkpoint has all that executed here plus a missing instance, so no checkpoint is installed twice.
      isUseful: (header) => {
        const there = executedBy(header)
        const lacking = core.peersWithCheckpoint.flatMap((row) => core.lackingFrom(row) ?? [])
        return lacking.some((instance) => contains(there, plus(this.#executed, instance)))
      },
      hasSpace: (bytes) => member.hasSpace(bytes),
      idOf: (row) => (members[row] as MemberInfo).id,
      install: (checkpoint) => this.#install(checkpoint),
    })
  }

  /** Why this replica serves no clients while execution is paused. */
  get reason(): NotReady {
    const step = this.#isLoading ? 'loading a checkpoint' : (this.#fetcher.waitsFor ?? 'a checkpoint is needed')
    return { kind: 'needs checkpoint', text: `behind: ${step}` }
  }

  get dueMs(): number {
    return this.#sender.busy || this.#member.executor.paused ? 0 : Number.POSITIVE_INFINITY
  }

  get metrics() {
    const { progress } = this.#fetcher
    const { sentBytes, notYet } = this.#sender
    const { receivedBytes = 0, bytes = 0, remainingMs = null } = progress ?? {}
    return {
      checkpointsInstalled: this.#installed,
      checkpointSentBytes: sentBytes,
      checkpointRequestsDeferred: notYet,
      fetchedBytes: receivedBytes,
      fetchBytes: bytes,
      fetchRemainingMs: remainingMs ?? 0,
    }
  }

  receive(row: number, message: CheckpointMessage): void {
    if (message.type === MessageType.checkpointAsk) this.#onRequest(row, message)
    else this.#fetcher.receive(row, message)
  }

  #onRequest(row: number, ask: CheckpointAsk): void {
    const { core } = this.#member
    const { identity, listener } = this.#member.options
    // This replica's state differs from the majority's. A peer that installed it would add a vote for that state.
    if (core.isOutvoted) return
    listener.asked((identity.members.members[row] as MemberInfo).id, ask)
    this.#sender.receive(row, ask, plus(ask.executed, ask.lacking), this.#member.options.clock.now())
    this.hasWork = this.#sender.busy
  }

  /** The link to the peer has closed. */
  down(row: number): void {
    this.#fetcher.down(row)
  }

  /** Queues checkpoint chunks at the end of a turn of the event loop. They are sent in the next turn. */
  background(): void {
    this.#sender.background()
    this.hasWork = this.#sender.busy
  }

  poll(nowMs: number): void {
    const { executor } = this.#member
    const { machine } = this.#member.options
    this.#sender.poll(nowMs)
    const needsCheckpoint = this.#needsCheckpoint
    if (needsCheckpoint) this.#setPaused(true)
    // The request for a checkpoint lists what has executed, so a partly executed dependency cycle must finish first.
    if (!executor.paused || !executor.betweenComponents) return
    this.#fetcher.poll(nowMs, needsCheckpoint)
    if (this.#fetcher.active) return
    // After a failed load, the fetcher tries other checkpoints. If it gives up, no state is left to continue with.
    if (machine.isReleased) this.#member.fail(new EpaxosError(ErrorCode.storage, ABANDONED))
    else this.#setPaused(false)
  }

  #setPaused(isPaused: boolean): void {
    const { executor, readiness } = this.#member
    const { listener } = this.#member.options
    if (executor.paused === isPaused) return
    executor.paused = isPaused
    if (!isPaused) return this.#member.arm()
    readiness.restart()
    listener.feed?.skipsAhead()
  }

  /**
   * Called when the replica has caught up. Removes the chunks that an interrupted transfer has left. A peer's
   * checkpoint that was installed stays until this replica has written a checkpoint of its own.
   */
  caughtUp(): void {
    if (this.#installed === 0 && !this.#fetcher.active && !this.#overtaken) this.#store.discardReceived()
  }

  /** The peers are in a later epoch: stops fetching checkpoints of this member's epoch. */
  overtake(): void {
    this.#overtaken = true
  }

  stop(): void {
    this.#stopped = true
    this.#sender.stop()
  }

  get #needsCheckpoint(): boolean {
    const nowMs = this.#member.options.clock.now()
    if (this.#member.executor.closed || this.#overtaken) return false
    if (this.#member.core.peersWithCheckpoint.length === 0) this.#truncatedSinceMs = null
    else this.#truncatedSinceMs ??= nowMs
    return this.#truncatedSinceMs !== null && nowMs - this.#truncatedSinceMs >= TRUNCATED_WAIT_MS
  }

  get #executed(): Executed {
    return this.#member.core.executed.runs
  }

  async #install(checkpoint: CheckpointReceiver): Promise<void> {
    const reader = checkpoint.read()
    this.#isLoading = true
    try {
      await this.#verify(reader)
      await this.#release()
      await this.#takeOver(reader)
    } finally {
      this.#isLoading = false
      reader.close()
    }
    this.#installed++
    this.#setPaused(false)
    void this.#settle(checkpoint)
  }

  /** Reads every chunk that the install needs, so that a corrupt one is found while the replica still has its state. */
  async #verify(reader: CheckpointReader): Promise<void> {
    const { identity } = this.#member.options
    checkHeader(reader, identity)
    await this.#inSlices(decodeCoreSnapshot(reader.chunks('core'), identity.members))
    for (const section of STATE_SECTIONS) await this.#inSlices(reader.chunks(section))
  }

  async #release(): Promise<void> {
    const { reads, staleReads, watches } = this.#member
    const { machine } = this.#member.options
    // A checkpoint in progress reads the state. No other one starts while the state is released.
    this.#checkpointer.stop()
    const steps = machine.release()
    if (machine.isReleased)
      for (const reader of [reads, staleReads, watches]) reader.abandon(ErrorCode.notReady, RELEASED)
    await this.#inSlices(steps)
  }

  async #takeOver(reader: CheckpointReader): Promise<void> {
    const { executor } = this.#member
    const read = executor.beginRestore((section) => reader.chunks(section))
    await this.#inSlices(read.steps)
    // If the machine has kept its old state, a checkpoint of that state may have started meanwhile.
    this.#checkpointer.stop()
    try {
      this.#replace(reader, read)
    } catch (error) {
      // The state may be partly replaced. None of that is durable, so a restart recovers the previous state.
      this.#member.fail(error as Error)
      throw new EpaxosError(ErrorCode.closed, 'the replica has failed')
    }
    this.#member.arm()
  }

  #replace(reader: CheckpointReader, read: IncrementalRestore): void {
    const { core, proposals, watches } = this.#member
    const { identity } = this.#member.options
    const installed = core.install(decodeCoreSnapshot(reader.chunks('core'), identity.members))
    read.finish()
    watches.restart()
    this.#member.options.followers.reset()
    proposals.proposer.executedElsewhere(installed.executedElsewhere)
  }

  /**
   * Takes a local checkpoint of the installed state, retrying until it succeeds, and excludes the older journal from
   * replays. Until both steps are durable, a restart may return this replica to its previous state. So until then the
   * new state is not announced to peers, and the peer's checkpoint is kept.
   */
  async #settle(installed: CheckpointReceiver): Promise<void> {
    const { core } = this.#member
    const { clock } = this.#member.options
    const pause = () => new Promise<void>((resolve) => void clock.after(SETTLE_MS, resolve))
    for (;;) {
      while (core.openBatches?.delaysCheckpoints === true && !this.#stopped) await pause()
      try {
        const reader = await this.#checkpointer.take()
        reader.close()
        await this.#checkpointer.cutJournal()
        if (this.#stopped) return
        core.settled(reader.header)
        return await installed.discard()
      } catch (error) {
        if (!(error instanceof EpaxosError)) return this.#member.fail(error as Error)
        if (this.#stopped) return
        await pause()
      }
    }
  }

  #inSlices(steps: Iterable<unknown>): Promise<void> {
    return inSlices(steps, this.#member.options.clock, () => {
      if (this.#stopped) throw new EpaxosError(ErrorCode.closed, 'the replica is closed')
    })
  }
}

function checkHeader({ header }: CheckpointReader, { cluster, members }: MemberIdentity): void {
  const isOurs =
    isSameClusterVersion(clusterVersionOf(header), members.clusterVersion) &&
    header.cluster === cluster &&
    header.epoch === members.epoch
  if (!isOurs)
    throw new EpaxosError(ErrorCode.malformed, 'a peer sent a checkpoint of another cluster, epoch or format')
}
