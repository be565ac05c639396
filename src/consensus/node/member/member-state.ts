import type { NotReady } from '../base/not-ready.ts'

/** A `closing` member still runs, for the requests in flight. One that has `ended` makes way for the next epoch. */
type MemberPhase = 'replaying' | 'running' | 'closing' | 'ended' | 'closed' | 'failed'

type MemberEvent = 'run' | 'close' | 'halt' | 'fail'

/** The phase that each event leads to. An event that is not listed leaves the phase as it is. */
const TRANSITIONS: Record<MemberPhase, Partial<Record<MemberEvent, MemberPhase>>> = {
  replaying: { run: 'running', close: 'closed', halt: 'ended', fail: 'failed' },
  running: { close: 'closing', halt: 'ended', fail: 'failed' },
  closing: { halt: 'closed', fail: 'failed' },
  ended: { close: 'closed', fail: 'failed' },
  closed: { fail: 'failed' },
  failed: {},
}

export const CHANGING: NotReady = { kind: 'changing', text: 'a membership change is in progress' }
const CLOSED: NotReady = { kind: 'closed', text: 'the replica is shutting down' }

const REASONS: Record<MemberPhase, NotReady | null> = {
  replaying: { kind: 'replaying', text: 'the journal is being replayed' },
  running: null,
  closing: CLOSED,
  ended: CHANGING,
  closed: CLOSED,
  failed: { kind: 'failed', text: 'the replica has failed' },
}

/** The phase of a member. Only the member changes it, except that the disk space monitor sets {@link isSuspended}. */
export class MemberState {
  phase: MemberPhase = 'replaying'
  /** Whether the phase is `running` or `closing`. It is a field, not a getter, because every request reads it. */
  isRunning = false
  /** Why the phase admits no requests; null if it does. */
  notReady = REASONS.replaying
  /** True while the disk is full, in any phase: nothing is received, sent or started, as if the process were paused. */
  isSuspended = false
  /** Like {@link isSuspended}, but because the epoch is ending. Both may be set, and each ends by itself. */
  isFrozen = false

  on(event: MemberEvent): void {
    this.phase = TRANSITIONS[this.phase][event] ?? this.phase
    this.isRunning = this.phase === 'running' || this.phase === 'closing'
    this.notReady = REASONS[this.phase]
  }
}

export type MemberStateView = Readonly<Omit<MemberState, 'on'>>
