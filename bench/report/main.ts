/**
 * `npm run bench:report`: builds one HTML page from the results that `npm run bench -- --save` wrote to
 * `bench/results`, and updates the summary in `bench/README.md` and the chart in the top-level README. With `--results
 * DIR` and `--page FILE` it only builds a page, from other results.
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { type PartResult, RESULTS, ROOT } from '../harness/result.ts'
import { reportPage } from './page.ts'
import { publish } from './summary.ts'

const { results: folder = RESULTS, page = join(ROOT, 'build', 'bench-report.html') } = parseArgs({
  options: { results: { type: 'string' }, page: { type: 'string' } },
}).values

const results = filesIn(folder).map((file) => JSON.parse(readFileSync(join(folder, file), 'utf8')) as PartResult)
if (results.length === 0) {
  console.error(`no results in ${relative('', folder)}: npm run bench -- --save`)
  process.exit(1)
}
mkdirSync(dirname(page), { recursive: true })
writeFileSync(page, reportPage(results))
console.error(`${results.map(({ part }) => part).join(', ')}: ${relative('', page)}`)
if (folder === RESULTS) publish(results)

function filesIn(path: string): string[] {
  try {
    return readdirSync(path).filter((file) => file.endsWith('.json'))
  } catch {
    return []
  }
}
