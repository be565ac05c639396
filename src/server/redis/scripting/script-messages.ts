// Below format 17, the messages of a script are in its result, and its port sends them.

import { readU32, writeU32 } from '../../../core/base/bytes.ts'
import { compareMetered } from '../../../store/base/scratch.ts'
import { EMPTY } from '../../../store/encoding/commands.ts'
import { CHANNEL_KINDS, type ChannelKind } from '../../../store/encoding/message-command.ts'

/** A pub/sub message that a script has published. */
export interface ScriptMessage {
  readonly kind: ChannelKind
  readonly channel: Buffer
  readonly message: Buffer
}

/** The RESP push marker, with which no reply of a script starts. */
const MARK = 0x3e
const HEADER_BYTES = 10

/** Prepends messages to a reply: `u8 MARK, u8 kind, u32 channel length, u32 message length, channel, message`. */
export function withMessages(messages: readonly ScriptMessage[], reply: Uint8Array): Uint8Array {
  if (messages.length === 0) return reply
  const parts = messages.map(({ kind, channel, message }) => {
    const header = Buffer.of(MARK, CHANNEL_KINDS.indexOf(kind), 0, 0, 0, 0, 0, 0, 0, 0)
    writeU32(header, 2, channel.length)
    writeU32(header, 6, message.length)
    return Buffer.concat([header, channel, message])
  })
  return Buffer.concat([...parts, reply])
}

/** Calls `send` with views of each message; returns the reply that follows them. */
export function takeMessages(result: Uint8Array, send: (message: ScriptMessage) => void): Uint8Array {
  const bytes = Buffer.from(result.buffer, result.byteOffset, result.length)
  let at = 0
  while (bytes[at] === MARK) {
    const start = at + HEADER_BYTES
    const middle = start + readU32(bytes, at + 2)
    const end = middle + readU32(bytes, at + 6)
    const kind = CHANNEL_KINDS[bytes[at + 1] as number] as ScriptMessage['kind']
    send({ kind, channel: bytes.subarray(start, middle), message: bytes.subarray(middle, end) })
    at = end
  }
  return bytes.subarray(at)
}

/** Only this many entries of `KEYS` count as channels, because each is matched against the patterns of all clients. */
const MAX_COUNTED_KEYS = 16

const countAt = (index: number, kind: ScriptMessage['kind']) =>
  4 * (CHANNEL_KINDS.length * index + CHANNEL_KINDS.indexOf(kind))

/** Encodes `Script.receivers`: for each of the first keys, a `u32` per kind of channel. It is empty if all are 0. */
export function countReceivers(
  keys: readonly Buffer[],
  count: (kind: ScriptMessage['kind'], channel: Buffer) => number,
): Uint8Array {
  const channels = keys.slice(0, MAX_COUNTED_KEYS)
  const counts = new Uint8Array(4 * CHANNEL_KINDS.length * channels.length)
  for (const [index, channel] of channels.entries()) {
    for (const kind of CHANNEL_KINDS) writeU32(counts, countAt(index, kind), count(kind, channel))
  }
  return counts.some((byte) => byte !== 0) ? counts : EMPTY
}

/** The number of receivers that {@link countReceivers} has found for a message; 0 if its channel is not a key. */
export function receiversOf({ kind, channel }: ScriptMessage, keys: readonly Uint8Array[], counts: Uint8Array): number {
  for (const [index, key] of keys.entries()) {
    const at = countAt(index, kind)
    if (at + 4 > counts.length) break
    if (compareMetered(key, 0, key.length, channel, 0, channel.length) === 0) return readU32(counts, at)
  }
  return 0
}
