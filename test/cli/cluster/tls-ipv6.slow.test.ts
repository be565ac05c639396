/**
 * Node.js 26.5 compares an IPv6 address with the DNS names of a certificate, and so refuses it. The processes of these
 * tests get that defect on any version.
 */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { statesOfSilent } from '../../../src/server/http/diagnostics.ts'
import { Cli, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { FakeRequests, fakeMember } from '../../support/clusters/fake-requests.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suite('TLS at an IPv6 address')
const withIpv6 = requiring(test, 'IPv6')
test.after(killAllCli)

const DEFECT = `
import tls from 'node:tls'
const check = tls.checkServerIdentity
tls.checkServerIdentity = (host, certificate) => check(host.includes(':') ? '' : host, certificate)
`
const DEFECTIVE = `data:text/javascript,${encodeURIComponent(DEFECT)}`
const NODE_OPTIONS = `--import=${DEFECTIVE}`

withIpv6('serves peers, HTTP, the client library and imports, if the certificate lists it', () =>
  withFolder(async (folder) => {
    const ca = await TestCa.make()
    writeFileSync(join(folder, 'ca.crt'), ca.ca)
    for (const [name, hosts] of Object.entries({ own: ['::1'], other: ['::2', '127.0.0.1'] })) {
      const { cert, key } = await ca.sign(hosts)
      writeFileSync(join(folder, `${name}.crt`), cert)
      writeFileSync(join(folder, `${name}.key`), key)
    }
    const port = await reservePortRange(6)
    const at = (offset: number) => `[::1]:${port + offset}`
    const env = { NODE_OPTIONS, EPAXOS_TLS_CA: join(folder, 'ca.crt'), EPAXOS_URL: `https://${at(2)}` }
    const start = (id: number, name: string, peers: string) => {
      const where = ['--id', `${id}`, '--peers', peers, '--client', at(2 + id), '--redis', at(4 + id)]
      const files = ['--tls-cert', join(folder, `${name}.crt`), '--tls-key', join(folder, `${name}.key`)]
      return new Cli(['replica', ...where, ...files, '--durability', 'memory'], { env })
    }
    const started = (replica: Cli, word: string) =>
      until(() => replica.stderr.includes(`"${word}"`) || replica.ended, word).then(() =>
        assert.not(replica.ended, replica.stderr),
      )
    const put = ['put', 'greeting', 'hello']
    const lock = ['lock', 'job', '--', 'true']
    const check = ['import', `rediss://${at(4)}`, '--check']
    const run = (args: string[]) => runCli(args, { env: { ...env, NODE_EXTRA_CA_CERTS: env.EPAXOS_TLS_CA } })

    const replicas = [0, 1].map((id) => start(id, 'own', `${at(0)},${at(1)}`))
    for (const replica of replicas) await started(replica, 'ready')
    assert.equal([(await run(put)).code, (await run(lock)).code], [0, 0])
    assert.match((await run(check)).stdout, /1 of type string/)
    await killAllCli()

    const misnamed = start(0, 'other', at(0))
    await until(() => misnamed.ended, 'the refusal')
    assert.match(misnamed.stderr, /but peers reach this replica at ::1/)
    await started(start(0, 'other', `127.0.0.1:${port}`), 'started')
    for (const { code, stderr } of await Promise.all([put, lock, check].map(run))) {
      assert.is.not(code, 0)
      assert.match(stderr, /certificate/)
    }
  }),
)

withIpv6('the dashboard asks a silent member for its state', async () => {
  await import(DEFECTIVE)
  const { cert, key, ca } = await (await TestCa.make()).sign(['::1'])
  const server = createServer({ cert, key }, (_, response) => response.end('{"ready":true}')).listen(0, '::1')
  await once(server, 'listening')
  const own = Object.assign(new FakeRequests(0), { security: { tls: { options: { ca } } } })
  own.present = [{ ...fakeMember(1, `https://[::1]:${(server.address() as AddressInfo).port}`), up: false }]
  try {
    await until(async () => 1 in (await statesOfSilent(own)), 'the state of the member')
  } finally {
    server.close()
  }
})

test.run()
