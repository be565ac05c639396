import { setTimeout as pause } from 'node:timers/promises'
import { CommandError, ErrorCode } from '../base/errors.ts'
import { assertBytes, built } from '../execution/arguments.ts'
import { encodeGroup, type GroupOptions } from '../execution/groups.ts'
import { onlyResult } from '../execution/results.ts'
import type { WatchPoll } from '../execution/watch.ts'
import type { Consistency, GroupResponse, Requester, Requests, Respond } from './base/requests.ts'

const EMBEDDER: Requester = { acceptsLargeReplies: false, keepsOrder: true }

/** The promise API for an application that embeds a replica: each call submits one command and returns its result. */
export abstract class LocalCalls {
  readonly #requestTimeoutMs: number
  #wasReady = false
  #firstReady: Promise<void> | null = null

  constructor(requestTimeoutMs: number) {
    this.#requestTimeoutMs = requestTimeoutMs
  }

  /** Resolves when the replica is ready to serve clients; rejects if it is closed first. */
  abstract ready(): Promise<void>

  abstract read(...request: Parameters<Requests['read']>): void

  /**
   * Proposes one command and resolves with its result after it has executed on this replica. If the replica has never
   * been ready, the call first waits for that, up to the request timeout. With a session, the command is applied
   * exactly once, however often and on whichever replica it is proposed.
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
  protected async request(group: Uint8Array, consistency: Consistency): Promise<Uint8Array> {
    if (!this.#wasReady) {
      this.#firstReady ??= this.#untilReady()
      await Promise.race([this.#firstReady, pause(this.#requestTimeoutMs, undefined, { ref: false })])
    }
    return await new Promise((resolve, reject) => {
      const respond: Respond = (response) => {
        if (response.outcome !== 'done')
          return reject(new CommandError(response.code, response.outcome, response.message))
        try {
          resolve(onlyResult(response.results).slice())
        } catch (error) {
          reject(error as CommandError)
        }
      }
      this.read(group, consistency, respond, '', EMBEDDER)
    })
  }

  async #untilReady(): Promise<void> {
    try {
      await this.ready()
      this.#wasReady = true
    } catch {
      // The request is then refused with the reason why the replica is not ready.
    }
  }
}

/** The retry interval of a watch while the replica is not ready. */
const RETRY_MS = 100

/** Returns the function with which a watch polls one replica. The watch waits while the replica is not ready. */
export function askReplica(replica: Pick<Requests, 'read'>): WatchPoll {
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
      await pause(RETRY_MS)
    }
    return null
  }
}
