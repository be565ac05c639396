import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import { decodeRecords, encodeMessage, encodeRecords } from '../../../src/core/codec/core.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { INCARNATION_BYTES, initialMembership, membership } from '../../../src/core/protocol/membership.ts'
import { encodeMembership } from '../../../src/core/protocol/membership-bytes.ts'
import {
  assertSameForClients,
  assertSameInFormat,
  type Entry,
  type Samples,
} from '../../support/formats/format-digest.ts'
import { Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { clientMessage, clientTypes, encodeClient, message, messageTypes, record, recordTypes } from './samples.ts'

const test = suite('bytes')

const SCHEMAS = join(import.meta.dirname, '../../../schemas')
const CLIENT_SCHEMA = 'client.fbs'
const ROUNDS = 50

/** Lists each field and each member of an enum or a union, because samples miss a new field that they leave out. */
function declarationsIn(file: string): Entry[] {
  const text = readFileSync(join(SCHEMAS, file), 'utf8').replaceAll(/\/\/.*|, as: "[^"]*"/g, '')
  const types = [...text.matchAll(/\b(table|struct|enum|union)\s+(\w+)([^{]*)\{([^}]*)\}/g)]
  return types.flatMap(([, kind, type, base = '', body = '']) =>
    body
      .replaceAll(/\s/g, '')
      .split(kind === 'table' || kind === 'struct' ? ';' : ',')
      .filter((member) => member !== '')
      .map(
        (member, at): Entry => [
          `${file} ${type}.${/^\w+/.exec(member)}`,
          () => [`${kind}${base.trim()} ${at} ${member}`],
        ],
      ),
  )
}

function encoded<T>(
  types: readonly (readonly [string, T])[],
  encode: (random: Random, type: T) => Uint8Array,
): Entry[] {
  function* samplesOf(type: T): Samples {
    const random = new Random(1)
    for (let i = 0; i < ROUNDS; i++) yield encode(random, type)
  }
  return types.map(([name, type]) => [name, () => samplesOf(type)])
}

test('the schemas have the pinned declarations', () => {
  const files = readdirSync(SCHEMAS).filter((file) => file.endsWith('.fbs') && file !== CLIENT_SCHEMA)
  assertSameInFormat('schemas', () => files.sort().flatMap(declarationsIn))
  assertSameForClients('schemas', declarationsIn(CLIENT_SCHEMA))
})

test('peer message bytes are the same in all binaries with this format version', () => {
  assertSameInFormat('messages', () => encoded(messageTypes, (random, type) => encodeMessage(message(random, type, 3))))
})

test('journal record bytes are the same in all binaries with this format version', () => {
  assertSameInFormat('records', (version) =>
    encoded(recordTypes, (random, type) => encodeRecords([record(random, type, 3)], version)),
  )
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
  function* samplesAt({ format }: ClusterVersion): Samples {
    for (const isReadOnly of [false, true]) {
      yield encodeMembership(membership(2, later, { nextId: 9, isReadOnly, clusterVersion: { format, machine: 5 } }))
    }
    yield encodeMembership(initialMembership(['a:1', 'b:2'], { clusterVersion: { format, machine: 0 } }))
  }
  assertSameInFormat('membership', (version) => [['membership', () => samplesAt(version)]])
})

test('client message bytes are the same in all binaries with this client protocol version', () => {
  const entries = encoded(clientTypes, (random, type) => encodeClient(clientMessage(random, type)))
  assertSameForClients('messages', entries)
})

test.run()
