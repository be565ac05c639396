import { readdirSync } from 'node:fs'
import { basename, join } from 'node:path'
import { HEADLINE, ROOT } from './result.ts'

/** The path of every part, by name. A part is a file `NAME.bench.ts` in any folder of `bench`. */
export const PARTS: ReadonlyMap<string, string> = new Map(
  readdirSync(join(ROOT, 'bench'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.bench.ts'))
    .map((file) => [basename(file, '.bench.ts'), join(ROOT, 'bench', file)]),
)

/** The parts that run by default, with `--brief`. They need only Node. */
export const BRIEF = ['engine', 'codec', 'storage', 'cluster']

/** The parts of the report, in order. The others are standalone measurements, which run only by name. */
export const REPORTED = [...HEADLINE, ...BRIEF, 'core', 'failure', 'redis', 'wan', 'skew', 'curves']
