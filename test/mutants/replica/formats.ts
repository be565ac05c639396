import { FORMAT_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { LATEST_FORMAT } from '../../../src/store/base/format.ts'
import type { Patch } from '../../support/patches.ts'
import type { Mutant } from '../mutant.ts'

const CODEC = 'core/codec/format.test.ts'
const COMMANDS = 'store/commands/format.slow.test.ts'
const CONSTANTS = 'upgrade/constants-format.slow.test.ts'
export const RELEASE_COMPARISON = 'upgrade/commands.campaign.test.ts'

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

/** No release has frozen this format. */
const NEXT_FORMAT = FORMAT_VERSION + 1

/** A command that is added as docs/internals/formats.md says. */
export const NEW_COMMAND: Patch = {
  file: 'store/commands/strings/strings.ts',
  from: '  append: {\n',
  to: `  attach: { spec: [3, writes(1), 'write'], help: ['key value', ''],
    since: ${NEXT_FORMAT}, run: ({ out }) => out.ok() },
  append: {\n`,
}

const RUNNER = 'server/redis/script-runner.ts'

/** One place has the format of a new command too early. It replaces the last occurrence of `format` in `from`. */
function ahead(what: string, file: string, from: string, format: string): Mutant {
  const at = from.lastIndexOf(format)
  const next = JSON.stringify({ ...LATEST_FORMAT, number: NEXT_FORMAT })
  return unchecked(what, NEW_COMMAND, {
    file,
    from,
    to: `${from.slice(0, at)}${next}${from.slice(at + format.length)}`,
  })
}

const OLDER_FORMAT: readonly Mutant[] = [
  unchecked('the store follows the binary', NEW_COMMAND, {
    file: 'store/key-value/machine.ts',
    from: 'keyspace.format = formatOf(format)',
    to: `keyspace.format = formatOf(${NEXT_FORMAT})`,
  }),
  ahead('a footprint', 'store/key-value/machine.ts', 'keys, this.format)', 'this.format'),
  ahead('the footprint of a data command', 'store/commands/operations.ts', 'keyEnd, end, format), keys)', 'format'),
  ahead('a data command', 'store/commands/apply.ts', 'item.end, keyspace.format', 'keyspace.format'),
  ahead('a transaction', 'store/key-value/transaction.ts', 'end, keyspace.format', 'keyspace.format'),
  unchecked('a new command', NEW_COMMAND, {
    file: 'store/commands/decoding.ts',
    from: 'definition.since > number',
    to: 'false',
  }),
  ahead('a new command in a script', RUNNER, 'run.calls.format)\n  if (run.script', 'run.calls.format'),
  ahead('a new command in acl_check_cmd', RUNNER, 'run.calls.format)\n  if (command', 'run.calls.format'),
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

/** Changes that work among equal binaries, but need a new format (docs/internals/formats.md). */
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
  unpinned('another work credit', 'consensus/execution/format.test.ts', {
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
  ...OLDER_FORMAT,
]
