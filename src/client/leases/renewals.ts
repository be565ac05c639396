import type { Runtime, Timer } from '../../consensus/base/runtime.ts'
import type { CommandError } from '../../core/base/errors.ts'

/** Renewals per TTL. A client trusts a lease for about 90 % of its TTL, so a renewal has 70 % of the TTL to succeed. */
export const RENEWALS = 5

/** A renewal that fails is retried after this fraction of the TTL. */
const RETRY_FRACTION = 1 / 20

/**
 * Calls `renew` every fifth of the TTL, even while earlier calls are pending, and soon after one rejects. Returns a
 * function that stops the renewals.
 *
 * @param ageMs the part of the TTL that may have passed already
 * @param report receives the error of each renewal, or null if it has succeeded, until the renewals are stopped
 */
export function keepRenewing(
  runtime: Runtime,
  ttlMs: number,
  ageMs: number,
  renew: () => Promise<void>,
  report: (error: CommandError | null) => void,
): () => void {
  let timer: Timer | undefined
  let isStopped = false
  const schedule = (delayMs: number) => {
    timer?.cancel()
    if (!isStopped) timer = runtime.after(delayMs, attempt)
  }
  const attempt = () => {
    // Schedule the next renewal now, because this response may never arrive.
    schedule(ttlMs / RENEWALS)
    renew().then(() => settle(null), settle)
  }
  const settle = (error: CommandError | null) => {
    if (error !== null) schedule(ttlMs * RETRY_FRACTION)
    if (!isStopped) report(error)
  }
  schedule(Math.max(ttlMs / RENEWALS - ageMs, 0))
  return () => {
    isStopped = true
    timer?.cancel()
  }
}
