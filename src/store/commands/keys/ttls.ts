import { OnlyIfExpiry, TtlKind } from '../../encoding/commands.ts'
import { ReplyError } from '../handler/arguments.ts'
import type { CommandContext } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads, writes } from '../handler/key-specs.ts'
import { findKey } from '../handler/values.ts'
import { changeTtl, NO_TTL, type TtlChange } from './ttl-operations.ts'

const ONLY_IF = '[NX | XX | GT | LT]'

/** How an argument gives an expiry time. */
export interface TtlUnit {
  readonly ms: number
  readonly kind: typeof TtlKind.after | typeof TtlKind.at
}

export const EX: TtlUnit = { ms: 1000, kind: TtlKind.after }
export const PX: TtlUnit = { ms: 1, kind: TtlKind.after }
const EXAT: TtlUnit = { ms: 1000, kind: TtlKind.at }
const PXAT: TtlUnit = { ms: 1, kind: TtlKind.at }

/** The options of `SET` and `GETEX` that set an expiry time. */
export const TTL_OPTIONS: ReadonlyMap<string, TtlUnit> = new Map(Object.entries({ EX, PX, EXAT, PXAT }))

/** The commands on the TTLs of keys. */
export const TTLS: Declarations = {
  expire: {
    spec: [-3, writes(1), 'write fast'],
    help: [`key seconds ${ONLY_IF}`, 'Sets a TTL in seconds.'],
    event: 'expire',
    run: (context) => expire(context, EX),
  },
  pexpire: {
    spec: [-3, writes(1), 'write fast'],
    help: [`key milliseconds ${ONLY_IF}`, 'Sets a TTL in ms.'],
    event: 'expire',
    run: (context) => expire(context, PX),
  },
  expireat: {
    spec: [-3, writes(1), 'write fast'],
    help: [`key seconds ${ONLY_IF}`, 'Sets an expiry time in Unix seconds.'],
    event: 'expire',
    run: (context) => expire(context, EXAT),
  },
  pexpireat: {
    spec: [-3, writes(1), 'write fast'],
    help: [`key milliseconds ${ONLY_IF}`, 'Sets an expiry time in Unix ms.'],
    event: 'expire',
    run: (context) => expire(context, PXAT),
  },
  persist: {
    spec: [2, writes(1), 'write fast'],
    help: ['key', 'Removes the TTL of a key.'],
    event: 'persist',
    run: (context) => context.out.integer(changeTtl(context.keyspace, findKey(context), NO_TTL) ? 1 : 0),
  },
  ttl: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Returns the TTL in seconds.'],
    run: (context) => replyWithExpiry(context, EX),
  },
  pttl: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Returns the TTL in ms.'],
    run: (context) => replyWithExpiry(context, PX),
  },
  expiretime: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Returns the expiry time in Unix seconds.'],
    run: (context) => replyWithExpiry(context, EXAT),
  },
  pexpiretime: {
    spec: [2, reads(1), 'readonly fast'],
    help: ['key', 'Returns the expiry time in Unix ms.'],
    run: (context) => replyWithExpiry(context, PXAT),
  },
}

const MAX_INT64 = 2n ** 63n - 1n

/** Parses the TTL in an argument. As in Redis, the expiry time must fit into 63 bits. */
function ttlAt(context: CommandContext, at: number, { ms: unitMs, kind }: TtlUnit): TtlChange {
  const given = context.exact(at)
  const sentMs = context.nowMs
  if (typeof given === 'bigint') {
    const ms = given * BigInt(unitMs)
    if (ms < -MAX_INT64 || ms + BigInt(kind === TtlKind.at ? 0 : sentMs) > MAX_INT64) throw invalidTtl(context)
  }
  return { kind, ms: Math.min(Math.max(Number(given) * unitMs, 0), Number.MAX_SAFE_INTEGER), sentMs }
}

/** Parses the TTL of `SET` or a similar command, which must be positive. */
export function positiveTtlAt(context: CommandContext, at: number, unit: TtlUnit): TtlChange {
  if (context.number(at) <= 0) throw invalidTtl(context)
  return ttlAt(context, at, unit)
}

function invalidTtl({ name }: CommandContext): ReplyError {
  return new ReplyError(`ERR invalid expire time in '${name}' command`)
}

function expire(context: CommandContext, unit: TtlUnit): void {
  const onlyIf = conditionOf(context)
  const ttl = ttlAt(context, 0, unit)
  context.out.integer(changeTtl(context.keyspace, findKey(context), ttl, onlyIf) ? 1 : 0)
}

/** Parses the options of `EXPIRE` into an {@link OnlyIfExpiry}. */
function conditionOf(context: CommandContext): number {
  const has = { NX: false, XX: false, GT: false, LT: false }
  for (let at = 1; at < context.args.length; at++) {
    const option = context.word(at)
    if (!Object.hasOwn(has, option)) throw new ReplyError(`ERR Unsupported option ${context.text(at)}`)
    has[option as keyof typeof has] = true
  }
  if (has.NX && (has.XX || has.GT || has.LT)) {
    throw new ReplyError('ERR NX and XX, GT or LT options at the same time are not compatible')
  }
  if (has.GT && has.LT) throw new ReplyError('ERR GT and LT options at the same time are not compatible')
  if (has.NX) return OnlyIfExpiry.none
  if (has.GT) return OnlyIfExpiry.later
  if (has.LT) return has.XX ? OnlyIfExpiry.someEarlier : OnlyIfExpiry.earlier
  return has.XX ? OnlyIfExpiry.some : OnlyIfExpiry.always
}

const NO_KEY = -2
const NO_EXPIRY = -1

function replyWithExpiry(context: CommandContext, unit: TtlUnit): void {
  const { entry } = findKey(context)
  const { records, stamps } = context.keyspace
  const expiresAt = records.expiresAt(entry)
  if (expiresAt === 0) return context.out.integer(entry < 0 ? NO_KEY : NO_EXPIRY)
  // An expired key exists until its deletion has executed.
  const sinceMs = unit.kind === TtlKind.at ? 0 : Math.max(context.nowMs, stamps.timeOf(records.stamp(entry)))
  context.out.integer(Math.floor((Math.max(expiresAt - sinceMs, 0) + unit.ms / 2) / unit.ms))
}
