import { createHash } from 'node:crypto'
import { suite } from 'uvu'
import { decodeRecords, encodeMessage, encodeRecords } from '../../../src/core/codec/core.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { INCARNATION_BYTES, initialMembership, membership } from '../../../src/core/protocol/membership.ts'
import { encodeMembership } from '../../../src/core/protocol/membership-bytes.ts'
import { assertSameForClients, assertSameInFormat } from '../../support/formats/format-digest.ts'
import { Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { clientMessage, clientTypes, encodeClient, message, messageTypes, record, recordTypes } from './samples.ts'

const test = suite('bytes')

/**
 * Digests of the encoded samples, by format version (for clients, by protocol version). If you change only
 * `samples.ts`, update the digests here.
 */
const KNOWN_MESSAGES: Readonly<Record<number, string>> = { 12: 'c064fc8bfadfc8d9bc755091338d1f9f' }
const KNOWN_RECORDS: Readonly<Record<number, string>> = { 12: 'bd09a985e5bff52e381f9c5b0d0e0b2f' }
const KNOWN_MEMBERSHIPS: Readonly<Record<number, string>> = { 12: 'b6d397a424ee1e45fb79143db209cbb5' }
const KNOWN_CLIENT_MESSAGES: Readonly<Record<number, string>> = { 8: '038ff6651637a9701951a002f75e4a71' }

const ROUNDS = 50

function digestOf<T>(
  types: readonly (readonly [string, T])[],
  encode: (random: Random, type: T) => Uint8Array,
): string {
  const random = new Random(1)
  const digest = createHash('sha256')
  for (const [, type] of types) for (let i = 0; i < ROUNDS; i++) digest.update(encode(random, type))
  return digest.digest('hex').slice(0, 32)
}

test('peer message bytes are the same in all binaries with this format version', () => {
  const found = digestOf(messageTypes, (random, type) => encodeMessage(message(random, type, 3)))
  assertSameInFormat(() => found, KNOWN_MESSAGES, 'Messages between replicas have other bytes than before')
})

test('journal record bytes are the same in all binaries with this format version', () => {
  const found = (clusterVersion: ClusterVersion) =>
    digestOf(recordTypes, (random, type) => encodeRecords([record(random, type, 3)], clusterVersion))
  assertSameInFormat(found, KNOWN_RECORDS, 'Records have other bytes than before')
})

test('journal records have a checksum, which detects a flipped bit', () => {
  const members = initialMembership(['a:1', 'b:1', 'c:1'])
  for (const [, type] of recordTypes) {
    const bytes = encodeRecords([record(new Random(1), type, 3)], members.clusterVersion)
    bytes[bytes.length - 1] = (bytes.at(-1) as number) ^ 1
    throws(() => decodeRecords(bytes, members, () => {}), /checksum/)
  }
})

test('membership bytes are the same in all binaries with this format version', () => {
  const incarnation = new Uint8Array(INCARNATION_BYTES).fill(7)
  const later = [{ id: 3, address: 'zürich:7100', incarnation }]
  const found = ({ format }: ClusterVersion) => {
    const digest = createHash('sha256')
    for (const isReadOnly of [false, true]) {
      const options = { nextId: 9, isReadOnly, clusterVersion: { format, machine: 5 } }
      digest.update(encodeMembership(membership(2, later, options)))
    }
    digest.update(encodeMembership(initialMembership(['a:1', 'b:2'], { clusterVersion: { format, machine: 0 } })))
    return digest.digest('hex').slice(0, 32)
  }
  assertSameInFormat(found, KNOWN_MEMBERSHIPS, 'Memberships have other bytes than before')
})

test('client message bytes are the same in all binaries with this client protocol version', () => {
  const found = digestOf(clientTypes, (random, type) => encodeClient(clientMessage(random, type)))
  assertSameForClients(found, KNOWN_CLIENT_MESSAGES, 'Messages of clients have other bytes than before')
})

test.run()
