/** Reads a schema from flatc's binary form. Its fields are defined in reflection.fbs of the FlatBuffers project. */
import { ByteBuffer } from 'flatbuffers'

export const Base = {
  utype: 1,
  bool: 2,
  ubyte: 4,
  ushort: 6,
  uint: 8,
  double: 12,
  string: 13,
  vector: 14,
  object: 15,
  union: 16,
}
const SCALAR_BYTES = [0, 1, 1, 1, 1, 2, 2, 4, 4, 8, 8, 4, 8]

/**
 * @returns the objects of the schema, their fields in the order of their ids; its unions and enums; its root and its
 *   identifier
 */
export function readSchema(binary) {
  const schema = Table.root(new ByteBuffer(binary))
  const objects = schema.tables(0).map(describe)
  const enums = schema.tables(1).map((each) => ({
    name: each.string(0),
    members: each.tables(1).map((value) => objects[value.table(3)?.int32(2, -1) ?? -1] ?? null),
  }))
  return { objects, enums, identifier: schema.string(2), root: schema.table(4).string(0) }
}

function describe(object) {
  const fields = object
    .tables(1)
    .map((field) => {
      const type = field.table(1)
      return {
        name: field.string(0),
        base: type.int8(0),
        element: type.int8(1),
        index: type.int32(2, -1),
        id: field.uint16(2),
        offset: field.uint16(3),
        default: field.int32(4, 0),
        required: field.int8(7) !== 0,
        attributes: new Map(field.tables(9).map((each) => [each.string(0), each.string(1)])),
      }
    })
    .sort((a, b) => a.id - b.id)
  return {
    name: object.string(0),
    isStruct: object.int8(2) !== 0,
    align: object.int32(3),
    size: object.int32(4),
    fields,
  }
}

/** The bytes of a scalar, struct, or offset, and their alignment. */
export function inlineShape({ base, index }, objects) {
  if (base <= Base.double) return [SCALAR_BYTES[base], SCALAR_BYTES[base]]
  return base === Base.object ? [objects[index].size, objects[index].align] : [4, 4]
}

/** A minimal flatbuffers table reader, with access to fields by id. */
class Table {
  static root(buffer) {
    return new Table(buffer, buffer.readInt32(buffer.position()) + buffer.position())
  }

  constructor(buffer, position) {
    this.buffer = buffer
    this.position = position
  }

  #at(id) {
    const offset = this.buffer.__offset(this.position, 4 + 2 * id)
    return offset === 0 ? 0 : this.position + offset
  }

  int8(id) {
    const at = this.#at(id)
    return at === 0 ? 0 : this.buffer.readInt8(at)
  }

  uint16(id) {
    const at = this.#at(id)
    return at === 0 ? 0 : this.buffer.readUint16(at)
  }

  int32(id, absent = 0) {
    const at = this.#at(id)
    return at === 0 ? absent : this.buffer.readInt32(at)
  }

  string(id) {
    const at = this.#at(id)
    return at === 0 ? '' : this.buffer.__string(at)
  }

  table(id) {
    const at = this.#at(id)
    return at === 0 ? null : new Table(this.buffer, this.buffer.__indirect(at))
  }

  tables(id) {
    const at = this.#at(id)
    if (at === 0) return []
    const start = this.buffer.__vector(at)
    return Array.from({ length: this.buffer.__vector_len(at) }, (_, i) => {
      return new Table(this.buffer, this.buffer.__indirect(start + 4 * i))
    })
  }
}
