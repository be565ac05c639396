import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { runCli, withFolder } from '../../../support/cli.ts'
import { requiring } from '../../../support/requirements.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('live cluster behind NAT')

/** A network and processes of its own, which end with it. Needs root. */
const NAMESPACES = ['--net', '--pid', '--fork', '--kill-child']
const LIMIT_MS = 300_000

const withNat = requiring(test, 'network namespaces', 'process namespaces', 'address translation')

function runBehindNat(args: readonly string[], env = process.env): void {
  const node = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'behind-nat.ts'), ...args]
  const output = execFileSync('unshare', [...NAMESPACES, ...node], { encoding: 'utf8', timeout: LIMIT_MS, env })
  assert.is(output.trim(), '203.0.113.1:7101 203.0.113.2:7101 203.0.113.4:7101')
}

withNat('reports private addresses in --peers; with --listen it loses a member, removes it and adds another', () => {
  runBehindNat([])
})

withNat('replaces a member with TLS and certificates that name only the public addresses', () =>
  withFolder(async (certs) => {
    const { code, stderr } = await runCli(['certs', certs, ...[1, 2, 3, 4].map((n) => `203.0.113.${n}`)])
    assert.is(code, 0, stderr)
    runBehindNat([certs], { ...process.env, NODE_EXTRA_CA_CERTS: join(certs, 'ca.crt') })
  }),
)

test.run()
