import { type Clock, pause } from '../../base/clock.ts'

/** The default time limit of a drain. */
export const DRAIN_TIMEOUT_MS = 15_000

/**
 * A replica drains by moving its clients elsewhere before it stops. This is the time that proxies and Redis Sentinel
 * clients get to notice the drain. A client that disconnects within this time may still reconnect to this replica.
 */
export const ANNOUNCE_MS = 2000

const LAST_STAGE_MS = 500
const POLL_MS = 20

/**
 * A busy replica may suspect its peers for a moment. So only this many consecutive polls prove that no other member is
 * left to take the clients.
 */
const ALONE_POLLS = 8

/**
 * What the ports (the replica's servers for clients) do in each stage of a drain:
 *
 * - `announce`: serve everything, because a client would only reconnect to this replica.
 * - `workers`: close the connection of a job queue's worker when it asks for its next job. Other connections stay open,
 *   because a running job may need them.
 * - `idle`: close idle connections, whose clients usually notice that before their next request.
 * - `busy`: close each connection between two requests.
 * - `all`: close each connection once its commands in progress have their replies.
 * - `put-backs`: put back the elements that were popped for clients that left before the reply. Without that,
 *   acknowledged jobs would be lost.
 *
 * Heartbeats report a draining replica as refusing writes, although it still serves them. So no Sentinel names that
 * replica as the master, and no member forwards writes to it.
 */
export type DrainStage = 'announce' | 'workers' | 'idle' | 'busy' | 'all' | 'put-backs'

/** A stage takes at most `maxMs`, and leaves `restMs` of the time limit to the later ones. */
const STAGES: readonly { stage: DrainStage; maxMs?: number; restMs: number }[] = [
  { stage: 'announce', maxMs: ANNOUNCE_MS, restMs: 1000 },
  { stage: 'workers', restMs: 1000 },
  { stage: 'idle', maxMs: 1000, restMs: 750 },
  { stage: 'busy', restMs: LAST_STAGE_MS },
  { stage: 'all', restMs: 0 },
]

export interface DrainingPort {
  /** Begins a stage. The returned function is polled: it continues the stage, and returns whether that is complete. */
  beginDrain(stage: DrainStage): () => boolean
}

/** Moves the clients of a replica's ports to other replicas, before the replica closes. */
export class Drain {
  readonly ports: Set<DrainingPort> = new Set()
  hasBegun = false

  /**
   * @param hasSuccessor whether another member can take the clients; if not, the drain skips ahead to the stage `all`
   * @param isMember whether the replica is still running as a member, so that its put-backs can finish
   */
  async run(timeoutMs: number, clock: Clock, hasSuccessor: () => boolean, isMember: () => boolean): Promise<void> {
    this.hasBegun = true
    const limitMs = clock.now() + timeoutMs
    let endMs = limitMs
    let alone = 0
    for (const { stage, maxMs = timeoutMs, restMs } of STAGES) {
      const stageEndMs = clock.now() + maxMs
      const polls = [...this.ports].map((port) => port.beginDrain(stage))
      while (polls.map((poll) => poll()).includes(false)) {
        alone = hasSuccessor() ? 0 : alone + 1
        if (alone >= ALONE_POLLS) endMs = Math.min(endMs, clock.now() + LAST_STAGE_MS)
        if (clock.now() >= Math.min(stageEndMs, endMs - restMs)) break
        await pause(clock, POLL_MS)
      }
    }
    const polls = [...this.ports].map((port) => port.beginDrain('put-backs'))
    while (!polls.every((poll) => poll()) && isMember() && clock.now() < limitMs) await pause(clock, POLL_MS)
  }
}
