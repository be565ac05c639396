import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { runCli } from '../../support/cli.ts'

const test = suite('what the pages name')

const ROOT = join(import.meta.dirname, '../../..')
const names = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) =>
  /\.md$/.test(name),
)
const outsideDocs = ['README.md', 'CONTRIBUTING.md', 'test/README.md', 'test/verify/mutants/rules.md']
const pages = [...outsideDocs, ...names.map((name) => `docs/${name}`)]

function read(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

/** The names by which GitHub and others link to the headings of a page. */
function anchorsOf(path: string): string[] {
  const headings = [...read(path).matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => heading.toLowerCase())
  return headings.map((heading) => heading.replaceAll(/[^\p{L}\p{N}\p{M} _-]/gu, '').replaceAll(' ', '-'))
}

test('every link points to an existing file and heading', () => {
  const broken = pages.flatMap((page) =>
    [...read(page).matchAll(/\]\((?!https?:)([^)#\s]*)#?([^)\s]*)\)/g)].flatMap(([link, to = '', anchor = '']) => {
      const path = to === '' ? page : join(dirname(page), to)
      if (existsSync(join(ROOT, path)) && (anchor === '' || anchorsOf(path).includes(anchor))) return []
      return [`${page}: ${link}`]
    }),
  )
  assert.equal(broken, [])
})

test('the npm scripts and the package version that the docs mention exist', () => {
  const { scripts, version } = JSON.parse(read('package.json')) as { scripts: Record<string, string>; version: string }
  const versions = pages.flatMap((page) => [...read(page).matchAll(/epaxos[-:](\d+\.\d+\.\d+)/g)].map(([, one]) => one))
  assert.equal([...new Set(versions)], [version])
  const named = pages.flatMap((page) => [...read(page).matchAll(/npm run ([\w-]+)/g)].map(([, name = '']) => name))
  assert.equal(
    named.filter((name) => !(name in scripts)),
    [],
  )
})

test('epaxos --help names the pages for users', async () => {
  const { stdout } = await runCli(['--help'])
  const named = [...stdout.matchAll(/[\w-]+\.md/g)].map(([name]) => name)
  assert.ok(named.length > 0)
  assert.equal(
    named.filter((name) => !names.includes(name)),
    [],
  )
})

test.run()
