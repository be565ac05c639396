import * as assert from 'uvu/assert'
import type { SiteConnection } from '../../../support/sites/site-connection.ts'
import type { Sites } from '../../../support/sites/sites.ts'
import { Failure, type RedisCommand, type Reply } from '../../../verify/simulator/applications/redis-client.ts'

/** One round trip, with the turns and disk writes that belong to it. */
export const ONE_ROUND_TRIP = 1.1

export function times<Item>(count: number, make: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => make(index))
}

/** Sends one part every `gapMs` without waiting for replies, or all at once if that is 0. Resolves with all replies. */
export async function send(
  { sleep }: Sites,
  connection: SiteConnection,
  parts: readonly (readonly RedisCommand[])[],
  gapMs: number,
): Promise<Reply[]> {
  if (gapMs === 0) return connection.pipeline(parts.flat())
  return (await Promise.all(parts.map((part, at) => sleep(at * gapMs).then(() => connection.pipeline(part))))).flat()
}

/** Returns the first word of an error, and any other reply as it is. */
export function brief(reply: Reply): Reply {
  return reply instanceof Failure ? (reply.text.split(' ')[0] as string) : reply
}

export function assertNoFailure(replies: readonly Reply[]): void {
  assert.is(replies.find((reply) => reply instanceof Failure)?.text, undefined)
}

export function assertAtMost(count: number, max: number, what: string): void {
  assert.ok(count <= max, `${what}: must be at most ${max}, got ${count}`)
}
