import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'

const test = suite('engine: examples/go')

const ROOT = join(import.meta.dirname, '../../..')
const GO = join(ROOT, '.ci/go')

requiring(test, 'wazero')('it orders two instances on wazero, and passes the vectors', () => {
  // wazero comes from Debian, so Go runs without modules, and takes the version of the language from a flag.
  const env = { ...process.env, GO111MODULE: 'off', GOPATH: join(GO, 'usr/share/gocode'), CGO_ENABLED: '0' }
  const options = { cwd: join(ROOT, 'examples/go'), env, encoding: 'utf8' } as const
  const { status, stdout, stderr } = spawnSync(join(GO, 'bin/go'), ['run', '-gcflags=all=-lang=go1.25', '.'], options)
  assert.is(status, 0, stderr)
  assert.match(
    stdout,
    /1\.1 depends on \[1 0 0\]\nexecutable: \[2 0 1 1 1\]\n\d{4} calls of the test vectors passed\n$/,
  )
})

test.run()
