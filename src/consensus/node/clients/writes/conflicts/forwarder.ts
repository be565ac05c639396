import { FootprintBuilder } from '../../../../../core/engine/footprint.ts'
import { KeyCounts } from '../../../../../core/engine/key-counts.ts'
import type { AnyMessage, Batch } from '../../../../../core/protocol/messages.ts'
import { MessageType } from '../../../../../core/protocol/messages.ts'
import type { ChainStep, GroupReports } from '../../../../execution/allowance.ts'
import type { ForwardListener } from '../../../../execution/batch-execution.ts'
import type { StepPosition } from '../../../../execution/chains.ts'
import { chainKey, encodeForwarded } from '../../../../execution/chains.ts'
import { groupEnd, ResultWriter } from '../../../../execution/results.ts'
import type { SessionRegistry } from '../../../../execution/sessions.ts'
import type { PartOptions } from '../../../base/turn-part.ts'
import type { QueuedBatch } from '../batches/batch-queue.ts'
import { joinBatches } from '../batches/splitting.ts'
import { awaitedPart } from '../batches/withdrawal.ts'
import type { Steering } from './steering.ts'

/** A forwarded batch must execute within this time plus {@link TIMEOUT_ROUND_TRIPS} times the longest round trip. */
const TIMEOUT_MS = 500
const TIMEOUT_ROUND_TRIPS = 4

export interface ForwarderParts {
  readonly options: Pick<PartOptions, 'maxAllowances'>
  readonly epoch: number
  readonly steering: Steering
  readonly sessions: Pick<SessionRegistry, 'ticks'>
  readonly frames: { add(messages: readonly { readonly to: number; readonly message: AnyMessage }[]): void }
  /** Returns an id that no replica has ever used, for a new sequence of forwarded batches. */
  newChain(): number
}

interface ForwarderOptions {
  /** Called before {@link executed} if the executed copy (see {@link Forwarder}) lacked some groups (requests). */
  readonly leftOut: (whole: QueuedBatch, part: QueuedBatch) => void
  /** Called when a forwarded batch has executed, with the groups of the copy that took effect. */
  readonly executed: (queued: QueuedBatch, results: Uint8Array, reports: GroupReports) => void
}

interface Forwarded {
  readonly queued: QueuedBatch
  step: ChainStep
  /** The prefix of each copy of the batch, which encodes `step`. */
  header: Batch
  /** The contents of the copies so far, from the whole batch on. Each has fewer groups than the one before. */
  readonly parts: QueuedBatch[]
}

/**
 * Sends batches to another member, the target, which proposes them. If the target fails or loses a batch, this replica
 * proposes the batch too. Each proposal of a batch is called a copy. The batches are numbered as the steps of a chain,
 * so they take effect in order and at most once. This replica builds the results from the first copy that it executes.
 */
export class Forwarder implements ForwardListener {
  /** The keys of the batches in flight. */
  readonly keys = new KeyCounts()
  /** The commands that were forwarded, and how often this replica had to propose its own copies. */
  readonly counts = { commands: 0, fallbacks: 0 }
  readonly #member: ForwarderParts
  readonly #options: ForwarderOptions
  readonly #results: ResultWriter
  /** The batches that have not executed here, in order. */
  readonly #inFlight: Forwarded[] = []
  /** The row of the member to which the batches in flight were sent; null once this replica must propose them. */
  #target: number | null = null
  /** The last step that was sent; null before the first step of a chain. */
  #last: ChainStep | null = null
  /** Idle chains expire by the replicated session clock. This is its value when the chain was last known to be open. */
  #openTicks = 0

  constructor(member: ForwarderParts, options: ForwarderOptions) {
    this.#member = member
    this.#options = options
    this.#results = new ResultWriter(member.options.maxAllowances.exceeded)
  }

  get batches(): QueuedBatch[] {
    return this.#inFlight.map(({ queued }) => queued)
  }

  get size(): number {
    return this.#inFlight.length
  }

  /** Whether a batch may be sent to this row now. While batches are in flight elsewhere, it could overtake them. */
  maySendTo(row: number): boolean {
    return this.#inFlight.length === 0 || this.#target === row
  }

  /** Forwards a batch with this many commands. Its `proposedMs` must be the current time. */
  send(row: number, queued: QueuedBatch, commands: number): void {
    const forwarded = { queued, parts: [queued], ...this.#nextStep(this.#inFlight[0]?.step) }
    this.#inFlight.push(forwarded)
    this.#target = row
    this.keys.count(queued.batch.footprint, 1)
    this.counts.commands += commands
    const { frames, epoch } = this.#member
    const batch = joinBatches([forwarded.header, queued.batch])
    frames.add([{ to: row, message: { type: MessageType.forward, epoch, batch } }])
  }

  /** @param oldest the first step that has not executed; undefined if all have */
  #nextStep(oldest: ChainStep | undefined): Pick<Forwarded, 'step' | 'header'> {
    if (this.#last === null) this.#openTicks = this.#member.sessions.ticks
    const number = (this.#last?.number ?? 0) + 1
    const step = { chain: this.#last?.chain ?? this.#member.newChain(), number, after: (oldest?.number ?? number) - 1 }
    this.#last = step
    const keys = new FootprintBuilder()
    keys.write(chainKey(step.chain))
    const header = { commands: encodeForwarded(step, this.#openTicks), footprint: keys.take() }
    return { step, header }
  }

  /** Whether this replica must propose the batches in flight itself, because their target has failed. */
  needsOwnCopies(nowMs: number): boolean {
    const [oldest] = this.#inFlight
    const target = this.#target
    if (oldest === undefined || target === null) return oldest !== undefined
    const { steering } = this.#member
    const sentMs = oldest.queued.proposedMs as number
    const isLate = nowMs - sentMs > TIMEOUT_MS + TIMEOUT_ROUND_TRIPS * steering.peers.farthestMs
    if (isLate) steering.avoid(target, nowMs)
    return isLate || !steering.accepts(target) || steering.peers.of(target).linkedMs > sentMs
  }

  /**
   * Returns copies of all batches in flight, which this replica must propose in this order. They lack the groups that
   * no client awaits, and may be empty: they still complete their steps, so that no later copy has any effect.
   */
  ownCopies(): Batch[] {
    this.#target = null
    this.counts.fallbacks++
    return this.#inFlight.map(({ header, parts }) => {
      const part = awaitedPart(parts.at(-1) as QueuedBatch)
      if (part !== parts.at(-1)) parts.push(part)
      return joinBatches([header, part.batch])
    })
  }

  /** Removes and returns the batches in flight, whose execution this replica will not see. Copies may still execute. */
  takeAll(): QueuedBatch[] {
    const { batches } = this
    for (const { batch } of batches) this.keys.count(batch.footprint, -1)
    this.#inFlight.length = 0
    this.#last = null
    return batches
  }

  beforeCopy({ chain, number }: ChainStep, position: StepPosition): ResultWriter | null {
    const oldest = this.#inFlight[0]?.step
    if (oldest?.chain !== chain || number < oldest.number) return null
    if (position === 'next') return this.#results
    this.#target = null
    if (position === 'closed') this.#restartChain()
    return null
  }

  hasWaiter(group: number): boolean {
    // Copies may have left out different groups, and which copy is executing is not known yet. So all are checked.
    return (this.#inFlight[0] as Forwarded).parts.some(({ entries }) => entries[group]?.hasWaiter)
  }

  /** Moves the batches in flight to a new chain. That is safe because no copy in the closed chain can take effect. */
  #restartChain(): void {
    this.#last = null
    let oldest: ChainStep | undefined
    for (const forwarded of this.#inFlight) {
      Object.assign(forwarded, this.#nextStep(oldest))
      oldest ??= forwarded.step
    }
  }

  afterCopy(reports: GroupReports): void {
    const { queued, parts } = this.#inFlight.shift() as Forwarded
    this.#openTicks = this.#member.sessions.ticks
    this.keys.count(queued.batch.footprint, -1)
    const results = this.#results.take()
    const part = parts.length === 1 ? queued : partWith(results, parts)
    if (part !== queued) this.#options.leftOut(queued, part)
    this.#options.executed(part, results, reports)
  }
}

/** Returns the element of `parts` that gave these results. It is recognized by its number of groups. */
function partWith(results: Uint8Array, parts: readonly QueuedBatch[]): QueuedBatch {
  let groups = 0
  for (let at = 0; at < results.length; at = groupEnd(results, at)) groups++
  return parts.find(({ entries }) => entries.length === groups) as QueuedBatch
}
