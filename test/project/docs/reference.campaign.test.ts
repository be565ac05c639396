import { execFileSync } from 'node:child_process'
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'

const test = suite('the API reference')

const ROOT = join(import.meta.dirname, '../../..')
const REFERENCE = join(ROOT, 'build/reference')

const read = (page: string) => readFileSync(join(REFERENCE, page), 'utf8')

requiring(test, 'packages of scripts/reference')('lists every export of every entry point, with comments', async () => {
  rmSync(REFERENCE, { recursive: true, force: true })
  execFileSync(process.execPath, ['scripts/reference/build.mjs'], { cwd: ROOT })
  const { exports } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  const paths = Object.keys(exports).filter((path) => exports[path].default?.endsWith('.js'))
  assert.ok(paths.includes('./testing'))
  for (const path of paths) {
    const page = read(`modules/epaxos${path.slice(1).replace('/', '_')}.html`)
    const names = Object.keys(await import(pathToFileURL(join(ROOT, exports[path].default)).href))
    const missing = names.filter((name) => !page.includes(` id="${name.toLowerCase()}"`))
    assert.equal(missing, [], `missing from the page of ${path}`)
  }
  assert.match(read('interfaces/epaxos_core.EngineOptions.html'), 'runtimes that refuse to compile bytes')
})

test.run()
