import { FORMAT_VERSION } from '../../../../src/core/protocol/cluster-version.ts'
import { LATEST_FORMAT } from '../../../../src/store/base/format.ts'
import type { Patch } from '../../../support/patches.ts'
import type { Mutant } from '../mutant.ts'

const CODEC = 'core/codec/format.test.ts'
const COMMANDS = 'store/commands/format.slow.test.ts'
const CONSTANTS = 'system/upgrade/constants-format.slow.test.ts'
export const RELEASE_COMPARISON = 'system/upgrade/commands.campaign.test.ts'

function unpinned(what: string, file: string, patch: Patch): Mutant {
  return { name: `same format: ${what}`, patches: [patch], detector: { by: 'test', file } }
}

function doubled(file: string, name: string): Mutant {
  return unpinned(`${name} is doubled`, CONSTANTS, { file, from: `const ${name} = `, to: `const ${name} = 2 * ` })
}

/** A check of the format is missing, so that the working tree differs from a release in the format of that release. */
function unchecked(what: string, ...patches: readonly Patch[]): Mutant {
  return { name: `older format: ${what}`, patches, detector: { by: 'test', file: RELEASE_COMPARISON } }
}

/** A field of `Format` has its new value in the format before `since` too. */
function early(field: string, since: number): Mutant {
  return unchecked(field, {
    file: 'store/base/format.ts',
    from: `${field}: number >= ${since}`,
    to: `${field}: number >= ${since - 1}`,
  })
}

/** One place follows the format of the binary. It replaces the last occurrence of `format` in `from`. */
function ignored(file: string, from: string, format: string, number = FORMAT_VERSION): Patch {
  const at = from.lastIndexOf(format)
  const latest = JSON.stringify({ ...LATEST_FORMAT, number })
  return { file, from, to: `${from.slice(0, at)}${latest}${from.slice(at + format.length)}` }
}

/** No release has frozen this format. */
const NEXT_FORMAT = FORMAT_VERSION + 1

/** A command that is added as CONTRIBUTING.md says. */
export const NEW_COMMAND: Patch = {
  file: 'store/commands/strings/strings.ts',
  from: '  append: {\n',
  to: `  attach: { spec: [3, writes(1), 'write'], help: ['key value', ''],
    since: ${NEXT_FORMAT}, run: ({ out }) => out.ok() },
  append: {\n`,
}

const OPERATIONS = 'store/commands/operations.ts'
const RUNNER = 'server/redis/script-runner.ts'
const SCRIPT_CALLS = 'store/scripting/script-calls.ts'
const JSON_CALLS = 'store/json/json-calls.ts'
const VALUES = 'store/commands/handler/values.ts'
const RESULT_BYTES = 'store/key-value/result-bytes.ts'

const OLDER_FORMAT: readonly Mutant[] = [
  ...['maxKeyBytes', 'maxStringBytes', 'hasPagedStrings', 'clampsBitPosRange', 'scansByScore', 'countsReceivers'].map(
    (field) => early(field, 14),
  ),
  early('hasTaggedCursors', 15),
  early('ordersTimes', 17),
  early('refusesRounding', 17),
  early('timesTokens', 17),
  early('lowersStamps', 18),
  early('purgesWithoutTime', 19),
  // The comparison with the releases calls no JSON transactions.
  { ...early('checksTimers', 18), detector: { by: 'test', file: 'system/upgrade/transactions-format.test.ts' } },
  { ...early('boundsTimers', 19), detector: { by: 'test', file: 'system/upgrade/transactions-format.test.ts' } },
  unchecked('a footprint', ignored('store/key-value/machine.ts', 'keys, this.format)', 'this.format')),
  unchecked('the key of an item', { file: OPERATIONS, from: 'keyLength > format.maxKeyBytes', to: 'keyLength > 8192' }),
  unchecked('the footprint of a data command', ignored(OPERATIONS, 'keyEnd, end, format), keys', 'format')),
  unchecked('the footprint of a script', ignored(OPERATIONS, 'declaredKeys(script, format)', 'format')),
  unchecked('the refusal of receivers', { file: OPERATIONS, from: '!format.countsReceivers', to: 'false' }),
  unchecked('an opcode', ignored(OPERATIONS, '<= keys.format', 'keys.format')),
  unchecked('a data command', ignored('store/commands/apply.ts', 'item.end, keyspace.format', 'keyspace.format')),
  unchecked('the first key', {
    file: 'store/commands/decoding.ts',
    from: 'keyStart > maxKeyBytes',
    to: 'keyStart > 8192',
  }),
  unchecked('a later key', { file: 'store/commands/decoding.ts', from: 'from > maxKeyBytes', to: 'from > 8192' }),
  unchecked('a transaction', ignored('store/key-value/transaction.ts', 'end, keyspace.format', 'keyspace.format')),
  unchecked('a deletion', ignored('store/key-value/applier.ts', 'end, keyspace.format', 'keyspace.format')),
  unchecked(
    'the expiries before a command',
    ignored('store/key-value/expiries.ts', 'start, end, format) ? commands', 'format'),
    ignored('store/key-value/expiries.ts', 'start, end, this.#keyspace.format', 'this.#keyspace.format'),
  ),
  unchecked('the strings of a transaction', ignored(RESULT_BYTES, 'start, end, keyspace.format', 'keyspace.format')),
  unchecked('the strings of a data command', ignored(RESULT_BYTES, 'keyEnd, end, keyspace.format', 'keyspace.format')),
  unchecked('the footprint of a JSON call', ignored(JSON_CALLS, 'this.#format))\n      return', 'this.#format')),
  unchecked('a JSON call', ignored(JSON_CALLS, 'this.#format))\n      const', 'this.#format')),
  unchecked('the flags of a script', ignored('store/scripting/script.ts', 'end, keyspace.format', 'keyspace.format')),
  unchecked('the keys of a call in a script', ignored(SCRIPT_CALLS, 'bound.keys, this.format', 'this.format')),
  unchecked('the scope of a script', ignored(SCRIPT_CALLS, 'Footprint(this.#script, this.format', 'this.format')),
  unchecked('the length of a string', { file: VALUES, from: 'length > format.maxStringBytes', to: 'length > 1 << 29' }),
  unchecked('the error for a long string', { file: VALUES, from: '{format.maxStringBytes}', to: '{1 << 29}' }),
  unchecked('pages', { file: VALUES, from: 'keyspace.format.hasPagedStrings', to: 'true' }),
  unchecked('BITPOS', {
    file: 'store/commands/strings/bits.ts',
    from: 'context.keyspace.format.clampsBitPosRange',
    to: 'true',
  }),
  unchecked('ZSCAN', {
    file: 'store/commands/sorted-sets/sorted-sets.ts',
    from: 'context.keyspace.format.scansByScore',
    to: 'true',
  }),
  unchecked('a new command', NEW_COMMAND, {
    file: 'store/commands/decoding.ts',
    from: 'definition.since > number',
    to: 'false',
  }),
  unchecked(
    'a new command in a script',
    NEW_COMMAND,
    ignored(RUNNER, 'run.calls.format)\n  if (run.script', 'run.calls.format', NEXT_FORMAT),
  ),
  unchecked(
    'a new command in acl_check_cmd',
    NEW_COMMAND,
    ignored(RUNNER, 'run.calls.format)\n  if (command', 'run.calls.format', NEXT_FORMAT),
  ),
  unchecked('stampsMicroseconds is set too early', {
    file: 'store/base/format.ts',
    from: 'stampsMicroseconds: number >= 16',
    to: 'stampsMicroseconds: true',
  }),
  unchecked('a stamp ignores stampsMicroseconds', {
    file: 'store/commands/operations.ts',
    from: ' && format.stampsMicroseconds',
    to: '',
  }),
  unchecked('a new option', {
    file: 'store/commands/strings/strings.ts',
    from: "    spec: [2, reads(1), 'readonly fast'],\n    help: ['key', 'Returns the length of a value.'",
    to: "    spec: [-2, reads(1), 'readonly fast'],\n    help: ['key [FAST]', 'Returns the length of a value.'",
  }),
]

/** Changes that work among equal binaries, but need a new format (CONTRIBUTING.md). */
export const FORMATS: readonly Mutant[] = [
  unpinned('a new message', CODEC, {
    file: 'core/protocol/messages.ts',
    from: 'export const MessageType = {\n',
    to: 'export const MessageType = {\n  hint: 99,\n',
  }),
  unpinned('a new command', COMMANDS, {
    file: 'store/commands/strings/strings.ts',
    from: '  append: {\n',
    to: `  attach: { spec: [2, writes(1), 'write'], help: ['key', ''], run: ({ out }) => out.ok() },
  append: {\n`,
  }),
  unpinned('another effect with the same reply', COMMANDS, {
    file: 'store/commands/keys/ttl-operations.ts',
    from: 'keyspace.expire(bytes, keyStart, keyEnd, expiresAt,',
    to: 'keyspace.expire(bytes, keyStart, keyEnd, expiresAt && expiresAt + 1,',
  }),
  unpinned('another charge', COMMANDS, {
    file: 'store/tree/tree.ts',
    from: 'const SHORT_PREFIX_BYTES = 32',
    to: 'const SHORT_PREFIX_BYTES = 33',
  }),
  unpinned('another work credit', 'consensus/execution/format.slow.test.ts', {
    file: 'consensus/execution/group-allowance.ts',
    from: 'const CREDIT_FACTOR = 6',
    to: 'const CREDIT_FACTOR = 7',
  }),
  doubled('store/commands/handler/members.ts', 'MAX_SCANNED'),
  doubled('store/commands/keys/whole-databases.ts', 'MAX_FAST_FLUSH_KEYS'),
  doubled('consensus/execution/session.ts', 'MAX_SMALL_BYTES'),
  unpinned('a new limit', CONSTANTS, {
    file: 'store/commands/strings/lcs.ts',
    from: 'const MAX_CELLS = ',
    to: 'const MAX_MATCHES = 1000\nconst MAX_CELLS = ',
  }),
  {
    name: 'differences omit a word whose lowest byte is unchanged',
    patches: [{ file: 'consensus/transport/differences.ts', from: 'increase === 0', to: 'increase % 256 === 0' }],
    detector: { by: 'simulator' },
  },
  ...OLDER_FORMAT,
]
