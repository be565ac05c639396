import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeFromClient, encodeHello, encodeRequest } from '../../../src/consensus/codec/client.ts'
import { MAX_GROUP_BYTES } from '../../../src/consensus/codec/limits.ts'
import { decodeFrame, encodeMessage } from '../../../src/core/codec/core.ts'
import { MAX_BATCH_BYTES, MAX_FOOTPRINT_WORDS } from '../../../src/core/codec/primitives/limits.ts'
import { type Message, MessageType } from '../../../src/core/protocol/messages.ts'
import { members } from '../../support/clusters/members.ts'
import { throws } from '../../support/throws.ts'

const test = suite('bytes that are no valid flatbuffer')

const about = { epoch: 0, row: 0, slot: 1 }

/** A message whose reader is generated, and one whose bytes flatc's builders write. */
const subjects = [
  {
    name: 'Nack',
    encoded: encodeMessage({ type: MessageType.nack, ...about, ballot: 4 }),
    read: (bytes: Uint8Array) => decodeFrame(bytes, members(1), () => {}),
    fields: 2,
    required: { id: 0, name: 'about' },
  },
  {
    name: 'Hello',
    encoded: encodeHello({ version: 1, proof: new Uint8Array(8) }),
    read: (bytes: Uint8Array) => decodeFromClient(bytes, () => {}),
    fields: 4,
    required: { id: 1, name: 'proof' },
  },
]

/** Positions in a flatbuffer: of its root table, of its body, of the vtable of the body. */
interface Offsets {
  readonly root: number
  readonly body: number
  readonly vtable: number
}
type Change = (view: DataView, at: Offsets) => void

for (const { name, encoded, read, fields, required } of subjects) {
  const changed = (change: Change) => () => {
    const bytes = encoded.slice()
    const view = new DataView(bytes.buffer, 4)
    const root = view.getUint32(0, true)
    const rootVtable = root - view.getInt32(root, true)
    const field = root + view.getUint16(rootVtable + 6, true)
    const body = field + view.getUint32(field, true)
    change(view, { root, body, vtable: body - view.getInt32(body, true) })
    read(bytes)
  }
  const refused = (cases: readonly (readonly [RegExp, Change])[]) => {
    for (const [what, change] of cases) throws(changed(change), ['malformed', what], String(what))
  }

  test(`a valid ${name} passes, and one of another schema does not`, () => {
    changed(() => {})()
    refused([[/wrong file identifier/, (view) => view.setUint8(7, 'J'.charCodeAt(0))]])
  })

  test(`tables and vtables of a ${name} lie within the message, at valid offsets`, () => {
    refused([
      [/ has an invalid offset/, (view) => view.setUint32(0, view.byteLength, true)],
      [/ has an invalid offset/, (view, { root }) => view.setUint32(0, root + 2, true)],
      [/'s vtable has an invalid offset/, (view, { body }) => view.setInt32(body, body + 4, true)],
      [/'s vtable has an invalid offset/, (view, { body }) => view.setInt32(body, body - view.byteLength, true)],
      [/'s vtable has an invalid offset/, (view, { body }) => view.setInt32(body, view.getInt32(body, true) + 1, true)],
      [/'s vtable is truncated/, (view, { vtable }) => view.setUint16(vtable, 2, true)],
      [/'s vtable is truncated/, (view, { vtable }) => view.setUint16(vtable, 7, true)],
      [/'s vtable is truncated/, vtableAtTheEnd],
      [/ has unknown fields/, (view, { vtable }) => view.setUint16(vtable, 4 + 2 * fields + 2, true)],
      [/ is truncated/, (view, { vtable }) => view.setUint16(vtable + 2, 1000, true)],
    ])
  })

  test(`the fields of a ${name} lie within their table, aligned, and the required ones are there`, () => {
    const entry = (to: number): Change => {
      return (view, { vtable }) => view.setUint16(vtable + 4 + 2 * required.id, to, true)
    }
    refused([
      [new RegExp(`${required.name} is missing`), entry(0)],
      [new RegExp(`${required.name} is outside its table`), entry(2)],
      [new RegExp(`${required.name} is outside its table`), entry(40)],
      [new RegExp(`${required.name} is not aligned`), entry(6)],
    ])
  })
}

/** The vtable of the body begins with the last word of the message and claims to be longer. */
function vtableAtTheEnd(view: DataView, { body }: Offsets): void {
  const vtable = view.byteLength - 4
  view.setInt32(body, body - vtable, true)
  view.setUint16(vtable, 8, true)
  view.setUint16(vtable + 2, 28, true)
}

/**
 * A canonical message whose last vector claims, and has, `length` elements, all zero; `counter` is the position of the
 * claim.
 */
function longer(encoded: Uint8Array, counter: number, length: number, size: number): Uint8Array {
  const bytes = new Uint8Array(counter + 4 + ((length * size + 3) & ~3))
  bytes.set(encoded.subarray(0, counter))
  const view = new DataView(bytes.buffer)
  view.setUint32(0, bytes.length - 4, true)
  view.setUint32(counter, length, true)
  return bytes
}

test('vectors beyond their limit are refused, however large the frame is', () => {
  const request = encodeRequest(1, new Uint8Array(0))
  const groups: number[] = []
  const read = (length: number) => () =>
    decodeFromClient(longer(request, request.length - 4, length, 1), (message) => {
      if ('group' in message) groups.push(message.group.length)
    })
  read(MAX_GROUP_BYTES)()
  throws(read(MAX_GROUP_BYTES + 1), ['malformed', /group: 4194305 elements exceed the limit of 4194304/])
  assert.equal(groups, [MAX_GROUP_BYTES])

  const batch = { footprint: Uint32Array.of(0), commands: new Uint8Array(0) }
  const message: Message = { type: MessageType.preAccept, ...about, mode: 0, initDeps: [0], batch }
  const encoded = encodeMessage(message)
  const commands = longer(encoded, encoded.length - 4, MAX_BATCH_BYTES + 1, 1)
  throws(() => decodeFrame(commands, members(1), () => {}), ['malformed', /commands: .* exceed the limit/])
  const keys = { footprint: new Uint32Array(MAX_FOOTPRINT_WORDS), commands: new Uint8Array(0) }
  const many = encodeMessage({ ...message, batch: keys })
  const view = new DataView(many.buffer, many.byteOffset)
  const counter = many.length - 8 - 4 * MAX_FOOTPRINT_WORDS
  assert.is(view.getUint32(counter, true), MAX_FOOTPRINT_WORDS)
  view.setUint32(counter, MAX_FOOTPRINT_WORDS + 1, true)
  throws(() => decodeFrame(many, members(1), () => {}), ['malformed', /footprint: .* exceed the limit/])
})

test.run()
