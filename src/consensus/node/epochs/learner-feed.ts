import { encodeRecords } from '../../codec/core.ts'
import { EpaxosError, ErrorCode } from '../../errors.ts'
import { contains } from '../../protocol/executed.ts'
import { type CheckpointAsk, type LogAsk, type LogMessage, MessageType, type NotYet } from '../../protocol/messages.ts'
import type { MemberRecord } from '../../protocol/records.ts'
import type { CheckpointHeader, CheckpointReader, CheckpointStore } from '../../storage/checkpoints.ts'
import { executedBy } from '../checkpoints/checkpoint-sender.ts'
import { type EpochStart, encodeEpochStart, memberWith } from '../checkpoints/epoch-start.ts'
import type { Clock } from '../clock.ts'
import { superseded } from '../member/epoch-end.ts'
import type { ExecutionListener } from '../member/member-options.ts'

/** A joiner that lacks no more than this is nearly up to date: the change of the members waits for the rest. */
const NEAR_BATCHES = 256

/** Batches that were sent and are not applied yet, and bytes that the link has not sent: what may wait on the way. */
export const WINDOW_BATCHES = 1024
const LINK_BYTES = 1 << 20

/** Beyond this the joiner is too slow for what is written meanwhile. */
const MAX_KEPT_BYTES = 256 << 20

/**
 * What was sent is sent again if the joiner gets no further for so long, or lacks something. A slow link takes its
 * time for what it has, and copies would fill it.
 */
const RESEND_MS = 5000
const GAP_MS = 250

/** A joiner that gets no nearer for so long is given up. It needs some time to load a large checkpoint. */
const STUCK_MS = 60_000

/** For so long the end of the epoch is sent again to whoever asks. */
const END_MS = 10_000

const POLL_MS = 25

export interface LearnerFeedOptions {
  readonly epoch: number
  /** The directory that learns. */
  readonly incarnation: Uint8Array
  /** Checkpoints of this replica. */
  readonly store: CheckpointStore
  readonly send: (peer: number, message: LogMessage | NotYet) => void
  readonly unsentBytes: (peer: number) => number
  readonly clock: Clock
}

interface Entry {
  readonly row: number
  readonly slot: number
  readonly commands: Uint8Array
}

/** What the joiner has loaded, and how far it is. Places count from the first entry that is kept. */
interface LearnerProgress {
  readonly peer: number
  readonly checkpoint: number
  /** Of the first batch after the checkpoint. */
  readonly first: number
  applied: number
  sent: number
  /** When it last got further, or was sent everything again, in ms. */
  sinceMs: number
}

/**
 * Teaches a replica that is to join, before it becomes a member (protocol.md §11, Joining): the joiner takes a
 * checkpoint of this one, and then every batch in the order in which it executes here. So the next epoch, in which its
 * vote may be needed at once, waits only for the rest.
 */
export class LearnerFeed implements ExecutionListener {
  /** Resolves when the joiner is nearly up to date. Rejects with an `EpaxosError`: it does not become a member now. */
  readonly caughtUp: Promise<void>
  readonly #options: LearnerFeedOptions
  readonly #entries: Entry[] = []
  #keptBytes = 0
  /** Of the first checkpoint that has everything before the entries; 0 as long as there is none. */
  #checkpoint = 0
  #progress: LearnerProgress | null = null
  /** By the number of a checkpoint: the place of the first entry that it lacks. */
  readonly #firsts = new Map<number, number>()
  /** Entries that the joiner had not applied, when it was nearest. */
  #minLag = Number.POSITIVE_INFINITY
  #end: Pick<Extract<LogMessage, { type: typeof MessageType.logEnd }>, 'start' | 'members'> | null = null
  /** When the joiner last got further, and the last part of the checkpoint that it has asked for. */
  #progressMs: number
  #chunk: Pick<CheckpointAsk, 'number' | 'chunk'> = { number: 0, chunk: 0 }
  #isCaughtUp = false
  #stopped = false
  #error: EpaxosError | null = null
  readonly #stopTimer: () => void
  #resolve: () => void = () => {}
  #reject: (error: EpaxosError) => void = () => {}

  constructor(options: LearnerFeedOptions) {
    this.#options = options
    this.caughtUp = new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
    })
    // Whoever teaches may not have come to wait for it yet.
    this.caughtUp.catch(() => {})
    this.#progressMs = options.clock.now()
    this.#stopTimer = options.clock.every(POLL_MS, () => this.#poll())
  }

  /** This checkpoint was begun after this feed was made: the joiner may come. */
  begin(checkpoint: CheckpointReader): void {
    this.#entries.splice(0, this.#firstLackingIn(checkpoint.header))
    this.#keptBytes = this.#entries.reduce((sum, { commands }) => sum + commands.length, 0)
    this.#checkpoint = checkpoint.number
    this.#progressMs = this.#options.clock.now()
  }

  /** Whether the epoch has ended: the joiner has everything, or it is on its way. */
  get hasEnded(): boolean {
    return this.#end !== null
  }

  /** Whether the directory may link with this replica, although it is no member. */
  expects(incarnation: Uint8Array): boolean {
    return this.#checkpoint > 0 && !this.#stopped && Buffer.compare(incarnation, this.#options.incarnation) === 0
  }

  executes(row: number, slot: number, commands: Uint8Array): void {
    // What comes after the end is of the next epoch.
    if (this.#stopped || this.hasEnded) return
    this.#entries.push({ row, slot, commands })
    this.#keptBytes += commands.length
    if (this.#keptBytes > MAX_KEPT_BYTES) this.stop(lost('the write rate is too high'))
  }

  skipsAhead(): void {
    if (this.hasEnded) return
    this.stop(new EpaxosError(ErrorCode.notReady, 'the replica that received the request is itself catching up'))
  }

  ends(next: EpochStart, members: readonly MemberRecord[]): void {
    if (this.#stopped || this.hasEnded) return
    if (memberWith(next.members, this.#options.incarnation) === null) {
      return this.stop(superseded())
    }
    // It may be the change of another member, which the joiner has come nearer to.
    if (!this.#isCaughtUp) this.#refuse(superseded())
    this.#end = { start: encodeEpochStart(next), members: encodeRecords(members, next.members.clusterVersion) }
    this.#progressMs = this.#options.clock.now()
    this.#sendEntries()
  }

  /** The joiner asks for a part of the checkpoint, which it gets elsewhere, or for what has executed since. */
  onRequest(peer: number, request: CheckpointAsk | LogAsk): void {
    if (request.type === MessageType.checkpointAsk) return this.#onCheckpointRequest(request)
    if (this.#stopped || !this.#follow(peer, request)) {
      return this.#options.send(peer, { type: MessageType.notYet, epoch: this.#options.epoch, percent: 0 })
    }
    this.#sendEntries()
    const { applied } = this.#progress as LearnerProgress
    if (this.#entries.length - applied > NEAR_BATCHES) return
    this.#isCaughtUp = true
    this.#resolve()
  }

  /** A link to the peer has been made. What its last one had not delivered is lost. */
  up(peer: number): void {
    const progress = this.#progress
    if (progress?.peer !== peer) return
    progress.sent = progress.applied
    this.#sendEntries()
  }

  /** Stops it, unless the joiner is nearly up to date: its change goes on then. */
  interrupt(error: EpaxosError): void {
    if (!this.#isCaughtUp) this.stop(error)
  }

  /** `why`: what keeps the joiner from becoming a member, if it is not nearly up to date yet. */
  stop(error: EpaxosError): void {
    if (this.#stopped) return
    this.#stopped = true
    this.#stopTimer()
    this.#entries.length = 0
    this.#refuse(error)
  }

  /** Why the joiner does not become a member by the change that was asked for here; null as long as it may. */
  get error(): EpaxosError | null {
    return this.#error
  }

  #refuse(error: EpaxosError): void {
    this.#error ??= error
    this.#reject(error)
  }

  #onCheckpointRequest({ number, chunk }: CheckpointAsk): void {
    if (this.#stopped) return
    // It may be gone when it is loaded.
    this.#firstAfter(number)
    if (number === this.#chunk.number && chunk <= this.#chunk.chunk) return
    this.#chunk = { number, chunk }
    this.#progressMs = this.#options.clock.now()
  }

  /** Returns whether the joiner can go on from there. */
  #follow(peer: number, { epoch, checkpoint, index: place, gap }: LogAsk): boolean {
    if (epoch !== this.#options.epoch) return false
    const before = this.#progress
    const isSame = before?.peer === peer && before.checkpoint === checkpoint
    const first = isSame ? before.first : this.#firstAfter(checkpoint)
    if (first === null || first + place > this.#entries.length) return false
    const applied = first + place
    const nowMs = this.#options.clock.now()
    const lag = this.#entries.length - applied
    if (lag < this.#minLag) this.#progressMs = nowMs
    this.#minLag = Math.min(this.#minLag, lag)
    const isFurther = isSame && applied > before.applied
    const isLost = !isFurther && (!isSame || nowMs - before.sinceMs >= (gap ? GAP_MS : RESEND_MS))
    // The end comes once more with each ask.
    const sent = isLost ? applied : Math.min(Math.max((before as LearnerProgress).sent, applied), this.#entries.length)
    const sinceMs = isFurther || isLost ? nowMs : (before as LearnerProgress).sinceMs
    this.#progress = { peer, checkpoint, first, applied, sent, sinceMs }
    return true
  }

  /** The place of the first entry that the checkpoint lacks; null if it may lack something from before the entries. */
  #firstAfter(number: number): number | null {
    const known = this.#firsts.get(number)
    if (known !== undefined) return known
    const { store } = this.#options
    if (this.#checkpoint === 0 || number < this.#checkpoint || !store.complete.includes(number)) return null
    const reader = store.read(number)
    const first = this.#firstLackingIn(reader.header)
    reader.close()
    this.#firsts.set(number, first)
    return first
  }

  #firstLackingIn(header: CheckpointHeader): number {
    const executed = executedBy(header)
    const isIn = ({ row, slot }: Entry) => contains(executed, { prefix: [], runs: [{ row, first: slot, count: 1 }] })
    const first = this.#entries.findIndex((entry) => !isIn(entry))
    return first < 0 ? this.#entries.length : first
  }

  #poll(): void {
    const isStuck = this.#options.clock.now() - this.#progressMs > (this.hasEnded ? END_MS : STUCK_MS)
    if ((this.#checkpoint > 0 || this.hasEnded) && isStuck) this.stop(lost('it is making no progress; check its log'))
    else this.#sendEntries()
  }

  /** Sends what the joiner has not got yet, as far as its link takes it. */
  #sendEntries(): void {
    const progress = this.#progress
    if (progress === null || this.#stopped) return
    const { epoch, send, unsentBytes } = this.#options
    const { peer, checkpoint, first } = progress
    const end = Math.min(this.#entries.length, progress.applied + WINDOW_BATCHES)
    for (; progress.sent < end && unsentBytes(peer) <= LINK_BYTES; progress.sent++) {
      const { row, commands } = this.#entries[progress.sent] as Entry
      const place = progress.sent - first
      send(peer, { type: MessageType.logEntry, epoch, checkpoint, index: place, row, commands })
    }
    if (this.#end === null || progress.sent !== this.#entries.length) return
    send(peer, { type: MessageType.logEnd, epoch, checkpoint, index: progress.sent - first, ...this.#end })
    progress.sent++
  }
}

function lost(error: string): EpaxosError {
  return new EpaxosError(ErrorCode.unreachable, `the learner failed to catch up: ${error}`)
}
