import { readU32, writeU32 } from '../../consensus/execution/bytes.ts'

/** What a script has published. */
export interface Message {
  readonly kind: 'channels' | 'shardChannels'
  readonly channel: Buffer
  readonly message: Buffer
}

/** No reply of a script begins so: in the protocol of Redis it is a push. */
const MARK = 0x3e
const KINDS: readonly Message['kind'][] = ['channels', 'shardChannels']
const HEADER_BYTES = 10

/** Messages stand before the reply: `u8 MARK, u8 kind, u32 length of the channel, u32 length, channel, message`. */
export function withMessages(messages: readonly Message[], reply: Uint8Array): Uint8Array {
  if (messages.length === 0) return reply
  const parts = messages.map(({ kind, channel, message }) => {
    const header = Buffer.of(MARK, KINDS.indexOf(kind), 0, 0, 0, 0, 0, 0, 0, 0)
    writeU32(header, 2, channel.length)
    writeU32(header, 6, message.length)
    return Buffer.concat([header, channel, message])
  })
  return Buffer.concat([...parts, reply])
}

/** Calls `send` for each message, with views; returns the reply behind them. */
export function takeMessages(result: Uint8Array, send: (message: Message) => void): Uint8Array {
  const bytes = Buffer.from(result.buffer, result.byteOffset, result.length)
  let at = 0
  while (bytes[at] === MARK) {
    const start = at + HEADER_BYTES
    const middle = start + readU32(bytes, at + 2)
    const end = middle + readU32(bytes, at + 6)
    const kind = KINDS[bytes[at + 1] as number] as Message['kind']
    send({ kind, channel: bytes.subarray(start, middle), message: bytes.subarray(middle, end) })
    at = end
  }
  return bytes.subarray(at)
}
