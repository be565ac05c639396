/** What the backups and the directories hold from format 17 on: the keys, feeds and timers of JSON transactions. */
import * as assert from 'uvu/assert'
import type { Client } from '../../../src/client/index.ts'
import type { Step } from '../../store/transaction-steps.ts'
import { until } from '../../support/until.ts'

const YEAR_2100_MS = 4102444800000
const CENTURY_MS = 100 * 365 * 86_400_000

/** Stores keys and timers whose names start with `tag`, such as `{a}`. The machine needs `STEP_COMMANDS`. */
export async function storeTransactions(db: Client, tag: string): Promise<void> {
  const update = (...steps: Step[]) => db.call('do', [tag], ...steps)
  const append = (event: string): Step => ['append', `${tag}feed`, event]
  const timer = (name: string, atMs: number, ...steps: Step[]): Step => {
    return ['schedule', tag + name, atMs, 'do', [tag], ...steps, append(name)]
  }
  // No double holds this number, so a timer that reads it fails.
  await db.put(`${tag}id`, '9007199254740993')
  await update(
    ['put', `${tag}value`, { a: [1, 'é'] }, { ttlMs: CENTURY_MS }],
    ['redis', 'zadd', `${tag}zset`, 1.5, 'a'],
    append('first'),
    ['redis', 'xgroup', 'create', `${tag}feed`, 'workers', 0],
    timer('fired', 1),
    timer('failed', 1, ['get', `${tag}id`]),
    ...['pending', 'cancelled'].map((name) => timer(name, YEAR_2100_MS)),
  )
  await update(['cancel', `${tag}cancelled`])
  const pending = () => Array.fromAsync(db.timers({ prefix: tag, failed: false }))
  await until(async () => (await pending()).length === 1, 'the due timers have run')
}

/** Checks what {@link storeTransactions} has stored. It retries the failed timer, so it passes only once. */
export async function assertTransactions(db: Client, tag: string): Promise<void> {
  const reads: Step[] = [
    ['get', `${tag}value`],
    ['redis', 'zscore', `${tag}zset`, 'a'],
    ['redis', 'pexpiretime', `${tag}value`],
  ]
  const [value, score, expiryMs] = (await db.call('see', [tag], ...reads)) as [unknown, number, number]
  assert.equal([value, score], [{ a: [1, 'é'] }, 1.5])
  assert.ok(expiryMs > CENTURY_MS, `the expiry time is ${expiryMs}`)

  const [failed, ...others] = await Array.fromAsync(db.timers({ prefix: tag }))
  assert.is(failed?.name, `${tag}failed`)
  assert.match(`${failed?.error}`, '9007199254740993')
  const args = [[tag], ['append', `${tag}feed`, 'pending']]
  assert.equal(others, [{ name: `${tag}pending`, atMs: YEAR_2100_MS, command: 'do', args, error: null }])

  await db.put(`${tag}id`, '1')
  assert.ok(await db.retryTimer(`${tag}failed`))
  // A consumer checks that each event continues the history before it.
  const events: unknown[] = []
  for await (const { event } of db.feed(`${tag}feed`).follow()) if (events.push(event) === 3) break
  assert.equal(events, ['first', 'fired', 'failed'])
}
