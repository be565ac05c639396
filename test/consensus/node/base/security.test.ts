import { generateKeyPairSync, X509Certificate } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Security } from '../../../../src/consensus/node/base/security.ts'
import { Credentials } from '../../../../src/consensus/tls/credentials.ts'
import { TestCa, validFor } from '../../../support/clusters/certificates.ts'
import { rejects } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'

const test = suite('security warnings')

const DAY_MS = 86_400_000

/** Returns a `Security` and its log. */
function watched(tls: Credentials | null): { security: Security; logged: string[] } {
  const logged: string[] = []
  const log = (_: object, message: string) => void logged.push(message)
  return { security: new Security(tls, { info: log, warn: log, error: log }), logged }
}

async function expiring(days: number, validityDays: number): Promise<Credentials> {
  const { notAfter } = validFor(days + 1)
  const notBefore = new Date(notAfter.getTime() - validityDays * DAY_MS)
  const ca = await TestCa.make()
  return Credentials.open(await ca.sign(['a'], { notBefore, notAfter }), 'a')
}

test('ports beyond loopback without TLS are named, once a day in the log', () => {
  const { security, logged } = watched(null)
  security.recordListener('127.0.0.1', 'clients')
  assert.equal(security.warnings, [])
  security.recordListener('10.0.0.1', 'replicas')
  security.recordListener('0.0.0.0', 'clients')
  assert.match(security.warnings.join(), /^no TLS: .* replicas, clients/)
  for (const hours of [0, 1, 23, 25]) security.logWarnings(hours * 3_600_000)
  assert.is(logged.length, 2)
})

test('with TLS there is no warning until the certificate expires soon, relative to its validity', async () => {
  const warns = async (days: number, validityDays: number) => {
    const { security } = watched(await expiring(days, validityDays))
    security.recordListener('10.0.0.1', 'replicas')
    return security.warnings.join()
  }
  assert.is(await warns(40, 800), '')
  assert.match(await warns(20, 800), /expires at \d{4}-/)
  assert.is(await warns(20, 90), '', 'who renews after two thirds of 90 days is not warned')
  assert.match(await warns(10, 90), /expires at/)
  assert.match(await warns(-0.5, 90), /certificate expired at/)
})

test('for a CA that was renewed with the same key, the copy that peers use counts', async () => {
  const ca = await TestCa.make()
  const { notAfter, ...from } = validFor(50)
  const own = await ca.sign(['a'], { ...from, notAfter })
  const expired = await ca.renewed({ ...from, notAfter: new Date(Date.now() - 1000) })
  const sooner = await ca.renewed(validFor(20))
  for (const copies of [
    [expired, ca.ca],
    [ca.ca, expired],
    [sooner, expired, ca.ca],
  ]) {
    const { security } = watched(await Credentials.open({ ...own, ca: copies.join('') }, 'a'))
    assert.is(security.status.certificateUntil, new Date(Math.floor(notAfter.getTime() / 1000) * 1000).toISOString())
    assert.equal(security.warnings, [])
    await security.tls?.reload()
  }
})

test('invalid new files are a warning until they are valid', async () => {
  const ca = await TestCa.make()
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-security-'))
  const cert = join(folder, 'cert')
  try {
    const own = await ca.sign(['a'])
    writeFileSync(cert, own.cert + own.key)
    const tls = await Credentials.open({ cert, key: cert, ca: ca.ca }, 'a')
    const { security } = watched(tls)
    // A certificate from a CA whose clock is ahead of ours.
    let early = own
    // biome-ignore lint/complexity/useDateNow: OpenSSL reads the real time, and in the fast tier `Date.now()` lags.
    const realMs = () => Number(new Date())
    const isValid = (lagMs = 0) => realMs() - lagMs >= Date.parse(new X509Certificate(early.cert).validFrom)
    // It must be loaded before it becomes valid, so a slow machine needs a longer lead.
    for (let leadMs = 2000; isValid(); leadMs *= 2) {
      early = await ca.sign(['a'], { notBefore: new Date(realMs() + leadMs) })
      writeFileSync(cert, `${early.cert}${early.key} `)
      await security.refresh()
    }
    assert.match(
      security.warnings.join(),
      /^failed to load the new certificate; still using the old one: .*not valid yet$/,
    )
    // OpenSSL reads the kernel's coarse clock, which is up to a tick behind.
    await until(() => isValid(50), 'its time')
    await security.refresh()
    assert.equal(security.warnings, [])
    const { cert: shown } = tls.options as { cert: string }
    assert.ok(shown.startsWith(early.cert))
  } finally {
    rmSync(folder, { recursive: true })
  }
})

test('a certificate whose key is unusable for TLS is refused like other invalid ones', async () => {
  const files = await (await TestCa.make()).signKey('a', generateKeyPairSync('ec', { namedCurve: 'secp256k1' }))
  await rejects(Credentials.open(files, 'a'), ['configuration', /^TLS handshake failed with this certificate/])
})

test.run()
