import { isDeepStrictEqual } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeRecord, decodeRecords, encodeRecords } from '../../../src/core/codec/core.ts'
import { crc32 } from '../../../src/core/codec/frame.ts'
import { FORMAT_VERSION, MAX_BATCH_BYTES } from '../../../src/core/codec/primitives/limits.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { type JournalRecord, RecordType } from '../../../src/core/protocol/records.ts'
import { members } from '../../support/clusters/members.ts'
import { accessorsOf } from '../../support/formats/accessors.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { throws } from '../../support/throws.ts'
import { reduced, volume } from '../../support/volumes.ts'
import { batch, record, recordTypes } from './samples.ts'

const test = suite('journal records')
const seed = freshSeed()
const ROUNDS = reduced(100, 18)
const FIRST = 12

function decoded(value: Uint8Array, replicas: number): JournalRecord[] {
  const records: JournalRecord[] = []
  decodeRecords(value, members(replicas), (each, index) => {
    assert.is(index, records.length)
    records.push(each)
  })
  return records
}

/** `corrupt`, and the message names the record. */
const corruptAt = (index: number) => ['corrupt', new RegExp(`record ${index} `)] as const

/** A value that holds one finished flatbuffer. */
function valueWith(flatbuffer: Uint8Array): Uint8Array {
  const value = encodeRecords([], OWN_CLUSTER_VERSION)
  const longer = new Uint8Array(value.length + 8 + flatbuffer.length)
  longer.set(value)
  const view = new DataView(longer.buffer)
  view.setUint32(8, 1, true)
  view.setUint32(FIRST, flatbuffer.length, true)
  view.setUint32(FIRST + 4, crc32(flatbuffer), true)
  longer.set(flatbuffer, FIRST + 8)
  return longer
}

for (const [name, type] of recordTypes) {
  test(`a ${name} record round-trips, among others and alone`, () => {
    const random = new Random(seed)
    for (let round = 0; round < ROUNDS; round++) {
      const replicas = 1 + (round % 9)
      const others = Array.from({ length: random.below(5) }, () =>
        record(random, random.pick(recordTypes)[1], replicas),
      )
      const records = [...others, record(random, type, replicas), ...others]
      const value = encodeRecords(records, OWN_CLUSTER_VERSION)
      const moved = Buffer.alloc(value.length + 3).subarray(round % 4, (round % 4) + value.length)
      moved.set(value)
      assert.equal(decoded(moved, replicas), records, `EPAXOS_SEED=${seed}, round ${round}`)
      moved.fill(0xff)
      const index = others.length
      assert.equal(decodeRecord(value, index, members(replicas)), records[index], `EPAXOS_SEED=${seed}, round ${round}`)
    }
    volume(`round trips ${name} record`, 100)
  })
}

const accessors = await accessorsOf('journal', 'JournalEntry')

/** A value with the record as flatc's builders write it. */
function foreign(record: JournalRecord): Uint8Array {
  return valueWith(accessors.pack(accessors.unpack(encodeRecords([record], OWN_CLUSTER_VERSION).subarray(FIRST + 8))))
}

test('records are read in the layout of a builder, too', () => {
  const random = new Random(seed)
  for (const [name, type] of recordTypes) {
    for (let round = 0; round < ROUNDS; round++) {
      const sample = record(random, type, 3)
      assert.equal(decoded(foreign(sample), 3), [sample], `${name}, EPAXOS_SEED=${seed}`)
    }
  }
})

test('each changed byte is noticed, and the record named', () => {
  const random = new Random(seed)
  const records = recordTypes.map(([, type]) => record(random, type, 3))
  const value = encodeRecords(records, OWN_CLUSTER_VERSION)
  for (let at = 0; at < value.length; at++) {
    const bad = value.slice()
    bad[at] = (bad[at] as number) ^ (1 << random.below(8))
    throws(() => decoded(bad, 3), 'corrupt')
  }
  const last = value.slice()
  last[last.length - 1] = (last[last.length - 1] as number) ^ 1
  throws(() => decoded(last, 3), corruptAt(records.length - 1))
  throws(() => decodeRecord(last, records.length - 1, members(3)), corruptAt(records.length - 1))
  assert.equal(decodeRecord(last, 0, members(3)), records[0])
})

test('a value that was cut anywhere is corrupt', () => {
  const random = new Random(seed)
  const value = encodeRecords(
    recordTypes.map(([, type]) => record(random, type, 3)),
    OWN_CLUSTER_VERSION,
  )
  for (let length = 0; length < value.length; length++) {
    throws(() => decoded(value.slice(0, length), 3), 'corrupt')
  }
  const longer = new Uint8Array(value.length + 4)
  longer.set(value)
  throws(() => decoded(longer, 3), corruptAt(recordTypes.length))
})

test('a record that was not asked for, another version and another file are refused', () => {
  const value = encodeRecords([], OWN_CLUSTER_VERSION)
  assert.equal(decoded(value, 3), [])
  throws(() => decodeRecord(value, 0, members(3)), corruptAt(0))
  const newer = value.slice()
  newer[4] = FORMAT_VERSION + 1
  throws(() => decoded(newer, 3), new RegExp(`format version ${FORMAT_VERSION + 1} instead of ${FORMAT_VERSION}`))
  throws(() => decoded(new TextEncoder().encode('something else'), 3), corruptAt(0))
})

test('a well-formed record that breaks a rule is corrupt, in either layout', () => {
  const random = new Random(seed)
  const bad: JournalRecord[] = [
    { ...record(random, RecordType.pre, 3), row: 3 } as JournalRecord,
    { ...record(random, RecordType.pre, 3), slot: 0 } as JournalRecord,
    { ...record(random, RecordType.pre, 3), mode: 3 } as unknown as JournalRecord,
    { ...record(random, RecordType.pre, 3), deps: [1, 2] } as JournalRecord,
    { ...record(random, RecordType.acc, 3), command: 0 } as JournalRecord,
    { ...record(random, RecordType.acc, 3), command: 2, batch: batch(random) } as JournalRecord,
    { ...record(random, RecordType.com, 3), ballot: 2 ** 53 } as JournalRecord,
    {
      ...record(random, RecordType.com, 3),
      batch: { ...batch(random), footprint: new Uint32Array(2) },
      command: 1,
    } as JournalRecord,
    { ...record(random, RecordType.bal, 3), row: 3 } as JournalRecord,
    { ...record(random, RecordType.val, 3), initDeps: [1, 2, 3, 4] } as JournalRecord,
  ]
  for (const each of bad) {
    throws(
      () => decoded(encodeRecords([record(random, RecordType.bal, 3), each], OWN_CLUSTER_VERSION), 3),
      corruptAt(1),
    )
    throws(() => decoded(foreign(each), 3), corruptAt(0))
  }
})

test('the same records give the same bytes, whatever was written before', () => {
  const random = new Random(seed)
  const records = recordTypes.map(([, type]) => record(random, type, 3))
  const value = encodeRecords(records, OWN_CLUSTER_VERSION)
  const ones = { footprint: new Uint32Array(2001).fill(0xffffffff), commands: new Uint8Array(8000).fill(0xff) }
  encodeRecords([{ ...record(random, RecordType.pre, 3), batch: ones } as JournalRecord], OWN_CLUSTER_VERSION)
  assert.equal(encodeRecords(records, OWN_CLUSTER_VERSION), value, `EPAXOS_SEED=${seed}`)
})

test('large values are intact, and the caller owns their bytes', () => {
  const random = new Random(seed)
  const large = { footprint: new Uint32Array([0]), commands: new Uint8Array(3_000_000).fill(7) }
  const records = Array.from({ length: 3 }, () => {
    return { ...record(random, RecordType.pre, 3), batch: large } as JournalRecord
  })
  const value = encodeRecords(records, OWN_CLUSTER_VERSION)
  const small = record(random, RecordType.com, 3)
  assert.equal(decoded(encodeRecords([small], OWN_CLUSTER_VERSION), 3), [small])
  assert.equal(decoded(value, 3), records)
  const tooLarge = { ...large, commands: new Uint8Array(MAX_BATCH_BYTES + 1) }
  const bad = { ...record(random, RecordType.pre, 3), batch: tooLarge } as JournalRecord
  throws(() => encodeRecords([small, bad], OWN_CLUSTER_VERSION), 'too_large')
  assert.equal(decoded(encodeRecords([small], OWN_CLUSTER_VERSION), 3), [small])
})

test('a value with large batches owns its bytes, and retains little more', () => {
  const random = new Random(seed)
  const cases = [[100 << 10], [150 << 10], [1 << 20, 3, 1 << 20], [MAX_BATCH_BYTES], new Array(2000).fill(100)]
  const encoded = cases.map((sizes) => {
    const records = sizes.map((size) => {
      const commands = new Uint8Array(size).fill(1 + random.below(255))
      return { ...record(random, RecordType.pre, 16), batch: { footprint: Uint32Array.of(1, 2, 3), commands } }
    })
    return { records, value: encodeRecords(records, OWN_CLUSTER_VERSION) }
  })
  for (const { records, value } of encoded) {
    assert.ok(isDeepStrictEqual(decoded(value, 16), records), `seed ${seed}`)
    assert.ok(value.buffer.byteLength < 1.125 * value.length)
  }
})

test.run()
