import { connect } from '../../src/client/index.ts'

/**
 * A process that takes a lock or leads, to be paused or killed. It prints `has TOKEN` on acquisition, and finally `lost
 * CODE AT`, where AT is the last wall-clock time at which it believed that it held the lock.
 */
const [kind, name, ttlMs, ...urls] = process.argv.slice(2) as [string, string, string, ...string[]]
const db = await connect(urls)
const options = { ttlMs: Number(ttlMs) }
const lease = kind === 'elect' ? await db.elect(name, { ...options, value: 'the first' }) : await db.lock(name, options)
console.log(`has ${lease.token}`)

let believedMs = 0
const poll = () => {
  if (!lease.signal.aborted) believedMs = Date.now()
}
// What has arrived during a pause is read before any timer runs.
process.stdin.on('data', poll)
while (!lease.signal.aborted) {
  poll()
  await new Promise((resolve) => setTimeout(resolve, 1))
}
process.stdin.destroy()
console.log(`lost ${lease.signal.reason.code} ${believedMs}${lease.held ? ' and holds it' : ''}`)
await db.close()
