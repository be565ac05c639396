import { CommandDefinition, type Declarations } from './handler/definition.ts'
import { FIELD_TTLS } from './hashes/field-ttls.ts'
import { HASHES } from './hashes/hashes.ts'
import { HYPERLOGLOGS } from './hyperloglogs/hyperloglogs.ts'
import { INTROSPECTION } from './keys/introspection.ts'
import { KEYS } from './keys/keys.ts'
import { SORTING } from './keys/sort.ts'
import { TTLS } from './keys/ttls.ts'
import { KEYSPACE } from './keys/whole-databases.ts'
import { LISTS } from './lists/lists.ts'
import { NameIndex } from './name-index.ts'
import { SETS } from './sets/sets.ts'
import { COMBINED_SETS } from './sorted-sets/combined-sets.ts'
import { SORTED_RANGES } from './sorted-sets/sorted-ranges.ts'
import { SORTED_SETS } from './sorted-sets/sorted-sets.ts'
import { REMOVED_ENTRIES } from './streams/removed-entries.ts'
import { STREAMS } from './streams/stream-entries.ts'
import { STREAM_GROUPS } from './streams/stream-groups.ts'
import { STREAM_INFO } from './streams/stream-info.ts'
import { BIT_FIELDS } from './strings/bit-fields.ts'
import { BITS } from './strings/bits.ts'
import { LCS } from './strings/lcs.ts'
import { STRINGS } from './strings/strings.ts'

/** The declarations of each section of the help. */
const GROUPS: { readonly [group: string]: readonly Declarations[] } = {
  string: [STRINGS, LCS],
  bitmap: [BITS, BIT_FIELDS],
  hyperloglog: [HYPERLOGLOGS],
  hash: [HASHES, FIELD_TTLS],
  list: [LISTS],
  set: [SETS],
  'sorted-set': [SORTED_SETS, SORTED_RANGES, COMBINED_SETS],
  stream: [STREAMS, REMOVED_ENTRIES, STREAM_GROUPS, STREAM_INFO],
  generic: [KEYS, TTLS, KEYSPACE, INTROSPECTION, SORTING],
}

/** The summaries of the commands that consist of subcommands. */
export const CONTAINERS: { readonly [name: string]: string } = {
  memory: 'Reports memory usage.',
  object: 'Inspects the value of a key.',
  xgroup: 'Manages consumer groups.',
  xinfo: 'Inspects streams.',
}

/** The command table: all Redis data commands. */
export const DEFINITIONS: readonly CommandDefinition[] = Object.entries(GROUPS).flatMap(([group, files]) =>
  files.flatMap((file) =>
    Object.entries(file).map(([name, declaration]) => new CommandDefinition(name, group, declaration)),
  ),
)

export const DEFINITIONS_BY_NAME: NameIndex<CommandDefinition> = new NameIndex(
  DEFINITIONS.map((definition) => [definition.name, definition]),
)
