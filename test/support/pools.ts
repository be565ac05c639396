import { setImmediate as turn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as assert from 'uvu/assert'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

const STEPS = 400

/** If each step retained one of Node's pools, that would be 25 MiB. */
const MAX_BYTES = 3 << 20

async function liveBufferBytes(): Promise<number> {
  collect()
  await turn()
  collect()
  return process.memoryUsage().arrayBuffers
}

/**
 * Runs a step that leaves a few bytes waiting 400 times, each time with a new pool of Node, as other clients or an
 * embedding application would cause. Fails if the steps retain those pools. Returns the indices of the steps.
 */
export async function assertRetainsNoPools(step: (index: number) => unknown): Promise<number[]> {
  const [before, indices] = [await liveBufferBytes(), Array.from({ length: STEPS }, (_, index) => index)]
  for (const index of indices) {
    for (let part = 0; part < 4; part++) Buffer.allocUnsafe(Buffer.poolSize / 4)
    await step(index)
  }
  const bytes = (await liveBufferBytes()) - before
  assert.ok(bytes < MAX_BYTES, `${bytes >> 10} KiB are retained`)
  return indices
}
