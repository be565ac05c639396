import { setTimeout as pause } from 'node:timers/promises'
import { CommandError, ErrorCode } from '../errors.ts'
import { assertBytes, built } from '../execution/arguments.ts'
import { encodeGroup, type GroupOptions } from '../execution/groups.ts'
import { onlyResult } from '../execution/results.ts'
import type { WatchPoll } from '../execution/watch.ts'
import type { Consistency, GroupResponse, Requests } from './requests.ts'

/** The commands of a program that has a replica in its own process: each call is one command, and gives its result. */
export abstract class LocalCalls {
  readonly #requestTimeoutMs: number
  #wasReady = false
  #firstReady: Promise<void> | null = null

  constructor(requestTimeoutMs: number) {
    this.#requestTimeoutMs = requestTimeoutMs
  }

  /** Resolves when the replica answers clients; rejects if it ends before. */
  abstract ready(): Promise<void>

  abstract read(...request: Parameters<Requests['read']>): void

  /**
   * Proposes one command and resolves with its result, after its execution here. Before the replica was ready for the
   * first time, the command waits for that, for the request timeout at most. With a session the command is done
   * once, however often and at whichever replica it is proposed. Rejects with a `CommandError`: `refused`, this try is
   * certainly not done; `unknown`, it may be done. `session_expired` and `busy` from the session are unknown: another
   * copy of the request may be done.
   */
  async propose(command: Uint8Array, session?: GroupOptions): Promise<Uint8Array> {
    const group = built(() => {
      assertBytes(command)
      // A copy: the caller may change the command meanwhile.
      return encodeGroup([command], session)
    })
    return await this.request(group, 'log')
  }

  /** Sends a group of one command, and resolves with its result. Waits and rejects like {@link propose}. */
  protected async request(group: Uint8Array, consistency: Consistency): Promise<Uint8Array> {
    if (!this.#wasReady) {
      this.#firstReady ??= this.#untilReady()
      await Promise.race([this.#firstReady, pause(this.#requestTimeoutMs, undefined, { ref: false })])
    }
    return await new Promise((resolve, reject) => {
      this.read(group, consistency, (response) => {
        if (response.outcome !== 'done')
          return reject(new CommandError(response.code, response.outcome, response.message))
        try {
          resolve(onlyResult(response.results).slice())
        } catch (error) {
          reject(error as CommandError)
        }
      })
    })
  }

  async #untilReady(): Promise<void> {
    try {
      await this.ready()
      this.#wasReady = true
    } catch {
      // Whatever keeps it from being ready is the reason of the refusal.
    }
  }
}

/** A replica that is not ready is asked again after this time. */
const RETRY_MS = 100

/** Lets a watch ask one replica. While that is not ready, the watch waits. */
export function askReplica(replica: Pick<Requests, 'read'>): WatchPoll {
  return async (group, isOpen) => {
    while (isOpen()) {
      const response = await new Promise<Uint8Array | Exclude<GroupResponse, { outcome: 'done' }>>((resolve) => {
        // The results are valid until this returns.
        replica.read(group, 'stale', (given) =>
          resolve(given.outcome === 'done' ? onlyResult(given.results).slice() : given),
        )
      })
      if (response instanceof Uint8Array) return response
      if (response.code !== ErrorCode.notReady)
        throw new CommandError(response.code, response.outcome, response.message)
      await pause(RETRY_MS)
    }
    return null
  }
}
