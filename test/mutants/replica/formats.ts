import type { Patch } from '../../support/patches.ts'
import type { Mutant } from '../mutant.ts'

const CODEC = 'core/codec/format.test.ts'
const COMMANDS = 'store/commands/format.slow.test.ts'

function unpinned(what: string, file: string, patch: Patch): Mutant {
  return { name: `same format: ${what}`, patches: [patch], detector: { by: 'test', file } }
}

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
]
