import { assertNumber } from '../consensus/base/input.ts'
import { assertNames, built } from '../consensus/execution/arguments.ts'
import { CommandError, ErrorCode } from '../core/base/errors.ts'
import type { TransactionResponse } from '../store/encoding/calls.ts'
import type { Transaction } from '../store/encoding/commands.ts'
import { keyOf } from './leases/lease.ts'

/** Allows `limit` requests per window. */
export interface RateLimit {
  /** A positive integer. */
  readonly limit: number
  /** The length of the window in ms: a positive integer. */
  readonly windowMs: number
}

export interface RateLimitResult {
  readonly allowed: boolean
  /** The number of requests still allowed in this window. */
  readonly remaining: number
  /** The time until the next request will be allowed; 0 if it would be now. */
  readonly retryAfterMs: number
}

/**
 * The first request creates a key that expires with the window, and later ones increment it: one transaction each, on
 * any replica. Rejected requests are counted too, which is harmless because they do not extend the window.
 */
export async function rateLimit(
  store: { transaction(transaction: Transaction): Promise<TransactionResponse> },
  name: string,
  asked: RateLimit,
): Promise<RateLimitResult> {
  built(() => assertNames('a rate limit', asked, ['limit', 'windowMs']))
  const { limit, windowMs } = asked
  for (const [field, value] of Object.entries({ limit, windowMs })) {
    if (Number.isSafeInteger(value) && value >= 1) continue
    built(() => assertNumber(field, value))
    throw new CommandError(
      ErrorCode.badCommand,
      'refused',
      `invalid ${field}: must be a positive integer, got ${value}`,
    )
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
