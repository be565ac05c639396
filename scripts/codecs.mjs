/**
 * The writers and readers of all members of a schema's union: one line per field. They convert between flatbuffers and
 * the types of src/core/protocol, whose properties have the names of the fields. TypeScript checks that they fit.
 *
 * A writer has one layout, of the many that a flatbuffer may have: first the fields of whole words, in the order of
 * their ids; then those of single bytes, four in a word; then the vectors, in the order of their fields. A reader takes
 * any layout.
 */
import { Base, inlineShape } from './schema.mjs'

/**
 * @param {{ file: string, suffix: string, any: string }} types the protocol module that has the types; what it
 *   adds to the name of a table; its name for any of them
 * @returns {string} the TypeScript module
 */
export function codecModule(name, { objects, enums, identifier, root }, types) {
  const body = objects.find((object) => object.name === root).fields[1]
  const members = enums[body.index].members.map((member, type) => (member === null ? null : memberOf(member, type)))
  const tables = members.filter((member) => member !== null)
  const id = `0x${Buffer.from(identifier).readUInt32LE().toString(16)}`
  const any = `types.${types.any}`
  return `// Generated from schemas/${name}.fbs by scripts/generate.mjs, do not modify.

import type * as messages from '../../protocol/messages.ts'
import type * as types from '../../protocol/${types.file}'
import * as limits from '../primitives/limits.ts'
import { malformed } from '../primitives/limits.ts'
import type { Reader } from '../primitives/reader.ts'
import { type Shape, shape, type Writer } from '../primitives/writer.ts'

/** The one at \`[start, end)\`, in any valid layout. Throws \`malformed\`. */
export function read(from: Reader, start: number, end: number): ${any} {
  const type = from.open(start, end, ${id})
  switch (type) {
${tables.map(({ short, type }) => `    case ${type}:\n      return read${short}(from)\n`).join('')}    default:
      throw malformed(\`type \${type} is not known\`)
  }
}

/** Appends the flatbuffer. Throws \`too_large\`. */
export function write(to: Writer, value: ${any}): void {
  switch (value.type) {
${tables.map(({ short, type }) => `    case ${type}:\n      return write${short}(to, value)\n`).join('')}  }
}
${tables.map((table) => readFunction(table) + writeFunction(table)).join('')}`

  function memberOf({ name, fields }, type) {
    const short = name.slice(name.lastIndexOf('.') + 1)
    return { short, type, fields: fields.map((field) => partOf(field, fields)), typed: `types.${short}${types.suffix}` }
  }

  /** Returns what both the writer and the reader need to know about a field. */
  function partOf(field, fields) {
    const { id, name, base, element, required } = field
    const struct = base === Base.object ? objects[field.index] : null
    const isBatch = name === 'footprint' && fields[id + 1]?.name === 'commands'
    const isCommands = name === 'commands' && fields[id - 1]?.name === 'footprint'
    const path = (field.attributes.get('as') ?? (isBatch ? 'batch' : camel(name))).split('.')
    const omitsZero = field.attributes.has('omit_zero')
    if (omitsZero && fields.filter((each) => inlineShape(each, objects)[0] === 1).length > 1)
      throw new Error(`${name}: an omit_zero field must be the only one-byte field of its table`)
    if (inlineShape(field, objects)[0] === 2) throw new Error(`${name}: numbers of two bytes are not written`)
    if (field.default !== 0) throw new Error(`${name}: only 0 is a default here`)
    const isOptional = omitsZero || (base === Base.vector && !required)
    const nothing = omitsZero ? '0' : 'null'
    const kind = isCommands ? 'none' : isBatch ? 'batch' : kindOf(base, element, struct, field)
    const bytes = inlineShape(field, objects)[0]
    return { ...field, kind, path, isOptional, nothing, bytes, struct }
  }

  function kindOf(base, element, struct, { index, attributes }) {
    if (struct !== null) return struct.name === 'common.Uint53' ? 'uint53' : 'instance'
    if (base !== Base.vector) return base === Base.bool ? 'flag' : 'number'
    if (element === Base.object) return objects[index].name === 'common.Uint53' ? 'uint53s' : 'list'
    if (element === Base.uint) return 'uint32s'
    return attributes.has('exact') ? 'exactly' : 'ubytes'
  }

  function readFunction({ short, type, fields, typed }) {
    const lines = []
    const tree = { type: `${type}` }
    for (const field of fields) {
      if (field.kind === 'instance') {
        lines.push(`  const ${camel(field.name)} = from.struct(${field.id}, ${field.bytes}, '${field.name}')\n`)
        for (const part of field.struct.fields) {
          const isOwn = field.name === 'about' || part.name === 'epoch'
          put(tree, isOwn ? [part.name] : [...field.path, part.name], elementRead(part, camel(field.name)))
        }
      } else if (field.kind !== 'none') put(tree, field.path, fieldRead(field))
    }
    return `
function read${short}(from: Reader): ${typed} {
  from.enter('${short}', ${fields.length})
${lines.join('')}  return ${literal(tree, '  ')}
}
`
  }

  function fieldRead(field) {
    const { id, name, kind, isOptional, attributes } = field
    const args = `${id}, '${name}'`
    const limited = `${id}, limits.${attributes.get('limit')}, '${name}'`
    const value = {
      uint53: () => (name.endsWith('_us') ? `from.ms(${args})` : ranged(`from.uint53(${args})`, field)),
      flag: () => `from.flag(${args})`,
      number: () => ranged(`from.${field.bytes === 1 ? 'byte' : 'uint32'}(${args})`, field),
      uint53s: () => `from.uint53s(${args})`,
      batch: () => `from.batch(${id})`,
      uint32s: () => `from.uint32s(${limited})`,
      ubytes: () => `from.ubytes(${limited})`,
      exactly: () => `from.exactly(${limited})`,
      list: () => {
        const { size, fields: parts } = objects[field.index]
        const tree = {}
        for (const part of parts) put(tree, [camel(part.name)], elementRead(part, 'at'))
        return `from.list(${limited}, ${size}, (at) => (${literal(tree, '    ')}))`
      },
    }[kind]()
    if (!isOptional || kind === 'number') return value
    return `from.has(${id})${kind === 'batch' ? ` || from.has(${id + 1})` : ''} ? ${value} : null`
  }

  /** Generates the read of a field of a struct that starts at `at`. */
  function elementRead(field, at) {
    const place = field.offset === 0 ? at : `${at} + ${field.offset}`
    if (field.base === Base.object) return ranged(`from.uint53At(${place}, '${field.name}')`, field)
    const bytes = inlineShape(field, objects)[0]
    return ranged(`from.view.getUint${8 * bytes}(${place}${bytes === 1 ? '' : ', true'})`, field)
  }

  /** Generates the range check of a number, from its field's `min` and `max` attributes or the members of its enum. */
  function ranged(number, { name, base, index, attributes }) {
    const isEnum = base !== Base.object && index >= 0
    const [min, max] = [attributes.get('min'), isEnum ? `${enums[index].members.length - 1}` : attributes.get('max')]
    if (min === undefined && max === undefined) return number
    const highest = (max ?? 'Infinity').replace(/[A-Z_]{2,}/, 'limits.$&').replace('replicas', 'from.replicas')
    const checked = `from.within(${number}, ${min ?? 0}, ${highest}, '${name}')`
    return isEnum ? `${checked} as messages.${enums[index].name.replace('common.', '')}` : checked
  }

  function writeFunction({ short, type, fields, typed }) {
    const optional = fields.filter((field) => field.isOptional && field.kind !== 'none')
    const shapes = Array.from({ length: 1 << optional.length }, (_, mask) => {
      const absent = optional.filter((_, i) => (mask & (1 << i)) === 0)
      const present = fields.filter(
        (field) => !absent.some(({ id, kind }) => field.id === id || (kind === 'batch' && field.id === id + 1)),
      )
      return `shape(${id}, ${type}, ${placed(present)})`
    })
    const constant = short.replace(/(?<=[a-z])(?=[A-Z])/g, '_').toUpperCase()
    const isOne = shapes.length === 1
    const mask = optional
      .map(({ path, nothing }, i) => `(${propertyOf(path)} === ${nothing} ? 0 : ${1 << i})`)
      .join(' + ')
    const words = fields.filter(({ kind, bytes }) => kind !== 'none' && bytes >= 4).map(fieldWrite)
    return `
const ${constant} = ${isOne ? shapes[0] : `[\n  ${shapes.join(',\n  ')},\n]`}

function write${short}(to: Writer, value: ${typed}): void {
  to.begin(${isOne ? constant : `${constant}[${mask}] as Shape`})
${words.join('')}${lastWords(fields.filter(({ bytes }) => bytes === 1))}}
`
  }

  function lastWords(fields) {
    if (fields.length === 0) return ''
    const parts = fields.slice(0, 4).map((field, i) => [field, i])
    const condition = fields[0].isOptional ? `if (${propertyOf(fields[0].path)} !== 0) ` : ''
    return `  ${condition}to.uint32(${packed(parts, propertyOf)})\n${lastWords(fields.slice(4))}`
  }

  function fieldWrite(field) {
    const { name, kind, path, isOptional, attributes } = field
    const value = propertyOf(path)
    const limited = `${value}, limits.${attributes.get('limit')}, '${name}'`
    const line = {
      instance: () => {
        const [row, slot] = name === 'about' ? ['value.row', 'value.slot'] : [`${value}.row`, `${value}.slot`]
        return `to.instance(value.epoch, ${row}, ${slot})`
      },
      uint53: () => `to.uint53(${name.endsWith('_us') ? `Math.round(${value} * 1000)` : value})`,
      number: () => `to.uint32(${value})`,
      uint53s: () => `to.uint53s(${value}, '${name}')`,
      batch: () => `to.batch(${value})`,
      uint32s: () => `to.uint32s(${limited})`,
      ubytes: () => `to.ubytes(${limited})`,
      exactly: () => `to.exactly(${limited})`,
      list: () => {
        const { size, fields: parts } = objects[field.index]
        const lines = parts
          .filter((part) => inlineShape(part, objects)[0] >= 4)
          .map((part) => `    to.${part.base === Base.object ? 'uint53' : 'uint32'}(each.${camel(part.name)})\n`)
        const small = parts.filter((part) => inlineShape(part, objects)[0] < 4)
        const first = small[0]?.offset
        const shifted = small.map((part) => [{ ...part, path: [camel(part.name)] }, part.offset - first])
        if (small.length > 0) lines.push(`    to.uint32(${packed(shifted, (path) => `each.${path[0]}`)})\n`)
        return `to.list(${limited}, ${size / 4}, (each) => {\n${lines.join('')}  })`
      },
    }[kind]()
    return isOptional ? `  if (${value} !== ${field.nothing}) ${line}\n` : `  ${line}\n`
  }
}

/** Returns the size of the table and the offset of each field, by id; 0 for an absent field. */
function placed(fields) {
  const offsets = new Array(Math.max(...fields.map(({ id }) => id)) + 1).fill(0)
  let end = 4
  for (const isByte of [false, true]) {
    for (const { id, bytes } of fields.filter((field) => (field.bytes === 1) === isByte)) {
      offsets[id] = end
      end += bytes
    }
  }
  return `${end}, [${offsets.join(', ')}]`
}

/** Packs small numbers into one word, each at its byte offset. */
function packed(parts, expressionOf) {
  const terms = parts.map(([{ path, base }, byte]) => {
    const value = base === Base.bool ? `(${expressionOf(path)} ? 1 : 0)` : expressionOf(path)
    return byte === 0 ? value : `(${value} << ${8 * byte})`
  })
  return terms.join(' | ')
}

const propertyOf = (path) => `value.${path.join('.')}`

/** Times are in microseconds in the schema and in milliseconds in TypeScript. */
function camel(name) {
  return name.replace(/_us$/, '_ms').replace(/_(\w)/g, (_, letter) => letter.toUpperCase())
}

function put(tree, [first, ...rest], value) {
  if (rest.length === 0) tree[first] = value
  else {
    tree[first] ??= {}
    put(tree[first], rest, value)
  }
}

function literal(tree, indent) {
  if (typeof tree === 'string') return tree
  const inner = `${indent}  `
  const lines = Object.entries(tree).map(([name, value]) => `${inner}${name}: ${literal(value, inner)},\n`)
  return `{\n${lines.join('')}${indent}}`
}
