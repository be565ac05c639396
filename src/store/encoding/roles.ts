import { equalBytes, readU16, writeU16 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { escaped } from '../base/escape.ts'
import { nameStart } from './databases.ts'

/** What a user may do with the keys under a prefix. Each role includes the roles before it. */
export const Role = { read: 1, write: 2, admin: 3 } as const
export type Role = (typeof Role)[keyof typeof Role]

/** A role for all keys with a prefix. The empty prefix covers everything, including operations without keys. */
export interface Grant {
  readonly role: Role
  readonly prefix: Uint8Array
}

export const MAX_GRANTS = 32
export const MAX_PREFIX_BYTES = 256

/** The empty prefix, which covers everything. */
export const EVERYTHING: Uint8Array = new Uint8Array(0)

/** All grants of a user. Encoding: `u8 number of grants`, and per grant `u8 role, u16 prefix length, prefix`. */
export class Roles {
  readonly grants: readonly Grant[]
  /** The encoded grants. */
  readonly bytes: Uint8Array

  /** Throws an `EpaxosError` with code `too_large`. */
  constructor(grants: readonly Grant[], bytes: Uint8Array = written(grants)) {
    this.grants = grants
    this.bytes = bytes
  }

  /** Whether the role is granted for the key `bytes[start, end)`, and so for all keys with that prefix. */
  has(role: Role, bytes: Uint8Array = EVERYTHING, start = 0, end: number = bytes.length): boolean {
    const from = nameStart(bytes, start, end)
    for (const grant of this.grants) {
      const { length } = grant.prefix
      if (grant.role < role || length > end - from) continue
      if (equalBytes(bytes, from, from + length, grant.prefix, 0, length)) return true
    }
    return false
  }

  /** Whether a user with these roles may grant and revoke `others`. */
  manages(others: Roles): boolean {
    const isAdmin = this.grants.some(({ role }) => role === Role.admin)
    return isAdmin && others.grants.every(({ prefix }) => this.has(Role.admin, prefix))
  }
}

export const NO_ROLES: Roles = new Roles([])
export const ALL_ROLES: Roles = new Roles([{ role: Role.admin, prefix: EVERYTHING }])

/** Parses the roles in `bytes[start, end)`; null if they are malformed. */
export function readRoles(bytes: Uint8Array, start: number, end: number): Roles | null {
  const grants: Grant[] = []
  const count = start < end ? (bytes[start] as number) : Number.POSITIVE_INFINITY
  if (count > MAX_GRANTS) return null
  let at = start + 1
  while (grants.length < count) {
    const role = bytes[at] as Role
    const from = at + 3
    if (from > end || role < Role.read || role > Role.admin) return null
    at = from + readU16(bytes, from - 2)
    if (at > end || at - from > MAX_PREFIX_BYTES) return null
    grants.push({ role, prefix: bytes.slice(from, at) })
  }
  return at === end ? new Roles(grants, bytes.slice(start, end)) : null
}

function written(grants: readonly Grant[]): Uint8Array {
  if (grants.length > MAX_GRANTS) throw tooLarge(`too many roles for a user (limit ${MAX_GRANTS})`)
  const bytes = new Uint8Array(grants.reduce((sum, { prefix }) => sum + 3 + prefix.length, 1))
  bytes[0] = grants.length
  let at = 1
  for (const { role, prefix } of grants) {
    if (prefix.length > MAX_PREFIX_BYTES) throw tooLarge(`role prefix is too long (limit ${MAX_PREFIX_BYTES} bytes)`)
    bytes[at] = role
    writeU16(bytes, at + 1, prefix.length)
    bytes.set(prefix, at + 3)
    at += 3 + prefix.length
  }
  return bytes
}

const NAMES: readonly string[] = Object.keys(Role)

/** The mistakes that an unquoted prefix can hold, and the rule that each violates. */
const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/\*/, 'a prefix has no wildcard: shop/ covers all keys that start with it'],
  [/[\s,;](read|write|admin)(:|$)/, 'several roles must be separate elements of the list'],
  [/[\s,;\p{C}]/u, 'the prefix contains whitespace, a separator or an invisible character; a role has one prefix'],
  [/^[\p{QMark}`]|[\p{QMark}`]$/u, 'the prefix starts or ends with a quotation mark'],
  [/\$[{(\w]|%[A-Za-z_]\w*%|\{\{/, 'the prefix contains a variable that was not expanded'],
]

/**
 * Parses `ROLE`, `ROLE:PREFIX`, or `ROLE:"PREFIX"` with a JSON string, which is taken literally. Throws an
 * `EpaxosError` with code `malformed`.
 */
export function parseGrant(text: string): Grant {
  const invalid = (why: string) => new EpaxosError(ErrorCode.malformed, `invalid role ${quoted(text)}: ${why}`)
  const [, name = '', given] = /^(\w+)(?::(.*))?$/s.exec(text) ?? []
  if (!NAMES.includes(name)) throw invalid('must be read, write or admin, with an optional prefix as in write:app/')
  const role = Role[name as keyof typeof Role]
  if (given === undefined) return { role, prefix: EVERYTHING }
  if (/\p{Cc}/u.test(given)) throw invalid('the prefix contains a control character')
  let prefix = given
  try {
    if (given.startsWith('"')) prefix = JSON.parse(given)
  } catch {
    throw invalid('a quoted prefix must be a JSON string; in --roles, write a comma as \\u002c')
  }
  if (prefix === '') throw invalid(`the prefix is empty; for all keys, write ${name} without a colon`)
  if (!prefix.isWellFormed()) throw invalid('the prefix contains an unpaired surrogate')
  const mistake = prefix === given ? MISTAKES.find(([pattern]) => pattern.test(prefix)) : undefined
  if (mistake !== undefined) throw invalid(`${mistake[1]}; if it is meant literally, write ${name}:${quoted(prefix)}`)
  return { role, prefix: new TextEncoder().encode(prefix) }
}

/** The inverse of {@link parseGrant}. Bytes that are not UTF-8 are shown as U+FFFD. */
export function grantText({ role, prefix }: Grant): string {
  const name = NAMES[role - 1] as string
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(prefix)
  const needsQuotes = text.includes('"') || MISTAKES.some(([pattern]) => pattern.test(text))
  return text === '' ? name : `${name}:${needsQuotes ? quoted(text) : text}`
}

/** Returns a JSON string without invisible characters, and without the commas at which `--roles` is split. */
function quoted(text: string): string {
  return JSON.stringify(text).replace(/(?! )[\p{C}\s,]/gu, escaped)
}

function tooLarge(message: string): EpaxosError {
  return new EpaxosError(ErrorCode.tooLarge, message)
}
