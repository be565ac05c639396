import type { TypeName } from '../../store/keyspace/collection-root.ts'
import { bytesText, countText } from './units.ts'

/** The response to `GET /browse/KEY`: the metadata of a key, and one page of its elements. */
export interface KeyPage {
  readonly type: 'string' | TypeName
  /** The remaining TTL; null if the key has none, and `unknown` if the replica does not know the agreed time. */
  readonly ttlMs: number | 'unknown' | null
  /** The number of elements of a collection, or of bytes of a string. */
  readonly length: number
  /** The size of the key as it counts against the memory limit. */
  readonly memoryBytes: number
  /** For the `If-Match` of a write to `/kv/KEY`. It changes with any element, and with the expiry time. */
  readonly etag: string
  /** Empty for a string. */
  readonly elements: readonly PageElement[]
  /** The cursor of the next page; null on the last one. */
  readonly next: string | null
}

type DataName = 'field' | 'value' | 'member'

/**
 * An element of a list (`index`, `value`), hash (`field`, `value`), set (`member`), sorted set (`score`, `member`) or
 * stream (`id`, `fields`). Data that is not UTF-8 is in base64, for example as `value64`.
 */
export type PageElement = { readonly [name in DataName | `${DataName}64`]?: string } & {
  readonly index?: number
  readonly score?: number | 'inf' | '-inf'
  readonly id?: string
  readonly fields?: readonly PageElement[]
}

/** The maximum `limit` of a request. */
export const MAX_PAGE_ELEMENTS = 1000

/** How each type is presented: its name, the unit of its length, and the columns of {@link rowsOf}. */
export const KEY_TYPES = {
  string: { name: 'string', unit: ['byte', 'bytes'], columns: [] },
  list: { name: 'list', unit: ['element', 'elements'], columns: ['index', 'value'] },
  hash: { name: 'hash', unit: ['field', 'fields'], columns: ['field', 'value'] },
  set: { name: 'set', unit: ['member', 'members'], columns: ['member'] },
  zset: { name: 'sorted set', unit: ['member', 'members'], columns: ['score', 'member'] },
  stream: { name: 'stream', unit: ['entry', 'entries'], columns: ['id', 'field', 'value'] },
} as const

/** Describes a key in one line: `list, 120 elements, 4.5 KiB of memory, TTL 60 s`. */
export function keySummary({ type, length, memoryBytes, ttlMs }: KeyPage): string {
  const { name, unit } = KEY_TYPES[type]
  const remaining = typeof ttlMs === 'number' ? `${Math.ceil(ttlMs / 1000).toLocaleString('en')} s` : ttlMs
  const ttl = remaining === null ? 'no TTL' : `TTL ${remaining}`
  return `${name}, ${countText(length, unit[0], unit[1])}, ${bytesText(memoryBytes)} of memory, ${ttl}`
}

/**
 * Returns the elements of a page as table rows. A stream entry has one row per field.
 *
 * @param format formats untrusted data, which is either text or base64
 */
export function rowsOf(
  { type, elements }: KeyPage,
  format: (text: string | undefined, base64: string | undefined) => string,
): string[][] {
  const rows = elements.flatMap((element) => element.fields?.map((field) => ({ ...element, ...field })) ?? [element])
  return rows.map((row) =>
    KEY_TYPES[type].columns.map((name) =>
      name === 'index' || name === 'score' || name === 'id' ? String(row[name]) : format(row[name], row[`${name}64`]),
    ),
  )
}
