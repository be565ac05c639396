/**
 * `npm run bench:report`: builds one HTML page from the results that `npm run bench -- --save` wrote to
 * `bench/results`, and updates the figures in the documents. With `--results DIR` and `--page FILE` it only builds a
 * page, from other results.
 */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { parseArgs } from 'node:util'
import { RESULTS, ROOT, savedResults } from '../harness/result.ts'
import { documentsOf } from './documents.ts'
import { reportPage } from './page.ts'

const { results: folder = RESULTS, page = join(ROOT, 'build', 'bench-report.html') } = parseArgs({
  options: { results: { type: 'string' }, page: { type: 'string' } },
}).values

const results = savedResults(folder)
if (results.length === 0) {
  console.error(`no results in ${relative('', folder)}: npm run bench -- compare --save`)
  process.exit(1)
}
mkdirSync(dirname(page), { recursive: true })
writeFileSync(page, reportPage(results))
console.error(`${results.map(({ part }) => part).join(', ')}: ${relative('', page)}`)
if (folder === RESULTS) {
  for (const [path, text] of documentsOf(results)) writeFileSync(join(ROOT, path), text)
}
