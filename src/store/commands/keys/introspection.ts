import { latin1 } from '../../../core/base/bytes.ts'
import { Collection } from '../../keyspace/collection.ts'
import type { StringValue } from '../../keyspace/paged-string.ts'
import { type CommandContext, ReplyError } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads } from '../handler/key-specs.ts'
import { MAX_COMPACT_BYTES, MAX_COMPACT_ENTRIES } from '../handler/members.ts'

/** The longest string for which Redis reports the encoding `embstr`. */
const EMBEDDED_BYTES = 44

const INTEGER = /^(0|-?[1-9]\d{0,18})$/
const isInteger = (text: string) => INTEGER.test(text) && BigInt(text) === BigInt.asIntN(64, BigInt(text))

/** The commands that describe a key of any type. */
export const INTROSPECTION: Declarations = {
  type: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Returns the type of a key, or none.'],
    run: (context) => {
      const found = context.look(context.keys[0] as Uint8Array)
      context.out.status(found === null ? 'none' : found instanceof Collection ? found.type : 'string')
    },
  },
  'memory|usage': {
    spec: [-2, reads(1), 'readonly'],
    help: ['key [SAMPLES count]', 'Returns the logical size of a key in bytes.'],
    run: ({ keyspace, keys, out }) => {
      const key = keys[0] as Uint8Array
      const entry = keyspace.find(key, 0, key.length)
      if (entry < 0) out.nothing()
      else out.integer(keyspace.sizeOf(entry))
    },
  },
  'object|encoding': {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Returns the encoding that Redis would use.'],
    run: (context) => {
      const found = context.look(context.keys[0] as Uint8Array)
      if (found === null) context.out.nothing()
      else context.out.text(found instanceof Collection ? formOf(found) : formOfString(found))
    },
  },
  'object|refcount': {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Always returns 1.'],
    run: (context) => replyIfExists(context, 1),
  },
  'object|idletime': {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Always returns 0: access times are not tracked.'],
    run: (context) => replyIfExists(context, 0),
  },
  'object|freq': {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Not supported: access frequency is not tracked.'],
    run: () => {
      throw new ReplyError(
        'ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching ' +
          'between policies at runtime LRU and LFU data will take some time to adjust.',
      )
    },
  },
}

function replyIfExists(context: CommandContext, number: number): void {
  if (context.look(context.keys[0] as Uint8Array) === null) context.out.nothing()
  else context.out.integer(number)
}

function formOfString(value: StringValue): string {
  if (value.length <= 20 && isInteger(latin1(value.subarray()))) return 'int'
  return value.length <= EMBEDDED_BYTES ? 'embstr' : 'raw'
}

/** Returns the encoding that Redis 7.0 would report. */
function formOf({ type, elements }: Collection): string {
  if (type === 'stream') return 'stream'
  if (type === 'list') return 'quicklist'
  const isSmall =
    elements.count <= MAX_COMPACT_ENTRIES[type as keyof typeof MAX_COMPACT_ENTRIES] &&
    Array.from(elements.entries(), ({ bytes, keyStart, keyEnd, valueStart, end }) => {
      if (type === 'set') return isInteger(latin1(bytes, keyStart + 4, keyEnd))
      return keyEnd - keyStart - 4 <= MAX_COMPACT_BYTES && end - valueStart <= MAX_COMPACT_BYTES
    }).every((one) => one)
  if (type === 'set') return isSmall ? 'intset' : 'hashtable'
  if (isSmall) return 'listpack'
  return type === 'zset' ? 'skiplist' : 'hashtable'
}
