import { CommandError, ErrorCode } from '../consensus/errors.ts'
import { assertNames, built } from '../consensus/execution/arguments.ts'
import type { TransactionResponse } from '../store/calls.ts'
import type { Transaction } from '../store/commands.ts'
import { keyOf } from './lease.ts'

/** So many uses in each window. */
export interface RateLimit {
  /** A whole number from 1. */
  readonly limit: number
  /** How long a window is: a whole number from 1. */
  readonly windowMs: number
}

/** The answer to one use. */
export interface Allowance {
  readonly allowed: boolean
  /** So many more uses are allowed in this window. */
  readonly remaining: number
  /** After this time the next use will be allowed: 0 if one would be now. */
  readonly retryAfterMs: number
}

/**
 * The first use makes a key that expires with the window, and the others count there: one transaction for each, at any
 * replica. Those that are refused count, too, which does no harm: the window ends when it ends.
 */
export async function rateLimit(
  store: { transaction(transaction: Transaction): Promise<TransactionResponse> },
  name: string,
  asked: RateLimit,
): Promise<Allowance> {
  built(() => assertNames('a rate limit', asked, ['limit', 'windowMs']))
  const { limit, windowMs } = asked
  for (const [field, value] of Object.entries({ limit, windowMs })) {
    if (Number.isSafeInteger(value) && value >= 1) continue
    throw new CommandError(ErrorCode.badCommand, 'refused', `${field} is a whole number from 1, not ${value}`)
  }
  const key = built(() => keyOf('limits', name))
  const { succeeded, results } = await store.transaction({
    if: [{ key, absent: true }],
    then: [{ put: key, value: '1', ttlMs: windowMs }],
    else: [{ increment: key }, { ttl: key }],
  })
  const count = succeeded ? 1 : (results[0] as { number: number }).number
  const leftMs = succeeded ? windowMs : (results[1] as { ttlMs: number }).ttlMs
  const remaining = Math.max(limit - count, 0)
  return { allowed: count <= limit, remaining, retryAfterMs: remaining > 0 ? 0 : Math.max(leftMs, 1) }
}
