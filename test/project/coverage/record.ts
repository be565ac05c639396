/** Records V8's block coverage in the process of a test file. */
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** For the URL of each bundle that a process has loaded, the ranges that never ran, as offsets in its text. */
export type Recording = Readonly<Record<string, readonly (readonly [start: number, end: number])[]>>

/**
 * Writes a {@link Recording} into the directory when the process exits. It covers the bundles that are loaded after
 * this call. `NODE_V8_COVERAGE` would also store all source maps, for each of thousands of processes.
 */
export function recordCoverage(directory: string): void {
  const session = new (process.getBuiltinModule('node:inspector').Session)()
  session.connect()
  session.post('Profiler.enable')
  session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true })
  process.on('exit', () =>
    session.post('Profiler.takePreciseCoverage', (error, coverage) => {
      if (error !== null) throw error
      const bundles = coverage.result.filter(({ url }) => url.includes('/build/typescript/'))
      const entries = bundles.map(({ url, functions }) => {
        const unreached = functions.flatMap(({ ranges }) => ranges).filter(({ count }) => count === 0)
        return [url, unreached.map(({ startOffset, endOffset }) => [startOffset, endOffset])]
      })
      writeFileSync(join(directory, `${randomUUID()}.json`), JSON.stringify(Object.fromEntries(entries)))
    }),
  )
}
