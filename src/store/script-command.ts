import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { readU16, readU32, readU64, writeU16, writeU32 } from '../consensus/execution/bytes.ts'
import { MAX_TRANSACTION_RESULT_BYTES } from './command-results.ts'
import {
  Code,
  EMPTY,
  ITEM_HEADER_BYTES,
  item,
  keyBytesOf,
  MAX_VALUE_BYTES,
  SEED_BYTES,
  TIME_BYTES,
} from './commands.ts'
import { type Roles, readRoles } from './roles.ts'

/**
 * The payload of a script, little-endian: the time and a seed for its commands, which the replica fills in that takes
 * it; `u8 flags, u8 database, u16 number of keys, u32 seed of Lua, u32 length of the text`, the text, the keys (`u16
 * length`, bytes) and the arguments (`u32 length`, bytes). With the flag `limited`, the roles of its user stand before
 * the arguments, like one of them. The highest bits of the database are {@link TextForm}, and {@link NO_MEMORY}.
 */
const FLAGS_AT = TIME_BYTES + SEED_BYTES
const TEXT_START = FLAGS_AT + 12

const Flag = { everything: 1, readOnly: 2, version3: 4, limited: 8 } as const

/** What stands in the place of the text. */
export const TextForm = {
  text: 0,
  /** The text, which the store keeps from then on: script-texts.ts. */
  kept: 0x40,
  /** The SHA-1 of a text that the store keeps. */
  name: 0x80,
} as const
export type TextForm = (typeof TextForm)[keyof typeof TextForm]
const DATABASE_MASK = 0x1f
const NO_MEMORY = 0x20

/** From this bit on the flags have the room of the reply: 0 for the most, n for {@link LEAST_ROOM} · 2ⁿ⁻¹. */
const ROOM_SHIFT = 4
const LEAST_ROOM = 1024

export const MAX_SCRIPT_REPLY_BYTES: number = MAX_TRANSACTION_RESULT_BYTES

/** The least room that a command can state for a reply of so many bytes. */
export function roomFor(bytes: number): number {
  return Math.min(LEAST_ROOM * 2 ** Math.ceil(Math.log2(Math.max(bytes / LEAST_ROOM, 1))), MAX_SCRIPT_REPLY_BYTES)
}

export interface Script {
  /** In Lua 5.1, or its SHA-1. */
  readonly text: Uint8Array
  /** By default it is the text, and nothing else. */
  readonly form?: TextForm
  /** The keys of the store that it may touch. */
  readonly keys: readonly Uint8Array[]
  readonly args: readonly Uint8Array[]
  /** Which of the databases of Redis it begins in. */
  readonly database: number
  /** Where its random numbers begin: 32 bits. */
  readonly seed: number
  /** The version of the protocol in which its reply is written. */
  readonly version: 2 | 3
  readonly isReadOnly: boolean
  /** Memory is short where it was sent: before it has changed something, it adds nothing. */
  readonly lacksMemory?: boolean
  /** Its commands do no more than these allow; null, as by default, if it may do everything. */
  readonly roles?: Roles | null
  /**
   * With a longer reply nothing is done, and the outcome is `cramped`: then {@link roomyScript} can be sent. One that
   * {@link roomFor} gives; by default the most, beyond which the outcome is `tooLarge`.
   */
  readonly room?: number
}

/** A script on its way through a replica. */
export interface SentScript extends Script {
  /** Ms since 1970; null if the replica that took it did not know the time. */
  readonly nowMs: number | null
  /** No other command has it, whatever a client sends: the names of pages are made of it. */
  readonly ownSeed: readonly [number, number]
  /** It may touch any key, so everything waits for it. */
  readonly isWide: boolean
  readonly roles: Roles | null
  readonly room: number
  readonly form: TextForm
}

/**
 * Runs a script. The outcome is `undeclared`, and nothing is changed, if it touches a key that is not among its keys:
 * then {@link wideScript} can be sent. Throws the errors of the other builders.
 */
export function scriptCommand(script: Script): Uint8Array {
  const { text, keys, database, seed, version, isReadOnly, roles = null } = script
  const { room = MAX_SCRIPT_REPLY_BYTES, form = TextForm.text } = script
  const args = roles === null ? script.args : [roles.bytes, ...script.args]
  for (const bytes of [text, ...args]) {
    if (bytes.length > MAX_VALUE_BYTES) {
      throw new EpaxosError(ErrorCode.tooLarge, `a script or an argument has at most ${MAX_VALUE_BYTES} bytes`)
    }
  }
  if (keys.length > 0xffff) throw new EpaxosError(ErrorCode.tooLarge, 'a script has at most 65535 keys')
  const size = (texts: readonly Uint8Array[], header: number) =>
    texts.reduce((sum, { length }) => sum + header + length, 0)
  const payload = new Uint8Array(TEXT_START + text.length + size(keys, 2) + size(args, 4))
  const rooms = room === MAX_SCRIPT_REPLY_BYTES ? 0 : Math.log2(room / LEAST_ROOM) + 1
  const flags = [isReadOnly && Flag.readOnly, version === 3 && Flag.version3, roles !== null && Flag.limited]
  payload[FLAGS_AT] = flags.reduce<number>((all, flag) => all | Number(flag), rooms << ROOM_SHIFT)
  payload[FLAGS_AT + 1] = database | form | (script.lacksMemory ? NO_MEMORY : 0)
  writeU16(payload, FLAGS_AT + 2, keys.length)
  writeU32(payload, FLAGS_AT + 4, seed)
  writeU32(payload, FLAGS_AT + 8, text.length)
  payload.set(text, TEXT_START)
  let at = TEXT_START + text.length
  for (const key of keys) {
    writeU16(payload, at, keyBytesOf(key).length)
    payload.set(key, at + 2)
    at += 2 + key.length
  }
  for (const arg of args) {
    writeU32(payload, at, arg.length)
    payload.set(arg, at + 4)
    at += 4 + arg.length
  }
  return item(Code.script, EMPTY, payload)
}

/** The same command; if it is a script, one that may touch any key. */
export function wideScript(command: Uint8Array): Uint8Array {
  return withFlags(command, (flags) => flags | Flag.everything)
}

/** The same command; if it is a script, one whose reply may have the most bytes. */
export function roomyScript(command: Uint8Array): Uint8Array {
  return withFlags(command, (flags) => flags & ((1 << ROOM_SHIFT) - 1))
}

/** The same script with its text, which the store keeps; null for another command, or if the text is not known. */
export function withText(command: Uint8Array, textOf: (name: Uint8Array) => Uint8Array | undefined): Uint8Array | null {
  const start = ITEM_HEADER_BYTES
  const script = command[0] === Code.script ? readScript(command, start, command.length) : null
  const text = script?.form === TextForm.name ? textOf(script.text) : undefined
  if (script === null || text === undefined) return null
  const brought = scriptCommand({ ...script, text, form: TextForm.kept })
  return script.isWide ? wideScript(brought) : brought
}

function withFlags(command: Uint8Array, change: (flags: number) => number): Uint8Array {
  if (command[0] !== Code.script) return command
  const changed = command.slice()
  const at = ITEM_HEADER_BYTES + FLAGS_AT
  changed[at] = change(changed[at] as number)
  return changed
}

/** The script whose payload is `bytes[start, end)`, with views into it; null if it is none. */
export function readScript(bytes: Uint8Array, start: number, end: number): SentScript | null {
  if (end - start < TEXT_START) return null
  const textStart = start + TEXT_START
  const keysStart = textStart + readU32(bytes, textStart - 4)
  const keys: Uint8Array[] = []
  const args: Uint8Array[] = []
  let at = keysStart
  for (let left = readU16(bytes, start + FLAGS_AT + 2); left > 0; left--) {
    if (at + 2 > end) return null
    const from = at + 2
    at = from + readU16(bytes, at)
    keys.push(bytes.subarray(from, at))
  }
  let longest = keysStart - textStart
  while (at + 4 <= end) {
    const from = at + 4
    at = from + readU32(bytes, at)
    longest = Math.max(longest, at - from)
    args.push(bytes.subarray(from, at))
  }
  if (at !== end || longest > MAX_VALUE_BYTES) return null
  const flags = bytes[start + FLAGS_AT] as number
  const isLimited = (flags & Flag.limited) !== 0
  const limits = isLimited ? (args.shift() ?? EMPTY) : null
  const roles = limits === null ? null : readRoles(limits, 0, limits.length)
  if (isLimited && roles === null) return null
  return {
    text: bytes.subarray(textStart, keysStart),
    keys,
    args,
    database: (bytes[start + FLAGS_AT + 1] as number) & DATABASE_MASK,
    form: ((bytes[start + FLAGS_AT + 1] as number) & ~DATABASE_MASK & ~NO_MEMORY) as TextForm,
    lacksMemory: ((bytes[start + FLAGS_AT + 1] as number) & NO_MEMORY) !== 0,
    seed: readU32(bytes, start + FLAGS_AT + 4),
    version: (flags & Flag.version3) === 0 ? 2 : 3,
    isReadOnly: (flags & Flag.readOnly) !== 0,
    nowMs: readU64(bytes, start) || null,
    ownSeed: [readU32(bytes, start + TIME_BYTES), readU32(bytes, start + TIME_BYTES + 4)],
    isWide: (flags & Flag.everything) !== 0,
    roles,
    room: roomOf(flags >>> ROOM_SHIFT),
  }
}

function roomOf(rooms: number): number {
  return rooms === 0 ? MAX_SCRIPT_REPLY_BYTES : Math.min(LEAST_ROOM * 2 ** (rooms - 1), MAX_SCRIPT_REPLY_BYTES)
}
