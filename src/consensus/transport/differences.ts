/**
 * From format 18 on, the main connection of a link carries each small frame as the differences of its messages from the
 * previous ones of their types. The heartbeats of an idle member differ only in their clocks.
 *
 * A message is split into its head, of which only the changed 32-bit words are sent, and its tail. A plan lists those
 * words, and each is sent as its increase modulo 2³²:
 *
 * ```
 * frame:    [u32 checksum of the sealed frame] message+ [u8 0, if the length would be a multiple of 4]
 * message:  [u8 type][u8 bytes in the plan; 0 repeats the last plan of the type][plan] [u8 or u32 increase]* [tail]
 * plan:     [u8 words in the head] [u8 2 × distance from the word before, or from word 0; + 1 for a u32]*
 * ```
 *
 * The first word of the head is the size of the message. The epoch is that of the handshake. A sealed frame has a
 * multiple of 4 bytes, which distinguishes the two forms.
 */
import { equalBytes, readU32 } from '../../core/base/bytes.ts'
import { Slab } from '../../core/base/slab.ts'
import type { Membership } from '../../core/protocol/membership.ts'
import { MessageType } from '../../core/protocol/messages.ts'

const FIRST_FORMAT = 18

/** Longer frames are sent as they are. The size of a head and of a plan then fits in a byte. */
const MAX_WORDS = 256

/** The checksum and the epoch of a sealed frame. */
const SEAL_WORDS = 2

const HEADER_BYTES = 2

/** A plan bridges a longer distance with an unchanged word. */
const MAX_DISTANCE = 127

/** The positions in a message, as `Writer` lays it out: the offset of its body, its type, and the body's vtable. */
const BODY_AT = 6
const TYPE_AT = 7
const VTABLE_AT = 8

/** The sealed frame that is being shortened or expanded. */
const words = new Int32Array(MAX_WORDS)
const wordBytes = new Uint8Array(words.buffer)

/** The short frame that is being written. It is longest if each message has one word, which takes 8 bytes. */
const short = new DataView(new ArrayBuffer(MAX_WORDS * 8))
const shortBytes = new Uint8Array(short.buffer)

/** By position, 1 for the words of the current head that are sent in full, whether they have changed or not. */
const isForced = new Uint8Array(MAX_WORDS)

const results = new Slab()

/** The head and the plan of the last message of one type. */
interface Base {
  readonly head: Int32Array
  plan: Uint8Array
}

/** Returns one end of a new connection; null if the cluster version of its dialler has no differences. */
export function differencesIn(dialler: Pick<Membership, 'epoch' | 'clusterVersion'>): Differences | null {
  return dialler.clusterVersion.format >= FIRST_FORMAT ? new Differences(dialler.epoch) : null
}

/** One end of a connection: it either shortens or expands frames. */
export class Differences {
  readonly #epoch: number
  /** By type of message. At first, a head consists of zeros. */
  readonly #bases: Base[] = []

  constructor(epoch: number) {
    this.#epoch = epoch
  }

  /**
   * Returns what to send for a sealed frame. The result must be sent before any later one, or the connection be closed.
   * A frame that is long or of another epoch is returned as it is.
   */
  shorten(frame: Uint8Array): Uint8Array {
    if (frame.length > wordBytes.length || frame.length % 4 !== 0) return frame
    wordBytes.set(frame)
    const end = frame.length / 4
    let start = SEAL_WORDS
    while (start < end) start += lengthOf(words[start] as number)
    if (start !== end || end === SEAL_WORDS || words[1] !== this.#epoch) return frame
    short.setInt32(0, words[0] as number, true)
    let size = 4
    for (start = SEAL_WORDS; start < end; start += lengthOf(words[start] as number)) size = this.#write(start, size)
    if (size % 4 === 0) shortBytes[size++] = 0
    return results.copy(shortBytes.subarray(0, size))
  }

  /** Writes the message at word `start` to byte `from` of the short frame, and returns where it ends there. */
  #write(start: number, from: number): number {
    const length = lengthOf(words[start] as number)
    const type = length > TYPE_AT ? (words[start + TYPE_AT] as number) & 0xff : 0
    const base = this.#baseOf(type)
    const head = Math.min(Math.max(splitHead(type, start, base.head) || 1, 1), length)
    const planAt = from + HEADER_BYTES
    let to = writePlan(start, head, base.head, planAt)
    if (equalBytes(shortBytes, planAt, to, base.plan, 0, base.plan.length)) to = planAt
    else base.plan = shortBytes.slice(planAt, to)
    shortBytes[from] = type
    shortBytes[from + 1] = to - planAt
    for (let step = 1, at = 0; step < base.plan.length; step++) {
      at += (base.plan[step] as number) >> 1
      // What follows a single byte overwrites the other three.
      short.setInt32(to, (words[start + at] as number) - (base.head[at] as number), true)
      base.head[at] = words[start + at] as number
      to += (base.plan[step] as number) & 1 ? 4 : 1
    }
    for (let at = head; at < length; at++, to += 4) short.setInt32(to, words[start + at] as number, true)
    return to
  }

  /**
   * Returns the sealed frame for what the other end has sent. Bytes that are no short frame are returned as they are.
   * Malformed ones then fail the frame's checksum, as does any result of a corrupt base.
   */
  expand(bytes: Uint8Array): Uint8Array {
    if (bytes.length > shortBytes.length || bytes.length % 4 === 0) return bytes
    let [from, end] = [4, SEAL_WORDS]
    while (from + HEADER_BYTES <= bytes.length) {
      const base = this.#baseOf(bytes[from] as number)
      const planAt = from + HEADER_BYTES
      from = planAt + (bytes[from + 1] as number)
      if (from > planAt) base.plan = new Uint8Array(bytes.subarray(planAt, from))
      for (let step = 1, at = 0; step < base.plan.length; step++) {
        at += (base.plan[step] as number) >> 1
        const isWhole = (base.plan[step] as number) & 1
        base.head[at] = (base.head[at] as number) + (isWhole ? readU32(bytes, from) : (bytes[from] as number))
        from += isWhole ? 4 : 1
      }
      const [head, length] = [base.plan[0] ?? 0, lengthOf(base.head[0] as number)]
      const isValid = head > 0 && head <= length && end + length <= MAX_WORDS
      if (!isValid || from + 4 * (length - head) > bytes.length) return bytes
      for (let at = 0; at < head; at++) words[end++] = base.head[at] as number
      for (let at = head; at < length; at++, from += 4) words[end++] = readU32(bytes, from)
    }
    if (end === SEAL_WORDS || bytes.length - from > 1) return bytes
    words[0] = readU32(bytes, 0)
    words[1] = this.#epoch
    return results.copy(wordBytes.subarray(0, 4 * end))
  }

  #baseOf(type: number): Base {
    this.#bases[type] ??= { head: new Int32Array(MAX_WORDS), plan: new Uint8Array(0) }
    return this.#bases[type]
  }
}

/** The words of a message that begins with this size, in bytes. */
function lengthOf(size: number): number {
  return 1 + (size >>> 2)
}

/** Writes the plan of the message at word `start` to byte `to` of the short frame, and returns where it ends there. */
function writePlan(start: number, head: number, base: Int32Array, to: number): number {
  shortBytes[to++] = head
  for (let at = 0, last = 0; at < head; at++) {
    const increase = ((words[start + at] as number) - (base[at] as number)) >>> 0
    if (increase === 0 && isForced[at] === 0 && at - last < MAX_DISTANCE) continue
    shortBytes[to++] = 2 * (at - last) + (increase > 0xff ? 1 : (isForced[at] as number))
    last = at
  }
  return to
}

/**
 * Returns the words in the head of the message at `start`, and sets {@link isForced}. TLS does not hide sizes, so they
 * must not depend on the data of clients. Keys and batches are in the tail. Whatever else follows from data is forced:
 *
 * - Dependencies and `ok` would show which writes share a key.
 * - The offset of the commands would show whether the number of keys has changed.
 * - The sum of a row that has advanced would show whether its writes had an effect.
 *
 * The numbers are the ids of fields in schemas/peer.fbs.
 */
function splitHead(type: number, start: number, base: Int32Array): number {
  // Other optional fields move the vectors, so any word could be compared with data.
  isForced.fill(words[start + VTABLE_AT] === base[VTABLE_AT] ? 0 : 1)
  switch (type) {
    case MessageType.preAccept:
      return forceDependencies(start, 1, 3)
    case MessageType.preAcceptOk:
      return forceDependencies(start, 1, 2)
    case MessageType.accept:
    case MessageType.commit:
      return forceDependencies(start, 2, 5)
    case MessageType.acceptOk:
      return MAX_WORDS
    case MessageType.heartbeat: {
      const [executed, sums] = [vectorAt(start, 4), vectorAt(start, 10)]
      for (let at = 1; at < 2 * (words[start + sums] as number) && at < MAX_WORDS; at += 2) {
        if (words[start + executed + at] !== base[executed + at]) isForced[sums + at] = 1
      }
      return MAX_WORDS
    }
    case MessageType.probe: {
      const keys = vectorAt(start, 3)
      return words[start + keys] === 0 ? MAX_WORDS : keys
    }
    case MessageType.probeOk:
      return vectorAt(start, 4)
    default:
      return 1
  }
}

/** Forces the lower lanes of the dependencies, and another field if it is present. Returns where the vector ends. */
function forceDependencies(start: number, id: number, otherId: number): number {
  const vector = vectorAt(start, id)
  const end = Math.min(vector + 1 + 2 * (words[start + vector] as number), MAX_WORDS)
  for (let at = vector + 1; at < end; at += 2) isForced[at] = 1
  const other = fieldAt(start, otherId)
  if (other > 0) isForced[other] = 1
  return end
}

/** The position of a field of the body in its message; 0 if it is absent. */
function fieldAt(start: number, id: number): number {
  const offset = ((words[start + VTABLE_AT + 1 + (id >> 1)] as number) >> (16 * (id & 1))) & 0xffff
  return offset === 0 ? 0 : BODY_AT + (((words[start + BODY_AT] as number) + offset) >> 2)
}

/** The position of a vector's length, which its elements follow. */
function vectorAt(start: number, id: number): number {
  const field = fieldAt(start, id)
  return field + ((words[start + field] as number) >>> 2)
}
