import { connect } from '../../../../src/client/index.ts'

/** Registers each key with a client of its own, until it is killed. It prints `restored KEY` and `lost KEY`. */
const [list, ttlMs, ...keys] = process.argv.slice(2) as [string, string, ...string[]]
const urls = list.split(',')
for (const [at, key] of keys.entries()) {
  const db = await connect([...urls.slice(at % urls.length), ...urls.slice(0, at % urls.length)])
  const onRestored = () => console.log(`restored ${key}`)
  const { signal } = await db.ephemeral(key, `10.0.0.${at}:8080`, { ttlMs: Number(ttlMs), onRestored })
  signal.addEventListener('abort', () => console.log(`lost ${key}`))
}
