import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8'
import type { Sample } from './level.ts'

/** Measures this process after a collection, which needs `--expose-gc`, and the files below the directory. */
export async function measure(folder: string): Promise<Omit<Sample, 'state'>> {
  // Native objects are freed in the turn after their collection, and can hold further objects.
  for (let pass = 0; pass < 2; pass++) {
    await nextTurn()
    // After an ordinary collection, V8 keeps freed memory that varies by tens of megabytes.
    gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' })
  }
  return { ...memory(), ...disk(folder), descriptors: readdirSync('/proc/self/fd').length }
}

function memory(): Pick<Sample, 'heap' | 'buffers' | 'native'> {
  const { total_physical_size: heapPages, external_memory: buffers } = getHeapStatistics()
  // Code is compiled when a rare path first runs.
  const spaces = getHeapSpaceStatistics().filter(({ space_name }) => !/code|trusted/.test(space_name))
  const [, kib] = /^RssAnon:\s*(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1')) ?? []
  const heap = spaces.reduce((sum, space) => sum + space.space_used_size, 0)
  return { heap, buffers, native: 1024 * Number(kib) - heapPages }
}

function disk(folder: string): Pick<Sample, 'files' | 'disk'> {
  for (;;) {
    try {
      const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
      const bytes = names.reduce((sum, name) => sum + 512 * statSync(join(folder, name)).blocks, 0)
      return { files: names.length, disk: bytes }
    } catch (error) {
      // The thread pool is removing an old checkpoint.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
}
