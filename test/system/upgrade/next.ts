import { FORMAT_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import type { Patch } from '../../support/patches.ts'

export const NEXT_FORMAT = FORMAT_VERSION + 1

/**
 * The patches that turn this release into one with the next format: different messages, records and snapshots, a
 * different state hash, different footprints and script replies, and a new command.
 */
export const NEXT: readonly Patch[] = [
  {
    file: 'core/protocol/cluster-version.ts',
    from: `export const FORMAT_VERSION = ${FORMAT_VERSION}\n`,
    to: `export const FORMAT_VERSION = ${NEXT_FORMAT}\nexport const present = { isNext: false }\n`,
  },
  // The store reads its differences from its `Format`. The footprint builder has none, so it gets a global flag.
  { file: 'store/base/format.ts', from: '  return {\n', to: `  return {\n    isNext: number >= ${NEXT_FORMAT},\n` },
  {
    file: 'store/key-value/machine.ts',
    from: '        calls.use(this.format, machine)\n',
    to: '        calls.use(this.format, machine)\n        present.isNext = this.format.isNext\n',
  },
  {
    file: 'store/key-value/machine.ts',
    from: "import { Applier } from './applier.ts'\n",
    to:
      "import { Applier } from './applier.ts'\n" + "import { present } from '../../core/protocol/cluster-version.ts'\n",
  },
  {
    file: 'store/key-value/machine.ts',
    from: 'return hex(parts.reduce(',
    to: "return (this.format.isNext ? 'next' : '') + hex(parts.reduce(",
  },
  // Footprints.
  {
    file: 'core/engine/footprint.ts',
    from: '    this.#writes[this.#writeWords++] = hashed.lo\n',
    to: '    this.#writes[this.#writeWords++] = hashed.lo ^ (present.isNext ? 1 : 0)\n',
  },
  {
    file: 'core/engine/footprint.ts',
    from: '    this.#reads[this.#readWords++] = hashed.lo\n',
    to: '    this.#reads[this.#readWords++] = hashed.lo ^ (present.isNext ? 1 : 0)\n',
  },
  {
    file: 'core/engine/footprint.ts',
    from: '    this.#writes[this.#writeWords++] = lo\n',
    to: '    this.#writes[this.#writeWords++] = lo ^ (present.isNext ? 1 : 0)\n',
  },
  {
    file: 'core/engine/footprint.ts',
    from: '    this.#reads[this.#readWords++] = lo\n',
    to: '    this.#reads[this.#readWords++] = lo ^ (present.isNext ? 1 : 0)\n',
  },
  {
    file: 'core/engine/footprint.ts',
    from: 'const SEED_LO = ',
    to: "import { present } from '../protocol/cluster-version.ts'\nconst SEED_LO = ",
  },
  // Messages between replicas.
  {
    file: 'consensus/node/member/peer-frames.ts',
    from: 'frames = sealedFrames(parts, this.#members.epoch, FRAME_BYTES)',
    to: 'frames = sealedFrames(parts.map((part) => turned(part, this.#members)), this.#members.epoch, FRAME_BYTES)',
  },
  {
    file: 'consensus/node/member/peer-frames.ts',
    from: 'decodeFrame(frame.content, this.#members',
    to: 'decodeFrame(turned(frame.content, this.#members), this.#members',
  },
  {
    file: 'consensus/node/member/peer-frames.ts',
    from: 'function areSame(',
    to: `export function turned(bytes: Uint8Array, { clusterVersion }: Membership): Uint8Array {
  return clusterVersion.format >= ${NEXT_FORMAT} ? bytes.map((byte) => byte ^ 0xff) : bytes
}

function areSame(`,
  },
  {
    file: 'consensus/node/member/transfers.ts',
    from: 'encodeSealed(message, this.#members.epoch)',
    to: 'sealedFrames([turned(encodeMessage(message), this.#members)], this.#members.epoch)[0]',
  },
  {
    file: 'consensus/node/member/transfers.ts',
    from: 'import { encodeSealed }',
    to: `import { turned } from './peer-frames.ts'
import { sealedFrames } from '../../../core/codec/frame.ts'
import { encodeMessage }`,
  },
  // Records, and the core in checkpoints.
  {
    file: 'core/codec/core.ts',
    from: 'writer.open(IDENTIFIER, format, records.length)',
    to: `writer.open(IDENTIFIER + (format >= ${NEXT_FORMAT} ? 1 : 0), format, records.length)`,
  },
  {
    file: 'core/codec/core.ts',
    from: 'view.getUint32(0, true) !== IDENTIFIER)',
    to: `view.getUint32(0, true) !== IDENTIFIER + (clusterVersion.format >= ${NEXT_FORMAT} ? 1 : 0))`,
  },
  {
    file: 'core/codec/core-snapshot.ts',
    from: '  writer.u32(IDENTIFIER)\n',
    to: `  writer.u32(IDENTIFIER + (clusterVersion.format >= ${NEXT_FORMAT} ? 1 : 0))\n`,
  },
  {
    file: 'core/codec/core-snapshot.ts',
    from: 'reader.u32() === IDENTIFIER,',
    to: `reader.u32() === IDENTIFIER + (members.clusterVersion.format >= ${NEXT_FORMAT} ? 1 : 0),`,
  },
  // Replies in scripts: only those with this word, so that real applications keep working.
  {
    file: 'store/scripting/script.ts',
    from: '      result.bytes(reply)\n',
    to: `      const differs = keyspace.format.isNext && Buffer.from(reply).includes('banana')
      result.bytes(differs ? reply.map((byte) => (byte === 0x61 ? 0x41 : byte)) : reply)\n`,
  },
  // A new command: ATTACH key value.
  {
    file: 'store/commands/strings/strings.ts',
    from: '  append: {\n',
    to: `  attach: {
    spec: [3, writes(1), 'write denyoom fast'],
    help: ['key value', 'Appends to a value.'],
    since: ${NEXT_FORMAT},
    run: (context) => overwrite(context, null, context.args[0] as Uint8Array),
  },
  append: {\n`,
  },
]
