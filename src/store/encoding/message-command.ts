import { readU32, readU64, writeU16, writeU32, writeU64 } from '../../core/base/bytes.ts'
import type { NoticeId } from '../../core/protocol/messages.ts'
import type { ItemRange } from './command-results.ts'
import { Code, ITEM_HEADER_BYTES } from './commands.ts'
import { allocate } from './data-command.ts'

export type { NoticeId }

export const CHANNEL_KINDS = ['channels', 'shardChannels'] as const
export type ChannelKind = (typeof CHANNEL_KINDS)[number]

/** A pub/sub message that every replica delivers when it executes its command. */
export interface LoggedMessage {
  readonly kind: ChannelKind
  readonly channel: Uint8Array
  readonly payload: Uint8Array
  /** The 32 bits that order the commands of its connection (`orderOf`). */
  readonly lane: number
  /** The notice with the last message that its connection has sent outside the log; null for none. */
  readonly after: NoticeId | null
}

/** The size of a notice id: `u32 origin, u64 start, u64 number`, all 0 for none. */
export const NOTICE_ID_BYTES = 20

/**
 * The key of a publish item is the channel, and may be empty. Its payload is `u8 kind, u32 lane`, a notice id, and the
 * message.
 */
export const PUBLISH_BYTES: number = 5 + NOTICE_ID_BYTES

/** Builds an item that publishes a message. Its result has no value. */
export function publishCommand({ kind, channel, payload, lane, after }: LoggedMessage): Uint8Array {
  const at = ITEM_HEADER_BYTES + channel.length
  const bytes = allocate(at + PUBLISH_BYTES + payload.length)
  bytes[0] = Code.publish
  writeU16(bytes, 2, channel.length)
  bytes.set(channel, ITEM_HEADER_BYTES)
  bytes[at] = CHANNEL_KINDS.indexOf(kind)
  writeU32(bytes, at + 1, lane)
  writeNoticeId(bytes, at + 5, after)
  bytes.set(payload, at + PUBLISH_BYTES)
  return bytes
}

/** Decodes a valid publish item into views. */
export function readMessage({ bytes, keyStart, keyEnd, end }: ItemRange): LoggedMessage {
  return {
    kind: CHANNEL_KINDS[bytes[keyEnd] as number] as ChannelKind,
    channel: bytes.subarray(keyStart, keyEnd),
    payload: bytes.subarray(keyEnd + PUBLISH_BYTES, end),
    lane: readU32(bytes, keyEnd + 1),
    after: readNoticeId(bytes, keyEnd + 5),
  }
}

/** The bytes must be zeroed. */
export function writeNoticeId(bytes: Uint8Array, at: number, id: NoticeId | null): void {
  if (id === null) return
  writeU32(bytes, at, id.origin)
  writeU64(bytes, at + 4, id.start)
  writeU64(bytes, at + 12, id.number)
}

export function readNoticeId(bytes: Uint8Array, at: number): NoticeId | null {
  const number = at + NOTICE_ID_BYTES > bytes.length ? 0 : readU64(bytes, at + 12)
  return number === 0 ? null : { origin: readU32(bytes, at), start: readU64(bytes, at + 4), number }
}
