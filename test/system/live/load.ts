import { setTimeout as pause } from 'node:timers/promises'
import { type Client, CommandError } from '../../../src/client/index.ts'

/** A lane's pause between two calls; without it, the load starves replicas that are starting. */
export const REST_MS = 10

/** The outcomes of the commands of one client. */
export interface Tally {
  acknowledged: number
  refused: number
  unknown: number
  /** The longest time between a call and its response, in ms. */
  longestMs: number
}

/**
 * Keeps up to `outstanding` calls in flight until `enough` returns true. A refused call was definitely not applied; an
 * unknown one may have been. The calls of a client are pipelined.
 */
export async function load(
  client: Client,
  outstanding: number,
  call: (client: Client, n: number) => Promise<unknown>,
  enough: (started: number) => boolean,
): Promise<Tally> {
  const tally: Tally = { acknowledged: 0, refused: 0, unknown: 0, longestMs: 0 }
  let started = 0
  const lane = async (): Promise<void> => {
    while (!enough(started)) {
      const n = started++
      const before = performance.now()
      try {
        await call(client, n)
        tally.acknowledged++
      } catch (error) {
        if (!(error instanceof CommandError)) throw error
        tally[error.outcome]++
      }
      tally.longestMs = Math.max(tally.longestMs, performance.now() - before)
      await pause(REST_MS)
    }
  }
  await Promise.all(Array.from({ length: outstanding }, lane))
  return tally
}
