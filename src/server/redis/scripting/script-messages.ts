import { readU32, writeU32 } from '../../../core/base/bytes.ts'

/** A pub/sub message that a script has published. */
export interface ScriptMessage {
  readonly kind: 'channels' | 'shardChannels'
  readonly channel: Buffer
  readonly message: Buffer
}

/** The RESP push marker, with which no reply of a script starts. */
const MARK = 0x3e
const KINDS: readonly ScriptMessage['kind'][] = ['channels', 'shardChannels']
const HEADER_BYTES = 10

/** Prepends messages to a reply: `u8 MARK, u8 kind, u32 channel length, u32 message length, channel, message`. */
export function withMessages(messages: readonly ScriptMessage[], reply: Uint8Array): Uint8Array {
  if (messages.length === 0) return reply
  const parts = messages.map(({ kind, channel, message }) => {
    const header = Buffer.of(MARK, KINDS.indexOf(kind), 0, 0, 0, 0, 0, 0, 0, 0)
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
    const kind = KINDS[bytes[at + 1] as number] as ScriptMessage['kind']
    send({ kind, channel: bytes.subarray(start, middle), message: bytes.subarray(middle, end) })
    at = end
  }
  return bytes.subarray(at)
}
