import { createHmac } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MAX_URL_BYTES } from '../../../src/consensus/codec/limits.ts'
import {
  challengeText,
  type Hello,
  helloIsProved,
  helloText,
  MAX_HANDSHAKE_BYTES,
  newNonce,
  type Refused,
  readHello,
  readResponse,
  refusalIsProved,
  refusalText,
  type Welcome,
  welcomeIsProved,
  welcomeText,
} from '../../../src/consensus/transport/handshake.ts'
import { loadUWebSockets } from '../../../src/consensus/transport/server.ts'
import type { Claim, Identity, Refusal } from '../../../src/consensus/transport/transport.ts'
import { WebSocketTransport } from '../../../src/consensus/transport/websocket.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { FORMAT_VERSION } from '../../../src/core/codec/primitives/limits.ts'
import { MIN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { MAX_ADDRESS_BYTES } from '../../../src/core/protocol/membership-bytes.ts'
import { assertSameInFormat } from '../../support/formats/format-digest.ts'
import { throws } from '../../support/throws.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { claimOf, identityOf } from './observer.ts'

const test = suite('handshake')

const bytes = (text: string) => new TextEncoder().encode(text)
const secret = bytes('a secret that is long enough')
const nonces = { challenge: newNonce(), hello: newNonce() }
const CLUSTER_ID = '0123456789abcdef'.repeat(2)
const own = claimOf(1, 3, { cluster: 'Zürich', epoch: 4, clusterId: CLUSTER_ID, bootstrapped: true })

function isMalformed(read: () => unknown): boolean {
  try {
    read()
    return false
  } catch (error) {
    if (error instanceof EpaxosError && error.code === 'malformed') return true
    throw error
  }
}

test('handshake messages round-trip, and only the secret proves them', () => {
  const hello = readHello(bytes(helloText(own, 2, nonces, secret))) as Hello
  const { type: _, signedText: _said, to, nonce, proof, ...identity } = hello
  assert.equal([identity, to, nonce, proof?.length], [own, 2, nonces.hello, 64])
  assert.ok(helloIsProved(hello, nonces.challenge, secret))
  const welcome = readResponse(bytes(welcomeText(own, 2, nonces, secret))) as Welcome
  assert.ok(welcomeIsProved(welcome, 2, nonces, secret))
  const refusal = readResponse(bytes(refusalText('amnesiac', CLUSTER_ID, nonces, secret))) as Refused
  assert.ok(refusalIsProved(refusal, nonces, secret))
  assert.equal(readResponse(bytes(challengeText(nonces.challenge))), { type: 'challenge', nonce: nonces.challenge })
  for (const other of [null, bytes('another')]) {
    assert.not(helloIsProved(hello, nonces.challenge, other))
    assert.not(welcomeIsProved(welcome, 2, nonces, other))
    assert.not(refusalIsProved(refusal, nonces, other))
  }
})

test('a proof holds for one link, one receiver, one kind of message and one content', () => {
  const text = helloText(own, 2, nonces, secret)
  const hello = readHello(bytes(text)) as Hello
  assert.not(helloIsProved(hello, newNonce(), secret))
  // Whatever the text says, also what this version does not know.
  const changes = [
    ['"to":2', '"to":0'],
    ['"founded":true', '"founded":false'],
    ['"id":1', '"id":0'],
    ['{"type"', '{"new":1,"type"'],
    ['"to":2', '"to": 2'],
  ] as const
  for (const [before, after] of changes) {
    assert.ok(text.includes(before), before)
    const changed = readHello(bytes(text.replace(before, after))) as Hello
    assert.not(helloIsProved(changed, nonces.challenge, secret), after)
  }
  assert.ok(
    isMalformed(() => readHello(bytes(text.replace(/}$/, ',"founded":false}')))),
    'the proof comes last',
  )
  assert.not(helloIsProved({ ...hello, proof: null }, nonces.challenge, secret))
  const welcome = readResponse(bytes(welcomeText(own, 2, nonces, secret))) as Welcome
  assert.not(welcomeIsProved(welcome, 1, nonces, secret), 'it is for another replica')
  assert.not(welcomeIsProved({ ...welcome, signedText: hello.signedText, proof: hello.proof }, 2, nonces, secret))
  const refusal = readResponse(bytes(refusalText('row', CLUSTER_ID, nonces, secret))) as Refused
  assert.not(refusalIsProved({ ...refusal, signedText: refusal.signedText.replace('row', 'copy') }, nonces, secret))
})

test('fields that only a later version knows are skipped, and the proof covers them', () => {
  const said = helloText(own, 2, nonces, null).replace('{"type"', '{"colour":"blue","type"')
  const proof = createHmac('sha256', secret)
  const [before] = said.split(',"proof":') as [string]
  proof.update(JSON.stringify(['epaxos', nonces.challenge, nonces.hello, -1, before]))
  const hello = readHello(bytes(`${before},"proof":"${proof.digest('hex')}"}`)) as Hello
  assert.is(hello.cluster, own.cluster)
  assert.ok(helloIsProved(hello, nonces.challenge, secret))
})

test('a machine announces command versions by name, and a refusal briefly lists those that differ', () => {
  const said = (names: unknown) => bytes(helloText({ ...own, names: names as Claim['names'] & {} }, 2, nonces, secret))
  const names = JSON.parse('{"add":0,"__proto__":1,"toString":2}')
  assert.equal(JSON.stringify((readHello(said(names)) as Hello).names), JSON.stringify(names))
  for (const wrong of [null, 5, 'add', ['add'], { add: '0' }, { add: 1.5 }]) {
    assert.ok(isMalformed(() => readHello(said(wrong))))
  }
  const refusal = refusalText('commands', null, nonces, secret, 'x'.repeat(MAX_HANDSHAKE_BYTES))
  assert.is((readResponse(bytes(refusal)) as Refused).details.length, 500)
})

test('a client URL has at most as many bytes as a welcome to clients allows', () => {
  const said = (clientUrl: string) => bytes(helloText(claimOf(1, 3, { clientUrl }), 2, nonces, secret))
  readHello(said('x'.repeat(MAX_URL_BYTES)))
  assert.ok(isMalformed(() => readHello(said('x'.repeat(MAX_URL_BYTES + 1)))))
  assert.ok(isMalformed(() => readHello(said('ü'.repeat(MAX_URL_BYTES / 2 + 1)))))
  const welcome = welcomeText(claimOf(1, 3, { clientUrl: 'x'.repeat(MAX_URL_BYTES + 1) }), 2, nonces, secret)
  assert.ok(isMalformed(() => readResponse(bytes(welcome))))
})

test('an address is one that can be dialled, or empty, and not too long', () => {
  const said = (address: string) => bytes(helloText(claimOf(1, 3, { address }), 2, nonces, secret))
  const longest = `${'x'.repeat(MAX_ADDRESS_BYTES - 5)}:7100`
  for (const address of ['', 'db-0.example:7100', '[::1]:7100', longest]) {
    assert.is((readHello(said(address)) as Hello).address, address)
  }
  for (const address of [
    'db-0',
    ':7100',
    'db-0:0',
    'db-0:70000',
    'a b:1',
    'u@h:1',
    'h?q:1',
    'h#f:1',
    '[h]:1',
    `x${longest}`,
  ]) {
    assert.ok(
      isMalformed(() => readHello(said(address))),
      address,
    )
    const welcome = bytes(welcomeText(claimOf(1, 3, { address }), 2, nonces, secret))
    assert.ok(isMalformed(() => readResponse(welcome)))
  }
})

test('a learner claims no cluster', () => {
  const learner = { epoch: 0, replicas: 0, clusterId: null, bootstrapped: false }
  const said = (changes: Partial<Claim>) =>
    bytes(helloText(claimOf(1, 3, { ...learner, ...changes }), 2, nonces, secret))
  assert.is((readHello(said({})) as Hello).replicas, 0)
  for (const changes of [{ epoch: 1 }, { clusterId: CLUSTER_ID }, { bootstrapped: true }]) {
    assert.ok(isMalformed(() => readHello(said(changes))))
  }
})

test('a hello of another version is distinguished from a corrupt one, whatever else it holds', () => {
  assert.equal(readHello(bytes('{"type":"hello","version":99,"new":[]}')), { type: 'foreign', version: 99 })
  assert.ok(isMalformed(() => readHello(bytes('{"type":"hello","version":"99"}'))))
  assert.ok(isMalformed(() => readHello(bytes(`{"type":"hello","version":${FORMAT_VERSION}}`))))
})

test('fields that are missing or of the wrong type are malformed', () => {
  const text = helloText(own, 2, nonces, secret)
  const fields = JSON.parse(text) as Record<string, unknown>
  for (const name of Object.keys(fields)) {
    const { [name]: _, ...rest } = fields
    assert.ok(
      isMalformed(() => readHello(bytes(JSON.stringify(rest)))),
      `without ${name}`,
    )
    for (const value of [[], {}, true, -1, 1.5, 2 ** 53, 'Z'.repeat(64), 'ab']) {
      if (typeof fields[name] === 'string' && typeof value === 'string') continue
      if (name === 'version' && typeof value === 'number') continue
      if (typeof fields[name] === 'boolean' && typeof value === 'boolean') continue
      const changed = JSON.stringify({ ...fields, [name]: value })
      assert.ok(
        isMalformed(() => readHello(bytes(changed))),
        `${name}: ${value}`,
      )
    }
  }
  for (const name of ['nonce', 'incarnation', 'startNonce', 'clusterId', 'proof']) {
    for (const value of ['', 'ab', 'Z'.repeat(64), `${'0'.repeat(64)}0`]) {
      assert.ok(isMalformed(() => readHello(bytes(JSON.stringify({ ...fields, [name]: value })))))
    }
  }
  const long = JSON.stringify({ ...fields, clientUrl: 'x'.repeat(MAX_HANDSHAKE_BYTES) })
  for (const wrong of ['', '{', 'null', '[]', '7', '"hello"', '{}', long, '{"type":"hello","__proto__":1}']) {
    assert.ok(
      isMalformed(() => readHello(bytes(wrong))),
      wrong,
    )
    assert.ok(
      isMalformed(() => readResponse(bytes(wrong))),
      wrong,
    )
  }
  assert.ok(isMalformed(() => readResponse(bytes('{"type":"refusal","reason":"mood","proof":null}'))))
  const noUtf8 = bytes(text)
  noUtf8[text.indexOf('127.0.0.1')] = 0xff
  assert.ok(isMalformed(() => readHello(noUtf8)))
})

test('mutated texts are malformed or unproved, and never throw anything else', () => {
  const seed = 20_251
  let state = seed
  const random = (limit: number) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0
    return Math.floor((state / 2 ** 32) * limit)
  }
  const texts = [helloText(own, 2, nonces, secret), welcomeText(own, 2, nonces, secret)].map(bytes)
  texts.push(bytes(refusalText('amnesiac', CLUSTER_ID, nonces, secret)))
  const count = reduced(20_000, 1500)
  for (let i = 0; i < count; i++) {
    const original = texts[i % texts.length] as Uint8Array
    const mutated = original.slice(0, random(8) === 0 ? random(original.length) : original.length)
    for (let n = 1 + random(3); n > 0 && mutated.length > 0; n--) mutated[random(mutated.length)] = random(256)
    if (Buffer.compare(mutated, original) === 0) continue
    const where = `seed ${seed}, round ${i}`
    isMalformed(() => {
      const hello = readHello(mutated)
      if (hello.type === 'hello') assert.not(helloIsProved(hello, nonces.challenge, secret), where)
    })
    isMalformed(() => {
      const response = readResponse(mutated)
      if (response.type === 'welcome') assert.not(welcomeIsProved(response, 2, nonces, secret), where)
      if (response.type === 'refusal') assert.not(refusalIsProved(response, nonces, secret), where)
    })
  }
  volume('mutated handshakes', count)
})

test('an invalid identity, peer list or address is a configuration error', () => {
  const listen = { host: '127.0.0.1', port: 1 }
  const make =
    (identity: Identity, address = '127.0.0.1:1') =>
    () => {
      const transport = new WebSocketTransport({
        identity,
        listen,
        peers: new Map([[1, address]]),
        secret: null,
      })
      return transport
    }
  const wrong = [
    make(identityOf(3, 3)),
    make(identityOf(-1, 3)),
    make({ ...identityOf(0, 3), members: null }),
    make({ ...identityOf(0, 3), members: null, id: -1 }),
    make(identityOf(0, 3, { incarnation: new Uint8Array(15) })),
    make(identityOf(0, 3, { cluster: 'x'.repeat(MAX_HANDSHAKE_BYTES) })),
    make(identityOf(0, 3, { clientUrl: `http://${'x'.repeat(MAX_URL_BYTES)}` })),
    make(identityOf(0, 3, { address: 'no host:1' })),
    make(identityOf(0, 3, { address: `${'x'.repeat(MAX_ADDRESS_BYTES - 1)}:1` })),
    ...['no host:1', '127.0.0.1', '127.0.0.1:0', '127.0.0.1:65536', 'a@b:1', 'a?b:1', '[a]:1', ''].map((address) =>
      make(identityOf(0, 3), address),
    ),
  ]
  for (const construct of wrong) {
    throws(construct, 'configuration')
  }
  make(identityOf(0, 3), '[::1]:1')()
})

/**
 * A member, one whose directory was made from a backup, and a learner; each field has a value of its own. If you
 * change only these claims, update the digest below.
 */
const CLAIMS: readonly Claim[] = [
  {
    clusterVersion: { format: 13, machine: 2 },
    known: { format: 13, machine: 3 },
    autoUpgrade: false,
    cluster: 'Zürich',
    id: 4,
    epoch: 5,
    replicas: 3,
    incarnation: new Uint8Array(16).fill(6),
    address: 'a.example:7100',
    clientUrl: 'https://a.example:7000',
    durable: true,
    clusterId: CLUSTER_ID,
    start: { number: 7, nonce: new Uint8Array(16).fill(8) },
    earlier: new Uint8Array(16).fill(9),
    journal: 10,
    bootstrapped: true,
  },
  {
    clusterVersion: MIN_CLUSTER_VERSION,
    known: MIN_CLUSTER_VERSION,
    cluster: 'local',
    id: 0,
    epoch: 0,
    replicas: 1,
    incarnation: new Uint8Array(16).fill(1),
    address: '[::1]:7100',
    clientUrl: '',
    durable: false,
    origin: 'ab'.repeat(32),
    clusterId: null,
    start: { number: 1, nonce: new Uint8Array(16).fill(2) },
    earlier: new Uint8Array(0),
    journal: 0,
    bootstrapped: false,
  },
  {
    clusterVersion: MIN_CLUSTER_VERSION,
    known: MIN_CLUSTER_VERSION,
    cluster: 'local',
    id: 9,
    epoch: 0,
    replicas: 0,
    incarnation: new Uint8Array(16).fill(3),
    address: '10.0.0.1:1',
    clientUrl: '',
    clusterId: null,
    bootstrapped: false,
    start: { number: 2, nonce: new Uint8Array(16).fill(4) },
    earlier: new Uint8Array(0),
    journal: 3,
  },
]

const REASONS: readonly Refusal[] = [
  ...(['version', 'cluster', 'replicas', 'row', 'origin', 'secret', 'certificate'] as const),
  ...(['foreign', 'unknown', 'amnesiac', 'copy'] as const),
]

test('the texts are the same in all binaries with this format version', () => {
  const nonces = { challenge: '12'.repeat(32), hello: '34'.repeat(32) }
  const texts = [challengeText(nonces.challenge)]
  for (const key of [null, secret]) {
    for (const claim of CLAIMS) {
      const [hello, welcome] = [helloText(claim, 2, nonces, key), welcomeText(claim, 2, nonces, key)]
      // They are read as well: a binary that cannot read what it writes cannot connect to any peer.
      assert.is((readHello(bytes(hello)) as Hello).id, claim.id)
      assert.is((readResponse(bytes(welcome)) as Welcome).id, claim.id)
      texts.push(hello, welcome)
    }
    for (const reason of REASONS) texts.push(refusalText(reason, CLUSTER_ID, nonces, key))
  }
  assertSameInFormat('handshake', () => [['handshake', () => texts]])
})

test('a platform without the server is named as such', async () => {
  try {
    await loadUWebSockets(() => Promise.reject(new Error('no such binary')))
    assert.unreachable()
  } catch (error) {
    assert.is((error as EpaxosError).code, 'unsupported_platform')
    assert.match((error as EpaxosError).message, process.version.slice(1))
  }
})

test.run()
