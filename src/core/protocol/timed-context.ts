import { CALM_BYTES } from './calm.ts'
import { Context } from './context.ts'
import { truncate } from './floor.ts'
import { isIdle, sendHeartbeats, suspect } from './heartbeat.ts'
import { checkOpenInstances, expireTimeouts, onPeerDown, retryAfterReconnect } from './liveness.ts'
import type { Peer } from './peers.ts'
import type { Votes } from './quorums.ts'
import { followRows } from './ranges.ts'
import { checkOpenReads, probePeer } from './reads.ts'

/**
 * The core's inputs about time and links: when its timers run, and which peers it waits for. They affect only latency
 * and liveness. The protocol is safe whenever a timer fires, and whichever peer is suspected.
 */
export class TimedContext extends Context {
  #tickedMs = 0

  /**
   * Advances the time, which never goes backwards. Call it before reporting a message or a durable write. It runs no
   * timers, so that no peer is suspected before its pending messages have been read.
   */
  advance(nowMs: number): void {
    if (nowMs > this.nowMs) this.nowMs = nowMs
  }

  /**
   * Runs the timers that are due. Call it in every turn, and at {@link dueMs}. Most calls do nothing, because a busy
   * replica has many turns per ms.
   */
  tick(nowMs: number): void {
    this.nowMs = Math.max(nowMs, this.nowMs)
    const pausedMs = this.nowMs - this.#tickedMs
    this.#tickedMs = this.nowMs
    // This process was paused. Its peers were not silent, nor was its disk slow: their events have yet to be read.
    if (pausedMs > this.timing.suspectMs) {
      this.peers.resetSilence(this.nowMs)
      this.disk.sinceMs = this.nowMs
    }
    if (this.nowMs < Math.min(this.calmUntilMs, this.heartbeatMs)) {
      if (this.timedAttempts.size > 0) expireTimeouts(this)
      return
    }
    this.calmUntilMs = 0
    if (this.timedAttempts.size === 0 && this.nowMs < Math.min(this.nextCheckMs, this.heartbeatMs)) return
    for (const { id } of suspect(this)) onPeerDown(this, id, true)
    if (!this.bootstrapped) return
    sendHeartbeats(this)
    followRows(this)
    truncate(this)
    // No instance can be finished while the disk is hung.
    if (this.isDiskHung) return
    checkOpenInstances(this)
    checkOpenReads(this)
  }

  /** Notes that the last `ms` were spent on work, so that the next {@link tick} does not take them for a pause. */
  worked(ms: number, nowMs: number): void {
    this.advance(nowMs)
    this.#tickedMs = Math.min(this.#tickedMs + ms, this.nowMs)
  }

  /** Takes `ms` out of the silence of the peers and the duration of the current write: long commands took that time. */
  discount(ms: number, nowMs: number): void {
    this.nowMs = Math.max(this.nowMs, nowMs)
    this.disk.sinceMs = Math.min(this.disk.sinceMs + ms, this.nowMs)
    for (const peer of this.peers.others) peer.lastReceivedMs = Math.min(peer.lastReceivedMs + ms, this.nowMs)
  }

  /** Whether a {@link tick} at this time would send heartbeats, or check the peers and the open instances. */
  isCheckDue(nowMs: number): boolean {
    return nowMs >= Math.max(this.nextCheckMs, this.calmUntilMs) || nowMs >= this.heartbeatMs
  }

  /** Begins the calm state (calm.ts), if nothing is open and all peers are up. Call it only before a sleep. */
  beginCalm(): void {
    if (this.calmUntilMs > 0 || !this.bootstrapped || this.peers.live < this.quorums.replicas || !isIdle(this)) return
    this.calmUntilMs = this.#timersMs
    this.calmBytes = CALM_BYTES
  }

  endCalm(): void {
    this.calmUntilMs = 0
  }

  /**
   * When the next tick is needed, in ms, unless something happens first. It is 0 while anything is open, which requires
   * a tick every few ms, unless the core is calm.
   */
  get dueMs(): number {
    if (this.calmUntilMs > 0) return Math.min(this.calmUntilMs, this.heartbeatMs, this.lazyFlushMs)
    return this.bootstrapped && isIdle(this) ? Math.min(this.#timersMs, this.lazyFlushMs) : 0
  }

  /** When the next heartbeat or suspicion is due, in ms. */
  get #timersMs(): number {
    let earliest = this.heartbeatMs
    for (const { alive, lastReceivedMs, suspicionTimeout } of this.peers.others) {
      if (alive) earliest = Math.min(earliest, lastReceivedMs + suspicionTimeout.ms)
    }
    return earliest
  }

  /**
   * A deadline that may be earlier than the next regular tick, in ms, or 0 for none. It ends the brief wait of a fast
   * commit for the rest of a wide quorum.
   */
  get briefMs(): number {
    return this.timedAttempts.size > 0 ? this.firstBriefMs : 0
  }

  /** The moving average of the time that a write takes to become durable, in ms. */
  get writeMs(): number {
    return this.disk.averageMs
  }

  /** Notes that a suspected peer has sent a message on its link, and so was up all along. */
  protected endSuspicion(peer: Peer): void {
    peer.alive = true
    this.counts.falseSuspicions++
    peer.suspicionTimeout.onFalseSuspicion(this.nowMs - peer.lastReceivedMs)
    retryAfterReconnect(this)
  }

  linkUp(peer: number): void {
    const p = this.peers.of(peer)
    const isBack = !p.alive
    if (!p.linked) p.linkedMs = this.nowMs
    p.roundTrips = 0
    p.linked = true
    p.alive = true
    p.lastReceivedMs = this.nowMs
    p.sentMs = 0
    p.outageMs = 0
    p.checkpointRefusals = 0
    if (isBack) retryAfterReconnect(this)
    // A heartbeat goes first, because it tells the peer which slots to accept in later messages (ranges.ts).
    this.heartbeatMs = Math.min(this.heartbeatMs, this.nowMs)
    probePeer(this, peer)
  }

  linkDown(peer: number): void {
    const p = this.peers.of(peer)
    p.linked = false
    this.calmUntilMs = 0
    p.transfers = []
    p.suspicionTimeout.reset()
    if (!p.alive) return
    p.alive = false
    onPeerDown(this, peer, false)
  }

  /** Sets the peers whose links are congested. Messages that may still be in flight to them are not resent. */
  linksCongested(peers: Votes): void {
    this.peers.congested = peers
  }
}
