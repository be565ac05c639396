// Delivers the outbox to a webhook, from the one instance that is elected to.
//
// Each message is delivered at least once, in no particular order: a leader may crash before `markDelivered`, so the
// receiver should drop repeats by the header `idempotency-key`. A message that the webhook keeps rejecting holds up the
// others. A deposed leader changes nothing, but may still send the one message that it had fetched; the receiver can
// reject that by the header `fencing-token`.
import { setTimeout as sleep } from 'node:timers/promises'
import { ELECTION, OUTBOX, type Shop } from './commands.ts'

/** The longest that the outbox waits for a leader that has crashed. */
const TTL_MS = 3000
const WEBHOOK_TIMEOUT_MS = 5000
const RETRY_MS = 500

/** Stands for election until `stop` aborts. After any failure it resigns, so that another instance can try. */
export async function runOutbox(db: Shop, webhook: string, stop: AbortSignal, warn: (error: unknown) => void) {
  while (!stop.aborted) {
    try {
      const leadership = await db.elect(ELECTION, { ttlMs: TTL_MS, signal: stop })
      const signal = AbortSignal.any([stop, leadership.signal])
      await deliver(db, webhook, leadership.term, signal).finally(() => leadership.resign())
    } catch (error) {
      if (stop.aborted) return
      warn(error)
      await sleep(RETRY_MS)
    }
  }
}

/** Delivers the queued messages, and then each new one, until the signal aborts. */
async function deliver(db: Shop, webhook: string, term: number, signal: AbortSignal): Promise<void> {
  const leader = db.withSignal(signal)
  for await (const { type, key } of leader.watch(OUTBOX, { present: true })) {
    if (type !== 'put') continue
    const id = key.slice(OUTBOX.length)
    // A watch may repeat a change, and this instance may have been deposed without knowing it.
    const message = await leader.call('undelivered', term, id)
    if (message === undefined) continue
    const response = await fetch(webhook, {
      method: 'POST',
      headers: {
        'content-type': 'application/json',
        'idempotency-key': encodeURIComponent(id),
        'fencing-token': String(term),
      },
      body: JSON.stringify(message),
      signal: AbortSignal.any([signal, AbortSignal.timeout(WEBHOOK_TIMEOUT_MS)]),
    })
    await response.body?.cancel()
    if (!response.ok) throw new Error(`the webhook responded with status ${response.status}`)
    await leader.call('markDelivered', term, id)
  }
}
