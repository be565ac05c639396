import { X509Certificate } from 'node:crypto'
import * as assert from 'uvu/assert'
import { checkServerIdentity } from '../../../src/consensus/tls/host-check.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { suite } from '../../support/suite.ts'

const test = suite('the host check of outgoing TLS connections')

test('accepts only the listed addresses and names, and a wildcard only for one label of a name', async () => {
  const { cert } = await (await TestCa.make()).sign(['db', '*.example.org', '2001:db8::1', '10.0.0.1'])
  const certificate = new X509Certificate(cert).toLegacyObject()
  const codeOf = (host: string) => (checkServerIdentity(host, certificate) as NodeJS.ErrnoException | undefined)?.code
  for (const host of ['db', 'a.example.org', '2001:db8::1', '2001:DB8:0:0:0:0:0:1', '10.0.0.1']) {
    assert.is(codeOf(host), undefined, host)
  }
  for (const host of ['db2', 'example.org', 'a.b.example.org', '2001:db8::2', '::1', '::ffff:10.0.0.1', '10.0.0.2']) {
    assert.is(codeOf(host), 'ERR_TLS_CERT_ALTNAME_INVALID', host)
  }
})

test.run()
