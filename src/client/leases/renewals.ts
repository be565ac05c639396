import type { Runtime, Timer } from '../../consensus/base/runtime.ts'

/** With this many renewals per TTL, each has about 70 % of the TTL to succeed. */
export const RENEWALS = 5

/** A renewal that fails is retried after this fraction of the TTL. */
const RETRY_FRACTION = 1 / 20

/**
 * Calls `renew` every fifth of the TTL, even while earlier calls are pending, and soon after one rejects. Returns a
 * function that stops the renewals.
 *
 * @param ageMs the part of the TTL that may have passed already
 */
export function keepRenewing(runtime: Runtime, ttlMs: number, ageMs: number, renew: () => Promise<void>): () => void {
  let timer: Timer | undefined
  let isStopped = false
  const schedule = (delayMs: number) => {
    timer?.cancel()
    if (!isStopped) timer = runtime.after(delayMs, attempt)
  }
  const attempt = () => {
    // Schedule the next renewal now, because this response may never arrive.
    schedule(ttlMs / RENEWALS)
    renew().catch(() => schedule(ttlMs * RETRY_FRACTION))
  }
  schedule(Math.max(ttlMs / RENEWALS - ageMs, 0))
  return () => {
    isStopped = true
    timer?.cancel()
  }
}
