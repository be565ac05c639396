/**
 * Fails if a file cites a section of docs/protocol.md, or in parentheses a page, that does not exist, or if
 * test/verify/mutants/rules.md names a mutant that does not exist: lists each, and exits with 1.
 * `node scripts/citations.mjs [FILE…]`; without files, it checks those that git tracks.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const protocol = readFileSync(join(root, 'docs/protocol.md'), 'utf8')
const headings = new Set([...protocol.matchAll(/^## §(\d+) /gm)].map(([, section]) => section))
const tracked = execFileSync('git', ['ls-files', '-z'], { cwd: root, encoding: 'utf8' })
  .split('\0')
  .filter((path) => /\.(ts|mjs|md|fbs)$/.test(path))
const names = new Set(tracked.map((path) => basename(path)))
const given = process.argv.slice(2)

const problems = []
let cited = 0
for (const file of given.length > 0 ? given : tracked.map((path) => join(root, path))) {
  // A citation may wrap across the lines of a comment.
  const text = readFileSync(file, 'utf8').replaceAll(/\n[ \t]*(\/\/|\*)?[ \t]*/g, ' ')
  for (const [, section] of text.matchAll(/protocol\.md §(\d+)/g)) {
    cited++
    if (!headings.has(section)) problems.push(`${relative('', file)}: protocol.md has no §${section}`)
  }
  for (const [, page] of text.matchAll(/(?: \(|, )([\w-]+\.md)(?=[,)])/g)) {
    if (!names.has(page)) problems.push(`${relative('', file)}: page not found: ${page}`)
  }
}
if (cited === 0) problems.push('nothing cites protocol.md')

/** The name of a mutant is a `name` property, or the first argument of a function that builds the mutant. */
const NAME = /(?:name: |\(\s*)'([^'\n]+)'/g
const mutants = tracked
  .filter((path) => path.startsWith('test/verify/mutants/'))
  .flatMap((path) => [...readFileSync(join(root, path), 'utf8').matchAll(NAME)].map(([, name]) => name))
const rules = readFileSync(join(root, 'test/verify/mutants/rules.md'), 'utf8')
for (const [, name] of rules.matchAll(/(?<!\w)_([^_]+)_(?!\w)/g)) {
  if (!mutants.some((mutant) => mutant.startsWith(name))) problems.push(`mutant not found: ${name}`)
}
for (const problem of problems) console.log(problem)
if (problems.length > 0) process.exitCode = 1
