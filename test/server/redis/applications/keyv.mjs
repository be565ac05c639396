import assert from 'node:assert/strict'
import KeyvRedis from '@keyv/redis'
import Keyv from 'keyv'
import { replicas, usually } from './usual.mjs'

// Without `throwOnErrors` a value that cannot be read looks like one that is not there.
const store = new KeyvRedis({ name: 'mymaster', sentinelRootNodes: replicas }, { throwOnErrors: true })
store.on('error', () => {})
const keyv = new Keyv({ store, namespace: 'keyv', throwOnErrors: true })
keyv.on('error', () => {})

let [round, kept] = [0, -1]

await usually(async () => {
  const value = { round: ++round }
  if (kept >= 0) assert.deepEqual(await keyv.get('kept'), { round: kept })
  await keyv.set(`${round}`, value, 60_000)
  assert.deepEqual(await keyv.getMany([`${round}`, 'none']), [value, undefined])
  assert.equal(await keyv.has(`${round}`), true)
  await keyv.delete(`${round}`)
  assert.equal(await keyv.get(`${round}`), undefined)
  if (kept < 0) await keyv.set('kept', { round })
  if (kept < 0) kept = round
})
