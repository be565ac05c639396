import { equalBytes } from '../../../core/base/bytes.ts'
import type { CoreHandle } from '../../../core/protocol/handle.ts'
import { rowOf } from '../../../core/protocol/membership.ts'
import {
  type AnyMessage,
  isCoreMessage,
  isInstanceMessage,
  isLogMessage,
  isNoticeMessage,
  MessageType,
} from '../../../core/protocol/messages.ts'
import type { CatchUp } from '../checkpoints/catch-up.ts'
import type { AgreedTime } from '../clients/time/agreed-time.ts'
import { WATCHED, type Watches } from '../clients/watches/watches.ts'
import type { Proposals } from '../clients/writes/proposals.ts'
import type { Incarnations } from '../identity/incarnations.ts'
import type { DropCounter } from './drop-counter.ts'
import { CATCHING_UP, YIELD_MS } from './lag-watch.ts'
import { type LongCommands, WAS_BUSY } from './long-commands.ts'
import type { MemberOptions } from './member-options.ts'
import type { MemberStateView } from './member-state.ts'
import type { Outages } from './outages.ts'
import type { PeerFrames } from './peer-frames.ts'
import type { Transfers } from './transfers.ts'
import type { Turns } from './turns.ts'

interface ReceivingParts {
  readonly options: Pick<MemberOptions, 'identity' | 'clock' | 'notices' | 'listeners'>
  readonly state: MemberStateView
  readonly core: CoreHandle
  readonly incarnations: Pick<Incarnations, 'onFrame'>
  readonly frames: Pick<PeerFrames, 'linkUp' | 'receive'>
  readonly transfers: Pick<Transfers, 'reset' | 'receive' | 'onMissing'>
  readonly time: Pick<AgreedTime, 'linked' | 'lost'>
  readonly outages: Pick<Outages, 'noticeGap'>
  readonly longCommands: Pick<LongCommands, 'awaitsQuorum' | 'heard'>
  readonly proposals: Pick<Proposals, 'proposer'>
  readonly watches: Pick<Watches, 'keep'>
  readonly drops: Pick<DropCounter, 'add'>
  readonly catchUp: Pick<CatchUp, 'down' | 'receive'> | null
  readonly turns: Pick<Turns, 'arm' | 'react' | 'yieldUntil'>
}

/** Passes the connections and messages of the peers of one epoch to the parts of a member. Peers are given by id. */
export class PeerInput {
  readonly #member: ReceivingParts

  constructor(member: ReceivingParts) {
    this.#member = member
  }

  linkUp(peer: number): void {
    const { options, core, frames, transfers, time } = this.#member
    const row = rowOf(options.identity.members, peer)
    core.advance(options.clock.now())
    core.linkUp(row)
    frames.linkUp(row)
    transfers.reset(row)
    time.linked(row)
    options.notices.linked(row, true)
    this.#member.turns.arm()
  }

  linkDown(peer: number): void {
    const { options, core, transfers, time, catchUp } = this.#member
    const row = rowOf(options.identity.members, peer)
    core.advance(options.clock.now())
    core.linkDown(row)
    transfers.reset(row)
    time.lost(row)
    options.notices.linked(row, false)
    catchUp?.down(row)
    this.#member.turns.arm()
  }

  /**
   * Called when a part of a long frame arrives. That is a sign of life: the peer's heartbeats may be queued behind that
   * frame, or be lost.
   */
  receiving(from: number): void {
    const { options, core } = this.#member
    const row = rowOf(options.identity.members, from)
    if (row >= 0) core.peers.onSignOfLife(row, options.clock.now())
  }

  /** Handles a frame from a peer of this epoch. Returns false if it is corrupt, so that its link is closed. */
  receive(from: number, bytes: Uint8Array): boolean {
    const { options, state, core, incarnations, frames, outages, longCommands } = this.#member
    incarnations.onFrame(from)
    if (!state.isRunning || state.isSuspended) return true
    if (state.isFrozen) return frames.receive(from, bytes, (row, message) => this.#handleFrozen(row, message))
    const nowMs = options.clock.now()
    if (outages.noticeGap(nowMs)) return true
    if (longCommands.awaitsQuorum) longCommands.heard(from, nowMs)
    core.advance(nowMs)
    if (!frames.receive(from, bytes, (row, message) => this.#handleMessage(row, message))) return false
    this.#member.turns.react(nowMs)
    return true
  }

  /**
   * While the epoch is ending, only notices (broadcasts outside the log) are handled. They need no journal, and a
   * member that the change removes could not repeat its notices in the next epoch.
   */
  #handleFrozen(row: number, message: AnyMessage): void {
    if (isNoticeMessage(message)) this.#member.options.notices.receive(row, message)
  }

  #handleMessage(row: number, message: AnyMessage): void {
    const { options, core, transfers, proposals, drops, catchUp } = this.#member
    if (isInstanceMessage(message)) return transfers.receive(row, message)
    if (isCoreMessage(message)) return core.receive(row, message)
    if (message.type === MessageType.batchFootprint) return core.learnFootprint(message)
    if (message.type === MessageType.batchMissing) return transfers.onMissing(row, message)
    // Output for clients is flushed only in a turn (a pass of the member's work on the event loop), so schedule one.
    this.#member.turns.arm()
    if (isNoticeMessage(message)) options.notices.receive(row, message)
    else if (message.type === MessageType.forward) {
      if (core.peers.of(row).outageMs > 0) return
      if (!proposals.proposer.held.receive(message.batch)) drops.add('malformed', 'invalid forwarded batch')
    } else if (isLogMessage(message) || message.type === MessageType.versionRequired) {
      drops.add('malformed', 'cross-epoch message on a link within one epoch')
    } else if (catchUp === null) drops.add('malformed', 'checkpoint message, but this replica keeps no checkpoints')
    else catchUp.receive(row, message)
  }

  /** Handles a broadcast of a peer. Three kinds are meant for the member itself; all others go to the listeners. */
  onNotice(from: number, bytes: Uint8Array, ageMs: number): void {
    const { options, core, watches } = this.#member
    const { identity, clock, listeners } = options
    if (equalBytes(bytes, 0, bytes.length, WATCHED, 0, WATCHED.length)) return watches.keep()
    const isCatchingUp = equalBytes(bytes, 0, bytes.length, CATCHING_UP, 0, CATCHING_UP.length)
    if (isCatchingUp) return this.#member.turns.yieldUntil(clock.now() + YIELD_MS - ageMs)
    // The peer was silent because of a long command. The adaptive failure timeout must not learn from that silence.
    const wasBusy = equalBytes(bytes, 0, bytes.length, WAS_BUSY, 0, WAS_BUSY.length)
    if (wasBusy) return core.peers.onWasBusy(rowOf(identity.members, from))
    listeners.notice.emit(from, bytes, ageMs)
  }
}
