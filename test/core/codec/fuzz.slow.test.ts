import { isDeepStrictEqual } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CONSISTENCIES, decodeFromClient, decodeFromServer } from '../../../src/consensus/codec/client.ts'
import { EpaxosError } from '../../../src/core/base/errors.ts'
import { decodeFrame, decodeRecords, encodeMessage, encodeRecords } from '../../../src/core/codec/core.ts'
import { crc32 } from '../../../src/core/codec/frame.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import type { AnyMessage } from '../../../src/core/protocol/messages.ts'
import type { JournalRecord } from '../../../src/core/protocol/records.ts'
import { members } from '../../support/clusters/members.ts'
import { type Accessors, accessorsOf, type Unpacked } from '../../support/formats/accessors.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { rounds, volume } from '../../support/volumes.ts'
import { mutate, Surroundings } from './mutate.ts'
import { clientMessage, clientTypes, encodeClient, message, messageTypes, record, recordTypes } from './samples.ts'

const test = suite('mutated messages')
const seed = freshSeed()
const REPLICAS = 3
const PER_TYPE = rounds(3000)
const SAMPLES = 60

/** How one kind of bytes is made, wrapped and read. */
interface Kind<T> {
  readonly codes: readonly string[]
  /** A valid flatbuffer of the type. */
  sample(random: Random): Uint8Array
  /** What arrives: with correct or wrong sizes and checksums. */
  wrap(random: Random, flatbuffer: Uint8Array): Uint8Array
  decode(bytes: Uint8Array): T[]
  /** What flatc's accessors read in these bytes, and what they must read there according to the message. */
  compared(flatbuffer: Uint8Array, message: T): readonly [unknown, unknown]
  /** Where the flatbuffer begins in what arrives. */
  readonly start: number
}

function sized(random: Random, flatbuffer: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(4 + flatbuffer.length)
  bytes.set(flatbuffer, 4)
  const size = random.chance(0.97) ? flatbuffer.length : random.below(2 * flatbuffer.length + 8)
  new DataView(bytes.buffer).setUint32(0, size, true)
  return bytes
}

function recordValue(random: Random, flatbuffer: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(20 + flatbuffer.length)
  bytes.set(encodeRecords([], OWN_CLUSTER_VERSION))
  bytes.set(flatbuffer, 20)
  const view = new DataView(bytes.buffer)
  view.setUint32(8, random.chance(0.98) ? 1 : random.below(2 ** 32), true)
  view.setUint32(12, random.chance(0.98) ? flatbuffer.length : random.below(2 ** 32), true)
  view.setUint32(16, random.chance(0.98) ? crc32(flatbuffer) : random.below(2 ** 32), true)
  return bytes
}

/** Everything that a decoder returns; views are copied, because they are valid only until it returns. */
function collected<T>(decode: (handle: (each: T) => void) => void): T[] {
  const all: T[] = []
  decode((each) => all.push(structuredClone(each)))
  return all
}

type Result<T> = { readonly decoded: readonly T[] } | { readonly error: string }

function outcome<T>(kind: Kind<T>, bytes: Uint8Array): Result<T> {
  try {
    return { decoded: kind.decode(bytes) }
  } catch (error) {
    if (error instanceof EpaxosError && kind.codes.includes(error.code)) return { error: error.message }
    throw error
  }
}

function fuzz<T>(name: string, kind: Kind<T>): void {
  test(`${name}: each is either a valid message or refused, and nothing around it is read`, () => {
    const random = new Random(seed)
    const samples = Array.from({ length: SAMPLES }, () => kind.sample(random))
    const surroundings = new Surroundings()
    const traceLimit = Error.stackTraceLimit
    Error.stackTraceLimit = 0
    let valid = 0
    for (let round = 0; round < PER_TYPE; round++) {
      const flatbuffer = mutate(random, random.pick(samples), random.pick(samples))
      const bytes = kind.wrap(random, flatbuffer)
      const [one, two] = surroundings.both(bytes, random.below(8), (placed) => outcome(kind, placed))
      const where = `EPAXOS_SEED=${seed}, ${name}, round ${round}`
      if (!isDeepStrictEqual(one, two)) assert.equal(one, two, `depends on what is around it: ${where}`)
      if ('decoded' in one && one.decoded.length > 0) {
        valid++
        checkAccepted(kind, bytes, one.decoded, where)
      }
    }
    Error.stackTraceLimit = traceLimit
    assert.ok(valid > PER_TYPE / 100 && valid < PER_TYPE, `${valid} of ${PER_TYPE} were valid: EPAXOS_SEED=${seed}`)
    volume(`mutated ${name}`, PER_TYPE)
    volume('mutated, still valid', valid)
  })
}

/** Checks that flatc's accessors read the same in the bytes that were accepted. */
function checkAccepted<T>(kind: Kind<T>, bytes: Uint8Array, decoded: readonly T[], where: string): void {
  assert.is(decoded.length, 1, where)
  const [theirs, ours] = kind.compared(bytes.slice(kind.start), decoded[0] as T)
  if (!isDeepStrictEqual(theirs, ours)) assert.equal(theirs, ours, where)
}

/** About half of the samples are in the layout of flatc's builders. */
function inEitherLayout(random: Random, accessors: Accessors, flatbuffer: Uint8Array): Uint8Array {
  return random.chance(0.5) ? accessors.pack(accessors.unpack(flatbuffer)) : flatbuffer
}

const peer = await accessorsOf('peer', 'PeerMessage')
const journal = await accessorsOf('journal', 'JournalEntry')
const client = await accessorsOf('client', 'ClientMessage')

/** A client message from what flatc's accessors read: its tokens are text, and an age that is not there is null. */
function clientFields({ bodyType, body }: Unpacked): unknown {
  const fields = Object.entries(body).map(([name, value]) => {
    if (name === 'min' || name === 'token') return [name, String.fromCharCode(...(value as number[]))]
    if (name === 'consistency') return [name, CONSISTENCIES[value as number]]
    if (name === 'ageMs') return [name, value === 2 ** 32 - 1 ? null : value]
    return [name, name === 'clientUrls' ? value : Array.isArray(value) ? Uint8Array.from(value) : (value ?? '')]
  })
  return { type: bodyType, ...Object.fromEntries(fields) }
}

for (const [name, type] of messageTypes) {
  const encode = (sample: AnyMessage) => encodeMessage(sample).slice(4)
  fuzz<AnyMessage>(name, {
    codes: ['malformed'],
    sample: (random) => inEitherLayout(random, peer, encode(message(random, type, REPLICAS))),
    wrap: sized,
    decode: (bytes) => collected((handle) => decodeFrame(bytes, members(REPLICAS), handle)),
    compared: (flatbuffer, sample) => [peer.unpack(flatbuffer), peer.unpack(encode(sample))],
    start: 4,
  })
}

for (const [name, type] of recordTypes) {
  const encode = (sample: JournalRecord) => encodeRecords([sample], OWN_CLUSTER_VERSION).slice(20)
  fuzz<JournalRecord>(`${name} record`, {
    codes: ['corrupt'],
    sample: (random) => inEitherLayout(random, journal, encode(record(random, type, REPLICAS))),
    wrap: recordValue,
    decode: (bytes) => collected((handle) => decodeRecords(bytes, members(REPLICAS), handle)),
    compared: (flatbuffer, sample) => [journal.unpack(flatbuffer), journal.unpack(encode(sample))],
    start: 20,
  })
}

for (const [name, type] of clientTypes) {
  const byClient = name === 'request' || name === 'hello'
  fuzz(`client ${name}`, {
    codes: ['malformed'],
    sample: (random) => encodeClient(clientMessage(random, type)).slice(4),
    wrap: sized,
    decode: (bytes) =>
      collected((handle) => (byClient ? decodeFromClient(bytes, handle) : decodeFromServer(bytes, handle))),
    compared: (flatbuffer, sample) => [clientFields(client.unpack(flatbuffer)), sample],
    start: 4,
  })
}

test.run()
