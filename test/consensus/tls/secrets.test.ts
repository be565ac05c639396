import { generateKeyPairSync } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SecretFile } from '../../../src/consensus/tls/secrets.ts'
import { withFolder } from '../../support/cli.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('the secret file')

const KEY = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }) as string

const OTHER_FILES: readonly [what: string, contents: string, why: RegExp][] = [
  ['a PEM key', KEY, /a PEM file is not a secret/],
  ['a PEM key with CRLF', KEY.replaceAll('\n', '\r\n'), /a PEM file is not a secret/],
  ['the start of a PEM key', KEY.split('\n', 2).join('\n'), /a PEM file is not a secret/],
  ['a secret followed by a PEM key', `the-old-secret\n${KEY}`, /a PEM file is not a secret/],
  ['an environment file', 'NODE_ENV=production\nLOG_LEVEL=info\nSECRET=the-new-secret\n', /it has 3 lines/],
  ['a short environment file', 'NODE_ENV=production\nSECRET=the-new-secret\n', /one is a setting/],
  ['a key after a comment', 'untrusted comment: secret key\nthe-new-secret\n', /one is a setting or a comment/],
]

for (const [what, contents, why] of OTHER_FILES) {
  test(`${what} is refused at the start, and changes nothing at a reload`, () =>
    withFolder(async (folder) => {
      const path = join(folder, 'secret')
      await writeFile(path, 'the-old-secret\n')
      const file = await SecretFile.open(path)
      await writeFile(path, contents)
      await rejects(SecretFile.open(path), ['configuration', why])
      assert.is(await file.reload(), false)
      assert.match(file.refusal ?? '', why)
      assert.is(Buffer.concat(file.accepted).toString(), 'the-old-secret')
    }))
}

test('two secrets in base64 are accepted', () =>
  withFolder(async (folder) => {
    await writeFile(join(folder, 'secret'), 'b2xkIHNlY3JldA==\nYSBuZXcgb25lISE=\n')
    assert.is((await SecretFile.open(join(folder, 'secret'))).accepted.length, 2)
  }))

test.run()
