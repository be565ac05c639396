import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Builder, ByteBuffer, type Offset } from 'flatbuffers'
import { moduleOf } from '../../../scripts/typescript-modules.mjs'

/** A message as flatc's accessors read it: plain objects with the fields of the schema. */
export interface Unpacked {
  readonly bodyType: number
  readonly body: Readonly<Record<string, unknown>>
}

/**
 * flatc's own accessors and builders of a schema: what other implementations use, and an oracle for our readers and
 * writers. They share only the schema with them.
 */
export interface Accessors {
  unpack(flatbuffer: Uint8Array): Unpacked
  /** Encodes with a different layout than our writers use. */
  pack(message: Unpacked): Uint8Array
}

/** `root` is the root table of the schema. `npm run generate` writes the accessors, so that tests need no flatc. */
export async function accessorsOf(schema: string, root: string): Promise<Accessors> {
  // A static import would subject flatc's code to the compiler options of this project, which it does not meet.
  const bundle = (await moduleOf(join(import.meta.dirname, 'generated', `${schema}.ts`))) as string
  const module = await import(pathToFileURL(bundle).href)
  const accessor = module[root]
  return {
    unpack: (flatbuffer) => accessor[`getRootAs${root}`](new ByteBuffer(flatbuffer)).unpack(),
    pack: ({ bodyType, body }) => {
      const builder = new Builder(256)
      // The tests also build messages with missing fields.
      builder.requiredField = () => {}
      const [plain = ''] = Object.entries(module).find(([, each]) => each === body.constructor) ?? []
      const name = plain.slice(0, -1)
      const at = build(builder, name, module[name], body)
      accessor[`finish${root}Buffer`](builder, accessor[`create${root}`](builder, bodyType, at))
      return builder.asUint8Array().slice()
    },
  }
}

/** The static functions that flatc generates for a table. */
type Table = Readonly<Record<string, (...args: unknown[]) => Offset>>

/** flatc's own `pack` puts a struct outside of its table where the table has only one. */
function build(builder: Builder, type: string, table: Table, body: Unpacked['body']): Offset {
  const call = (name: string, ...args: unknown[]) => (table[name] as (...args: unknown[]) => Offset)(...args)
  const fields = Object.entries(body).filter(([name, value]) => !isAbsent(body, name, value))
  const vectors = new Map<string, Offset>()
  for (const [name, value] of fields) {
    if (!Array.isArray(value)) continue
    const start = table[`start${capital(name)}Vector`] as (builder: Builder, length: number) => void
    const isNumbers = typeof (value[0] ?? 0) === 'number'
    const numbers = () => call(`create${capital(name)}Vector`, builder, value)
    vectors.set(name, isNumbers && value.length > 0 ? numbers() : builder.createStructOffsetList(value, start))
  }
  call(`start${type}`, builder)
  for (const [name, value] of fields) {
    const struct = value as { readonly pack?: (builder: Builder) => Offset }
    call(`add${capital(name)}`, builder, vectors.get(name) ?? struct.pack?.(builder) ?? value)
  }
  return call(`end${type}`, builder)
}

/**
 * flatc's plain objects have an empty vector where a message has none. Dependencies are never empty, and a batch is
 * there if its footprint is not empty.
 */
function isAbsent(body: Unpacked['body'], name: string, value: unknown): boolean {
  const { footprint } = body as { readonly footprint?: readonly number[] }
  if (name === 'footprint' || name === 'commands') return footprint?.length === 0
  return (name === 'deps' || name === 'initDeps') && (value as readonly unknown[]).length === 0
}

const capital = (name: string) => name.charAt(0).toUpperCase() + name.slice(1)
