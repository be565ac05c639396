/**
 * Measures the worst-case cost of one message: small groups whose commands repeatedly read a 1 MiB value, sent to one
 * of three replicas. The highest latency of `GET /livez` during their execution approximates the longest turn of an
 * event loop.
 */
import { setTimeout as pause } from 'node:timers/promises'
import { ask } from '../src/cli/base/http.ts'
import { Connection } from '../src/client/connection.ts'
import { encodeGroup } from '../src/consensus/execution/groups.ts'
import { getCommand, MAX_VALUE_BYTES, putCommand, transactionCommand } from '../src/store/encoding/commands.ts'
import { startReplicas } from './replicas.ts'

/** Longer than the worst that was ever seen. */
const TIMEOUT_MS = 300_000
const POLL_MS = 5

const read = { get: 'big' }
const transaction = transactionCommand({ then: [read, read, read, { put: 'k', value: '' }] })
const commands = {
  '8,000 transactions of three reads and a write': new Array<Uint8Array>(8000).fill(transaction),
  '20,000 reads': new Array<Uint8Array>(20_000).fill(getCommand('big')),
}

const subject = await startReplicas()
const rows: object[] = []
try {
  const connection = await Connection.open(subject.urls[0] as string, { silenceMs: TIMEOUT_MS })
  const send = (...group: Uint8Array[]) =>
    new Promise<string>((resolve) => {
      connection.send(encodeGroup(group), (response) => resolve(response.outcome))
    })
  await send(putCommand('big', new Uint8Array(MAX_VALUE_BYTES)))
  for (const [name, group] of Object.entries(commands)) {
    const watches = subject.urls.map(watch)
    const startedAt = performance.now()
    const outcome = await send(...group)
    const acknowledgedMs = performance.now() - startedAt
    while ((await send(putCommand('big', new Uint8Array(MAX_VALUE_BYTES)))) !== 'done') await pause(POLL_MS)
    const longest = await Promise.all(watches.map((end) => end()))
    rows.push({
      group: name,
      bytes: encodeGroup(group).length,
      outcome,
      'acknowledged after ms': Math.round(acknowledgedMs),
      'next write after ms': Math.round(performance.now() - startedAt),
      'longest silence ms': longest.map(Math.round).join(', '),
    })
  }
  connection.close()
} finally {
  await subject.end()
}
console.table(rows)

/** Polls a replica's liveness. The returned function stops polling, and resolves with the highest latency in ms. */
function watch(url: string): () => Promise<number> {
  let ended = false
  let longest = 0
  const watching = (async () => {
    while (!ended) {
      const askedAt = performance.now()
      await ask({ url, timeoutMs: TIMEOUT_MS }, 'GET', '/livez')
      longest = Math.max(longest, performance.now() - askedAt)
      await pause(POLL_MS)
    }
  })()
  return async () => {
    ended = true
    await watching
    return longest
  }
}
