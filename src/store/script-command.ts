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
 * The payload of a script, little-endian: the time and a seed for its commands, both filled in by the receiving
 * replica; `u8 flags, u8 database, u16 number of keys, u32 Lua seed, u32 text length`; the text; the keys (`u16
 * length`, bytes); and the arguments (`u32 length`, bytes). With the flag `limited`, the user's roles are encoded as an
 * extra first argument. The high bits of the database byte hold {@link TextForm}.
 */
const FLAGS_AT = TIME_BYTES + SEED_BYTES
const TEXT_START = FLAGS_AT + 12

const Flag = { everything: 1, readOnly: 2, version3: 4, limited: 8 } as const

/** What the text field of a script command contains. */
export const TextForm = {
  text: 0,
  /** The source, which the store also adds to its script cache: script-texts.ts. */
  kept: 0x40,
  /** The SHA-1 of a source in the script cache. */
  name: 0x80,
} as const
export type TextForm = (typeof TextForm)[keyof typeof TextForm]
const DATABASE_MASK = 0x1f

/** From this bit on, the flags encode the reply budget: 0 for the maximum, n for {@link MIN_REPLY_BUDGET} · 2ⁿ⁻¹. */
const BUDGET_SHIFT = 4
const MIN_REPLY_BUDGET = 1024

export const MAX_SCRIPT_REPLY_BYTES: number = MAX_TRANSACTION_RESULT_BYTES

/** The smallest encodable reply budget that fits a reply of this size. */
export function replyBudgetFor(bytes: number): number {
  return Math.min(
    MIN_REPLY_BUDGET * 2 ** Math.ceil(Math.log2(Math.max(bytes / MIN_REPLY_BUDGET, 1))),
    MAX_SCRIPT_REPLY_BYTES,
  )
}

export interface Script {
  /** The Lua 5.1 source, or its SHA-1. */
  readonly text: Uint8Array
  /** What `text` contains. The default is the source, which is not cached. */
  readonly form?: TextForm
  /** The store keys that the script may access. */
  readonly keys: readonly Uint8Array[]
  readonly args: readonly Uint8Array[]
  /** The Redis database in which the script starts. */
  readonly database: number
  /** The 32-bit seed of `math.random`. */
  readonly seed: number
  /** The RESP version of the reply. */
  readonly version: 2 | 3
  readonly isReadOnly: boolean
  /** The roles that limit the commands of the script; null (the default) for no limits. */
  readonly roles?: Roles | null
  /**
   * The maximum reply size, as returned by {@link replyBudgetFor}. A longer reply rolls the script back with the
   * outcome `replyTooLarge`; the caller can then resend it with {@link withMaxReplyBudget}. The default is the maximum,
   * above which the outcome is `tooLarge`.
   */
  readonly replyBudget?: number
}

/** A script as a replica decodes it. */
export interface SentScript extends Script {
  /** The time in ms since 1970; null if the receiving replica did not know the agreed time. */
  readonly nowMs: number | null
  /** A seed that is unique to this command whatever the client sends. Page names are derived from it. */
  readonly ownSeed: readonly [number, number]
  /** The script may access any key, so it interferes with all commands. */
  readonly isWide: boolean
  readonly roles: Roles | null
  readonly replyBudget: number
  readonly form: TextForm
}

/**
 * Builds a command that runs a script. If the script accesses an undeclared key, nothing is changed and the outcome is
 * `undeclared`; the caller can then resend it with {@link wideScript}. Throws like the other builders.
 */
export function scriptCommand(script: Script): Uint8Array {
  const { text, keys, database, seed, version, isReadOnly, roles = null } = script
  const { replyBudget = MAX_SCRIPT_REPLY_BYTES, form = TextForm.text } = script
  const args = roles === null ? script.args : [roles.bytes, ...script.args]
  for (const bytes of [text, ...args]) {
    if (bytes.length > MAX_VALUE_BYTES) {
      throw new EpaxosError(ErrorCode.tooLarge, `a script or an argument has at most ${MAX_VALUE_BYTES} bytes`)
    }
  }
  if (keys.length > 0xffff) throw new EpaxosError(ErrorCode.tooLarge, 'too many keys in a script: the limit is 65535')
  const size = (texts: readonly Uint8Array[], header: number) =>
    texts.reduce((sum, { length }) => sum + header + length, 0)
  const payload = new Uint8Array(TEXT_START + text.length + size(keys, 2) + size(args, 4))
  const budgetCode = replyBudget === MAX_SCRIPT_REPLY_BYTES ? 0 : Math.log2(replyBudget / MIN_REPLY_BUDGET) + 1
  const flags = [isReadOnly && Flag.readOnly, version === 3 && Flag.version3, roles !== null && Flag.limited]
  payload[FLAGS_AT] = flags.reduce<number>((all, flag) => all | Number(flag), budgetCode << BUDGET_SHIFT)
  payload[FLAGS_AT + 1] = database | form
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

/** Returns a copy of a script command that may access any key. Other commands are returned unchanged. */
export function wideScript(command: Uint8Array): Uint8Array {
  return withFlags(command, (flags) => flags | Flag.everything)
}

/** Returns a copy of a script command with the maximum reply budget. Other commands are returned unchanged. */
export function withMaxReplyBudget(command: Uint8Array): Uint8Array {
  return withFlags(command, (flags) => flags & ((1 << BUDGET_SHIFT) - 1))
}

/**
 * Replaces the SHA-1 in a script command with the source, to be cached; null for other commands or an unknown SHA-1.
 */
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

/** Parses the payload `bytes[start, end)` into views; null if it is malformed. */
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
    form: ((bytes[start + FLAGS_AT + 1] as number) & ~DATABASE_MASK) as TextForm,
    seed: readU32(bytes, start + FLAGS_AT + 4),
    version: (flags & Flag.version3) === 0 ? 2 : 3,
    isReadOnly: (flags & Flag.readOnly) !== 0,
    nowMs: readU64(bytes, start) || null,
    ownSeed: [readU32(bytes, start + TIME_BYTES), readU32(bytes, start + TIME_BYTES + 4)],
    isWide: (flags & Flag.everything) !== 0,
    roles,
    replyBudget: decodeReplyBudget(flags >>> BUDGET_SHIFT),
  }
}

function decodeReplyBudget(budgetCode: number): number {
  return budgetCode === 0
    ? MAX_SCRIPT_REPLY_BYTES
    : Math.min(MIN_REPLY_BUDGET * 2 ** (budgetCode - 1), MAX_SCRIPT_REPLY_BYTES)
}
