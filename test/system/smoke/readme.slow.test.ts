import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import { follow } from '../../project/docs/reader.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('smoke test of the README')
const withShell = requiring(test, 'bash', '/proc')

withShell('its commands and programs do what it shows', () =>
  follow(readFileSync(new URL('../../../README.md', import.meta.url), 'utf8')),
)

test.run()
