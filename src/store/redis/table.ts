import { COMBINED_SETS } from '../collections/combined-sets.ts'
import { FIELD_TTLS } from '../collections/field-ttls.ts'
import { HASHES } from '../collections/hash.ts'
import { KEYS as INSPECTIONS } from '../collections/keys.ts'
import { LISTS } from '../collections/list.ts'
import { REMOVED_ENTRIES } from '../collections/removed-entries.ts'
import { SETS } from '../collections/set.ts'
import { SORTING } from '../collections/sort.ts'
import { SORTED_RANGES } from '../collections/sorted-ranges.ts'
import { SORTED_SETS } from '../collections/sorted-set.ts'
import { STREAMS } from '../collections/stream-entries.ts'
import { STREAM_GROUPS } from '../collections/stream-groups.ts'
import { STREAM_INFO } from '../collections/stream-info.ts'
import { STRINGS as BIT_FIELDS } from '../collections/strings.ts'
import { BITS } from './bits.ts'
import { HYPERLOGLOGS } from './hyperloglogs.ts'
import { KEYS } from './keys.ts'
import { KEYSPACE } from './keyspace.ts'
import { LCS } from './lcs.ts'
import { NameIndex } from './name-index.ts'
import { Row, type Rows } from './row.ts'
import { STRINGS } from './strings.ts'
import { TTLS } from './ttls.ts'

/** The declarations of each section of the help. */
const GROUPS: { readonly [group: string]: readonly Rows[] } = {
  string: [STRINGS, LCS],
  bitmap: [BITS, BIT_FIELDS],
  hyperloglog: [HYPERLOGLOGS],
  hash: [HASHES, FIELD_TTLS],
  list: [LISTS],
  set: [SETS],
  'sorted-set': [SORTED_SETS, SORTED_RANGES, COMBINED_SETS],
  stream: [STREAMS, REMOVED_ENTRIES, STREAM_GROUPS, STREAM_INFO],
  generic: [KEYS, TTLS, KEYSPACE, INSPECTIONS, SORTING],
}

/** The summaries of the commands that consist of subcommands. */
export const CONTAINERS: { readonly [name: string]: string } = {
  memory: 'Reports memory usage.',
  object: 'Inspects the value of a key.',
  xgroup: 'Manages consumer groups.',
  xinfo: 'Inspects streams.',
}

/** The command table: all Redis data commands. */
export const ROWS: readonly Row[] = Object.entries(GROUPS).flatMap(([group, files]) =>
  files.flatMap((rows) => Object.entries(rows).map(([name, declaration]) => new Row(name, group, declaration))),
)

export const ROWS_BY_NAME: NameIndex<Row> = new NameIndex(ROWS.map((row) => [row.name, row]))
