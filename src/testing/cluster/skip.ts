/**
 * Skips the virtual time in which nothing is due. To the replicas, each jump is a pause of all processes, from which
 * they recover by themselves.
 */
import type { StateMachine } from '../../consensus/execution/machine.ts'
import type { DemandTime } from './demand-time.ts'
import { START_MS } from './process-clock.ts'

/** A jump ends this long before the next event, so that the replicas are ready for it. */
const LEAD_MS = 1000

/** Followers need this much longer, and should be ready at the end. */
const FOLLOWER_MS = 3000

/** Time jumps only after the states have not changed for this long, so that calls in flight can end. */
const QUIET_MS = 500

/** What is still due after this time without a change cannot run now: it lacks a quorum or room, for example. */
const STUCK_MS = 4000

const STEP_MS = 50

/** @param machines returns the machines that say what is due */
export async function skipTime(time: DemandTime, ms: number, machines: () => readonly StateMachine[]): Promise<void> {
  let [before, changedMs] = ['', time.now]
  for (const endMs = time.now + ms; time.now < endMs; await time.pass(Math.min(STEP_MS, endMs - time.now))) {
    const state = `${time.nextWakeMs} ${machines().map(({ checksums }) => checksums?.stateSum())}`
    if (state !== before) [before, changedMs] = [state, time.now]
    if (time.now - changedMs < QUIET_MS) continue
    const afterMs = time.now - changedMs < STUCK_MS ? 0 : START_MS + time.now - STUCK_MS
    const dueMs = Math.min(...machines().map((machine) => nextDueMs(machine, afterMs))) - START_MS
    const jumpMs = Math.min(dueMs, time.nextWakeMs, endMs - FOLLOWER_MS) - LEAD_MS - time.now
    if (jumpMs < LEAD_MS) continue
    time.jump(jumpMs)
    changedMs = time.now
  }
}

/** The earliest time of a timer or an expiry that is later than `afterMs`, in ms since 1970; or infinity. */
function nextDueMs({ keyspace, timestamps }: StateMachine, afterMs: number): number {
  let nextMs = Number.POSITIVE_INFINITY
  const note = (_: number, atMs = nextMs) => {
    if (atMs > afterMs) nextMs = Math.min(nextMs, atMs)
    return false
  }
  note(0, timestamps?.expiries?.nextMs)
  for (const _ of keyspace?.timers?.due(() => nextMs - 1, '', note) ?? []);
  return nextMs
}
