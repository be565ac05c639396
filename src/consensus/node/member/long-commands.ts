import type { MemberParts } from '../base/turn-part.ts'

/** Work that lasts more than this many times its CPU time (measured or estimated) means that the process was paused. */
const MAX_SLOWDOWN = 10

/** State machines meter their work in ns. */
const NS_PER_MS = 1e6

/** At most this many ms of CPU time count towards explaining a gap between two turns of the event loop. */
const MAX_CPU_MS = 2000

/** The CPU time is examined after a gap of this many ms between two turns. An idle replica has shorter gaps. */
const LONG_GAP_MS = 500

/** Reading the CPU time is a system call, so it is sampled at most once in this many ms. */
const SAMPLE_MS = 50

/** While requests are waiting, each peer sends a heartbeat more often than this, unless it is executing a command. */
const SILENT_MS = 150

/** How long peers may be assumed to still execute a long command. After this, a silent peer's link is closed. */
const MAX_WAIT_MS = 5000

/** This share of a long command, up to `MAX_COUNTED_MS`, counts against timeouts, so that they still expire. */
const COUNTED_SHARE = 0.1
const MAX_COUNTED_MS = 100

/** Even an idle peer sends a heartbeat more often than this, unless it is executing a command. */
const IDLE_SILENT_MS = 250

/** A slice of execution that takes this many ms may delay the peers too, because they execute the same commands. */
const LONG_EXECUTION_MS = 10

/** The broadcast by which a replica tells its peers that a long command was the reason for its silence. */
export const WAS_BUSY: Uint8Array = Uint8Array.of(0x42)

interface LongCommandsParts extends MemberParts {
  /** Postpones all running timeouts by this many ms. */
  readonly turns: { discount(ms: number): void }
}

/**
 * A long command blocks the event loop. This class discounts such time, which means that it postpones all timeouts by
 * as much. It discounts:
 *
 * - the time inside a long command, in which this replica could not respond to anything;
 * - a long gap between two turns in which the process used the CPU. That covers what no state machine estimates: cold
 *   code, garbage collection, a server that parses a large request, and state machines that report no work;
 * - after a long execution, the time in which a quorum is silent. Peers execute the same command, and may finish later.
 *
 * Each discount is at most {@link MAX_SLOWDOWN} times the metered work or the CPU time, so a pause or a failure is
 * still detected. A part of each command is never discounted, so a series of them cannot postpone a timeout for ever.
 * Work that only this replica does, such as a read, is not discounted while no quorum responds or the disk hangs: that
 * work is then not why requests wait.
 *
 * The clock itself is not stopped: key expiry, round trips and the age of stale reads need the real time.
 *
 * A long read runs on one replica, which its peers treat as down meanwhile. If they lack a quorum without that replica,
 * they refuse requests until the read ends.
 */
export class LongCommands {
  /**
   * True from a long command until the event loop has polled for I/O. No command starts meanwhile, so that results,
   * heartbeats and pongs are sent between any two long commands.
   */
  isYielding = false
  /** Until when the peers may be executing a long command, in ms; 0 once that time has passed. */
  waitsUntilMs = 0
  /** When the member was last active, in ms. The time since then is the current gap. */
  awakeMs = 0
  /** Before this time in ms, {@link wake} would only set {@link awakeMs}, so a caller may do that instead. */
  quietUntilMs = 0
  readonly #member: LongCommandsParts
  readonly #quorumPeers: number
  /** The time up to which discounts have been granted, in ms, so that no period is discounted twice. */
  #accountedMs = 0
  /** When a quorum was last heard, in ms, and the peers that were heard since. */
  #quorumMs = 0
  readonly #heard = new Set<number>()
  /** When local work (which only this replica does) began, if no quorum has been heard since; otherwise null. */
  #unheardSinceMs: number | null = null
  /** Whether a quorum has stayed silent since {@link #unheardSinceMs}, although its heartbeats would have been read. */
  #isCutOff = false
  #isExecuting = false
  /** Whether the current gap contains a long execution of committed commands, and not only local work. */
  #hasExecuted = false
  /** How much of the current gap is explained by work, in ms. */
  #explainedMs = 0
  /** The part of the current gap before its first long command. The CPU time of that command does not explain it. */
  #idleMs = 0
  /** When the CPU time was last sampled, and its value, in ms. */
  #sampledMs = 0
  #sampledCpuMs = 0

  constructor(member: LongCommandsParts) {
    this.#member = member
    this.#quorumPeers = member.core.quorums.slow - 1
  }

  /** Called when the member starts to run. No earlier time counts as a gap. */
  start(nowMs: number): void {
    this.awakeMs = nowMs
    this.#sample(nowMs)
  }

  /** Called before each turn, frame or poll. Discounts the gap as far as CPU time explains it, and returns the rest. */
  wake(nowMs: number): number {
    const gapMs = nowMs - this.awakeMs
    const creditMs = gapMs < LONG_GAP_MS ? 0 : this.#cpuCreditMs - this.#explainedMs
    if (creditMs > 0) this.#discount(gapMs - this.#idleMs - this.#explainedMs, creditMs, nowMs)
    const pausedMs = gapMs - this.#explainedMs
    this.awakeMs = nowMs
    this.#explainedMs = this.#idleMs = 0
    this.#hasExecuted = false
    if (nowMs - this.#sampledMs >= SAMPLE_MS) this.#sample(nowMs)
    return pausedMs
  }

  /** Discounts a pause of the process too short for clients to fail over, so that requests in progress can complete. */
  discountPause(ms: number): void {
    this.#member.turns.discount(ms - Math.min(COUNTED_SHARE * ms, MAX_COUNTED_MS))
  }

  #sample(nowMs: number): void {
    this.#sampledMs = nowMs
    this.quietUntilMs = nowMs + SAMPLE_MS
    this.#sampledCpuMs = this.#member.options.clock.cpu?.() ?? 0
  }

  /** The longest gap that the CPU time of the current one explains, in ms. */
  get #cpuCreditMs(): number {
    // The sample is a little older than the gap, and the process may have been busy in between.
    const cpuMs = (this.#member.options.clock.cpu?.() ?? 0) - this.#sampledCpuMs - (this.awakeMs - this.#sampledMs)
    return MAX_SLOWDOWN * Math.min(cpuMs, MAX_CPU_MS)
  }

  /** Whether {@link heard} must be called. */
  get awaitsQuorum(): boolean {
    return this.waitsUntilMs > 0 || this.#unheardSinceMs !== null
  }

  beforeExecution(): void {
    this.#isExecuting = true
  }

  afterExecution(tookMs: number): void {
    this.#isExecuting = false
    if (tookMs < LONG_EXECUTION_MS) return
    this.#hasExecuted = true
    this.quietUntilMs = 0
  }

  /** Discounts as much of `tookMs` as `creditMs` allows. The rest of the credit is for peers that take longer. */
  #discount(tookMs: number, creditMs: number, nowMs: number): void {
    const { core, turns } = this.#member
    const explainedMs = Math.min(Math.max(0, tookMs), creditMs)
    // The messages that a request waits for arrive only when the event loop polls for I/O. So `COUNTED_SHARE` applies
    // only to the first long command after each poll.
    const isFirst = this.#explainedMs === 0 && !this.isYielding
    const countedMs = isFirst ? Math.min(COUNTED_SHARE * explainedMs, MAX_COUNTED_MS) : 0
    if (isFirst) this.#yield()
    this.#explainedMs += explainedMs
    const isLocal = !this.#isExecuting && !this.#hasExecuted
    // Without a quorum or a disk, local work is not discounted. Only the wait for peers that may still execute is.
    if (isLocal && (this.#isCutOff || core.isDiskHung)) this.discountSilence(nowMs)
    else turns.discount(explainedMs - countedMs)
    // Otherwise the core would mistake this time for a pause, and restart its timeouts for the peers and the disk.
    if (isLocal && tookMs <= creditMs) core.worked(explainedMs, nowMs)
    this.#accountedMs = nowMs
    if (this.#quorumPeers === 0) return
    if (isLocal) return this.#listenForQuorum(nowMs - explainedMs, nowMs)
    this.#quorumMs = nowMs
    this.#heard.clear()
    this.waitsUntilMs = Math.max(this.waitsUntilMs, nowMs + Math.min(creditMs - explainedMs, MAX_WAIT_MS))
  }

  /** Sets {@link #isCutOff} unless the next poll for I/O delivers what a quorum has sent during the local work. */
  #listenForQuorum(startMs: number, endMs: number): void {
    if (!this.awaitsQuorum) this.#heard.clear()
    this.#unheardSinceMs ??= startMs
    const sinceMs = this.#unheardSinceMs
    if (endMs - sinceMs < IDLE_SILENT_MS) return
    this.#afterPoll(() => {
      if (this.#unheardSinceMs === sinceMs) this.#isCutOff = true
    })
  }

  #yield(): void {
    this.isYielding = true
    this.#afterPoll(() => {
      this.isYielding = false
      this.#member.arm()
    })
  }

  #afterPoll(action: () => void): void {
    const { clock } = this.#member.options
    // One `soon` is not enough: if the caller runs in an I/O callback, it runs before the next poll for I/O.
    clock.soon(() => clock.soon(action))
  }

  /** Called when a long command has ended. `work` is the state machine's estimate of its CPU time, in ns. */
  ended(work: number, startMs: number): void {
    const nowMs = this.#member.options.clock.now()
    if (this.#explainedMs === 0) this.#idleMs = Math.max(0, startMs - this.awakeMs)
    this.#discount(nowMs - Math.max(startMs, this.#accountedMs), (MAX_SLOWDOWN * work) / NS_PER_MS, nowMs)
    this.quietUntilMs = 0
    if (!this.isYielding) this.#yield()
  }

  /** Called for each frame from a peer while {@link awaitsQuorum} is true. */
  heard(peer: number, nowMs: number): void {
    if (this.#heard.add(peer).size < this.#quorumPeers) return
    this.discountSilence(nowMs)
    this.#heard.clear()
    this.#quorumMs = nowMs
    this.#unheardSinceMs = null
    this.#isCutOff = false
  }

  /** Discounts the time for which a quorum has been silent. Call it before any timeout is checked. */
  discountSilence(nowMs: number): void {
    if (this.waitsUntilMs === 0) return
    const silentMs = Math.min(nowMs, this.waitsUntilMs) - Math.max(this.#accountedMs, this.#quorumMs + SILENT_MS)
    if (silentMs > 0) this.#member.turns.discount(silentMs)
    this.#accountedMs = nowMs
    if (nowMs >= this.waitsUntilMs) this.waitsUntilMs = 0
  }
}
