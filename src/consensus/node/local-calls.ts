import { CommandError, ErrorCode } from '../base/errors.ts'
import { assertBytes, built } from '../execution/arguments.ts'
import { encodeGroup, type GroupOptions } from '../execution/groups.ts'
import { onlyResult } from '../execution/results.ts'
import type { WatchPoll } from '../execution/watch.ts'
import { type Clock, pause, realClock } from './base/clock.ts'
import type { GroupResponse, Requests, Stream } from './base/requests.ts'
import { CallQueue } from './call-queue.ts'

/** The promise API for an application that embeds a replica: each call submits one command and returns its result. */
export abstract class LocalCalls {
  readonly #writes: CallQueue
  readonly #reads: CallQueue

  constructor(
    { requestTimeoutMs, ordered }: { readonly requestTimeoutMs: number; readonly ordered: boolean },
    clock: Clock,
  ) {
    const options = { replica: this, clock, requestTimeoutMs, hasEnded: () => this.hasEnded }
    this.#writes = new CallQueue({ ...options, consistency: 'log', isOrdered: ordered })
    this.#reads = new CallQueue({ ...options, consistency: 'linearizable', isOrdered: false })
  }

  abstract readonly notReady: string | null

  /** Whether the replica will never be ready again. */
  protected abstract readonly hasEnded: boolean

  abstract openStream(): Stream | null

  abstract read(...request: Parameters<Requests['read']>): void

  /**
   * Proposes one command and resolves with its result after it has executed on this replica. While the replica is not
   * ready, as during a membership change, the call waits, up to the request timeout. Concurrent calls take effect in
   * any order, unless the replica has the option `ordered`. With a session, the command is applied exactly once,
   * however often and on whichever replica it is proposed.
   *
   * Rejects with a `CommandError` whose outcome is `refused` (this attempt was not applied) or `unknown` (the command
   * may have been applied, or may still be). `session_expired` and `busy` from the session are `unknown`, because
   * another copy of the request may have been applied.
   */
  async propose(command: Uint8Array, session?: GroupOptions): Promise<Uint8Array> {
    const group = built(() => {
      assertBytes(command)
      // Encoding copies the command, so the caller may reuse its buffer.
      return encodeGroup([command], session)
    })
    return await this.request(group, 'log')
  }

  /** Sends a group of one command, and resolves with its result. Waits and rejects like {@link propose}. */
  protected request(group: Uint8Array, consistency: 'log' | 'linearizable'): Promise<Uint8Array> {
    return (consistency === 'log' ? this.#writes : this.#reads).call(group)
  }
}

/** The retry interval of a watch while the replica is not ready. */
const RETRY_MS = 100

/** Returns the function with which a watch polls one replica. The watch waits while the replica is not ready. */
export function askReplica(replica: Pick<Requests, 'read'>, clock = realClock): WatchPoll {
  return async (group, isOpen) => {
    while (isOpen()) {
      const response = await new Promise<Uint8Array | Exclude<GroupResponse, { outcome: 'done' }>>((resolve) => {
        // The results are only valid until this callback returns.
        replica.read(group, 'stale', (given) =>
          resolve(given.outcome === 'done' ? onlyResult(given.results).slice() : given),
        )
      })
      if (response instanceof Uint8Array) return response
      if (response.code !== ErrorCode.notReady)
        throw new CommandError(response.code, response.outcome, response.message)
      await pause(clock, RETRY_MS)
    }
    return null
  }
}
