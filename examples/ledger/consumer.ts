// Copies the events of the ledger to a file, one line each: once and in order, however often it or a replica is killed.
//
// Each line has the position of its event, so one write saves both. With a database, store both in one transaction.
// If the ledger is restored from a backup that lacks events of the file, it exits with the error `feed_replaced`.
import { appendFileSync, readFileSync, truncateSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { connect, type FeedEntry } from 'epaxos/client'
import type { LedgerEvent } from './commands.ts'

const { values: flags } = parseArgs({
  options: {
    'first-port': { type: 'string', default: '8000' },
    file: { type: 'string', default: 'events.jsonl' },
  },
})

/** Returns the position of the last complete line, and removes an incomplete one that a crash has left. */
function recover(file: string): string | undefined {
  const bytes = readFileSync(file, { flag: 'a+' })
  const length = bytes.lastIndexOf('\n') + 1
  truncateSync(file, length)
  const line = bytes.toString('utf8', 0, length).split('\n').at(-2)
  const entry: FeedEntry<LedgerEvent> | undefined = line === undefined ? undefined : JSON.parse(line)
  return entry?.position
}

await using db = await connect([0, 1, 2].map((id) => `ws://127.0.0.1:${Number(flags['first-port']) + id}`))
for await (const entry of db.feed<LedgerEvent>('events').follow({ after: recover(flags.file) })) {
  appendFileSync(flags.file, `${JSON.stringify(entry)}\n`)
}
