import { decodeImage } from '../../codec/image.ts'
import { MAX_RUNS } from '../../codec/limits.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import type { IncrementalRestore } from '../../execution/machine.ts'
import { clusterVersionOf, isSameClusterVersion } from '../../protocol/cluster-version.ts'
import { coarse, contains, type Executed, plus } from '../../protocol/executed.ts'
import type { MemberInfo } from '../../protocol/membership.ts'
import { type CheckpointAsk, type CheckpointMessage, MessageType } from '../../protocol/messages.ts'
import type { CheckpointReader, CheckpointReceiver, CheckpointStore } from '../../storage/checkpoints.ts'
import type { MemberIdentity } from '../../transport/transport.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import { CheckpointFetcher } from './checkpoint-fetcher.ts'
import { CheckpointGiver, executedBy } from './checkpoint-giver.ts'
import type { Checkpointer } from './checkpointer.ts'
import { inSlices } from './slices.ts'

/** A peer has forgotten what this replica lacks for so long: until then another peer may tell it. */
const BEHIND_MS = 1000

/** Until the next try of a checkpoint that failed, or that another install ended. */
const SETTLE_MS = 100

export interface CatchUpOptions extends PartOptions {
  readonly store: CheckpointStore
  readonly checkpointer: Checkpointer
  readonly frames: {
    add(messages: readonly { readonly to: number; readonly message: CheckpointMessage }[]): void
    unsentBytes(row: number): number
  }
  readonly listener: { asked(peer: number, ask: CheckpointAsk): void; jumps(): void }
  readonly readiness: { restart(): void }
  readonly watches: { restart(): void }
  readonly proposals: { executedElsewhere(slot: number): void }
}

/**
 * Catching up by checkpoints (protocol.md §10): gives those of this replica to peers, and fetches and installs one of a
 * peer when what this replica lacks is forgotten elsewhere. Meanwhile this replica votes, and executes nothing: so the
 * checkpoint still contains what has executed here when it is whole.
 */
export class CatchUp implements TurnPart {
  readonly #options: CatchUpOptions
  readonly #giver: CheckpointGiver
  readonly #fetcher: CheckpointFetcher
  /** Peers have asked for something that was not sent yet: turns call it. */
  hasWork = false
  #stopped = false
  #overtaken = false
  #installed = 0
  /** Since when it is behind, in ms; null if it is not. */
  #behindMs: number | null = null

  constructor(options: CatchUpOptions) {
    const { core, identity, store, logger, frames, checkpointer, arm } = options
    const { epoch, members } = identity.members
    this.#options = options
    const send = (to: number, message: CheckpointMessage) => {
      frames.add([{ to, message }])
      arm()
    }
    this.#giver = new CheckpointGiver({
      ...{ store, epoch, logger, send, unsentBytes: (row) => frames.unsentBytes(row), arm },
      wanted: (row, by) => {
        // A new one is of use if it would contain that.
        const isUseful = contains(this.#executed, by)
        core.refusedCheckpoint(row, !isUseful)
        return checkpointer.neededByPeer(isUseful)
      },
    })
    this.#fetcher = new CheckpointFetcher({
      ...{ store, epoch, logger, send, failed: options.failed },
      givers: () => core.peersWithCheckpoint.filter((row) => core.alive(row)),
      needed: (row) => {
        const lacking = core.lackingFrom(row)
        return lacking === null ? null : { lacking, executed: coarse(this.#executed, MAX_RUNS) }
      },
      // It contains what has executed here, and something that is lacking: what is installed already does not.
      isUseful: (header) => {
        const there = executedBy(header)
        const lacking = core.peersWithCheckpoint.flatMap((row) => core.lackingFrom(row) ?? [])
        return lacking.some((instance) => contains(there, plus(this.#executed, instance)))
      },
      hasSpace: options.hasSpace,
      idOf: (row) => (members[row] as MemberInfo).id,
      install: (checkpoint) => this.#install(checkpoint),
    })
  }

  /** Why this replica answers no client, while its execution is held. */
  get reason(): string {
    return `behind: ${this.#fetcher.waitsFor ?? 'a checkpoint is needed'}`
  }

  get dueMs(): number {
    return this.#giver.busy || this.#options.executor.paused ? 0 : Number.POSITIVE_INFINITY
  }

  get numbers() {
    const { progress } = this.#fetcher
    const { givenBytes, notYet } = this.#giver
    const { receivedBytes = 0, bytes = 0, remainingMs = null } = progress ?? {}
    return {
      ...{ checkpointsInstalled: this.#installed, checkpointGivenBytes: givenBytes, checkpointsNotYet: notYet },
      ...{ fetchedBytes: receivedBytes, fetchBytes: bytes, fetchRemainingMs: remainingMs ?? 0 },
    }
  }

  receive(row: number, message: CheckpointMessage): void {
    if (message.type === MessageType.checkpointAsk) this.#give(row, message)
    else this.#fetcher.receive(row, message)
  }

  #give(row: number, ask: CheckpointAsk): void {
    const { identity, listener } = this.#options
    listener.asked((identity.members.members[row] as MemberInfo).id, ask)
    this.#giver.receive(row, ask, plus(ask.executed, ask.lacking), this.#options.clock.now())
    this.hasWork = this.#giver.busy
  }

  /** The link to the peer has closed. */
  down(row: number): void {
    this.#fetcher.down(row)
  }

  /** After the frames of a turn: what is given to peers leaves with the next one. */
  background(): void {
    this.#giver.background()
    this.hasWork = this.#giver.busy
  }

  poll(nowMs: number): void {
    const { executor } = this.#options
    this.#giver.poll(nowMs)
    const isBehind = this.#isBehind
    if (isBehind) this.#hold(true)
    // What has executed is part of what is asked for, so a component that has begun comes to its end first.
    if (!executor.paused || !executor.betweenComponents) return
    this.#fetcher.poll(nowMs, isBehind)
    if (!this.#fetcher.active) this.#hold(false)
  }

  /** Nothing is executed from now on, or it goes on. */
  #hold(held: boolean): void {
    const { executor, readiness, listener, arm } = this.#options
    if (executor.paused === held) return
    executor.paused = held
    if (!held) return arm()
    readiness.restart()
    listener.jumps()
  }

  /** Its peers are in a later epoch: nothing of this one is fetched any more. */
  overtake(): void {
    this.#overtaken = true
  }

  stop(): void {
    this.#stopped = true
    this.#giver.stop()
  }

  get #isBehind(): boolean {
    const nowMs = this.#options.clock.now()
    if (this.#options.executor.closed || this.#overtaken) return false
    if (this.#options.core.peersWithCheckpoint.length === 0) this.#behindMs = null
    else this.#behindMs ??= nowMs
    return this.#behindMs !== null && nowMs - this.#behindMs >= BEHIND_MS
  }

  get #executed(): Executed {
    return this.#options.core.executed.runs
  }

  async #install(checkpoint: CheckpointReceiver): Promise<void> {
    const reader = checkpoint.read()
    try {
      await this.#takeOver(reader)
    } finally {
      reader.close()
    }
    this.#installed++
    this.#hold(false)
    void this.#settle(checkpoint)
  }

  async #takeOver(reader: CheckpointReader): Promise<void> {
    const { executor, identity, checkpointer, failed, arm } = this.#options
    checkHeader(reader, identity)
    const read = executor.beginRestore((section) => reader.chunks(section))
    await this.#inSlices(decodeImage(reader.chunks('core'), identity.members))
    await this.#inSlices(read.steps)
    // What is being written is as of before.
    checkpointer.stop()
    try {
      this.#replace(reader, read)
    } catch (error) {
      // Half of it may be replaced. Nothing of that is durable: a restart leads back to where it was.
      failed(error as Error)
      throw new EpaxosError(ErrorCode.closed, 'the replica has failed')
    }
    arm()
  }

  #replace(reader: CheckpointReader, read: IncrementalRestore): void {
    const { core, identity, proposals, watches } = this.#options
    const installed = core.install(decodeImage(reader.chunks('core'), identity.members))
    read.finish()
    watches.restart()
    for (const slot of installed.executedElsewhere) proposals.executedElsewhere(slot)
  }

  /**
   * Takes a checkpoint of what was installed; tries until there is one. That of the peer stays until then, because a
   * restart leads back to where this replica was before.
   */
  async #settle(installed: CheckpointReceiver): Promise<void> {
    const { core, checkpointer, clock, failed } = this.#options
    for (;;) {
      try {
        const reader = await checkpointer.take()
        checkpointer.cutJournal()
        core.settled(reader.header)
        reader.close()
        return await installed.discard()
      } catch (error) {
        if (!(error instanceof EpaxosError)) return failed(error as Error)
        if (this.#stopped) return
        await new Promise<void>((resolve) => void clock.after(SETTLE_MS, resolve))
      }
    }
  }

  #inSlices(steps: Iterable<unknown>): Promise<void> {
    return inSlices(steps, this.#options.clock, () => {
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
    throw new EpaxosError(ErrorCode.malformed, 'a peer gave a checkpoint of another cluster, epoch or format')
}
