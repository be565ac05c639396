import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { requiring } from '../../support/requirements.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { follow } from './reader.ts'

const test = sideBySide('the pages')

const ROOT = join(import.meta.dirname, '../../..')

const names = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) =>
  name.endsWith('.md'),
)

for (const name of names) {
  const text = readFileSync(join(ROOT, 'docs', name), 'utf8')
  const withShell = requiring(test, 'bash', '/proc', ...(/\bcurl /.test(text) ? ['curl'] : []))
  withShell(`docs/${name}: its commands and programs do what it shows`, () => follow(text))
}

test.run()
