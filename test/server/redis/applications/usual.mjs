/** What the applications of this folder share: where the replicas are, and how they do their usual work. */
import { AssertionError } from 'node:assert'
import { setTimeout as pause } from 'node:timers/promises'

/** The replicas as `{ host, port }`, which is what ioredis and node-redis want of Sentinels; the usual one first. */
export const replicas = process.argv.slice(2).map((address) => {
  const [host, port] = address.split(':')
  return { host, port: Number(port) }
})

/**
 * Does `work` again and again, and says each time how long ago it was done last. Work that fails is done again, as with
 * the next request of a user. Only a wrong result ends the process.
 */
export async function usually(work) {
  let lastMs = performance.now()
  for (;;) {
    try {
      await work()
      const nowMs = performance.now()
      console.log(`done after ${Math.round(nowMs - lastMs)} ms`)
      lastMs = nowMs
    } catch (error) {
      if (error instanceof AssertionError) throw error
      console.log(`failed: ${error?.message ?? error}`)
    }
    await pause(20)
  }
}
