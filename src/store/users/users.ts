import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { equalBytes, latin1, readU16, readU32, writeU32 } from '../../core/base/bytes.ts'
import { type ChunkReader, ChunkWriter, inChunks, type Lanes, lanesOf } from '../../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { meter } from '../base/meter.ts'
import { ResultOutcome } from '../encoding/command-results.ts'
import { Code, EMPTY, EXPECTED_BYTES, ITEM_HEADER_BYTES, item } from '../encoding/commands.ts'
import { type Roles, readRoles } from '../encoding/roles.ts'
import { type Credentials, ITERATIONS, KEY_BYTES, MAX_ITERATIONS, MIN_ITERATIONS, SALT_BYTES } from './credentials.ts'

/**
 * The commands that change users. The user name takes the place of the key. The payload starts with `u8 isChecked, u32,
 * u32`: the hash of the users against which the change was authorized. If the users differ when the command executes,
 * it has no effect. The payload of putUser continues with `id, salt, u32 iterations, stored key, server key, roles`;
 * with 0 iterations, an existing user keeps the current password.
 */
export const ID_BYTES = 16
const SALT_AT = ID_BYTES
const ITERATIONS_AT: number = SALT_AT + SALT_BYTES
const STORED_AT: number = ITERATIONS_AT + 4
const SERVER_AT: number = STORED_AT + KEY_BYTES
const ROLES_AT: number = SERVER_AT + KEY_BYTES

/** Visible ASCII without a colon, because a colon ends the name in `Authorization` headers. */
const NAME = /^[!-9;-~]{1,64}$/
/** The name that Redis clients use when they authenticate with the cluster secret. */
export const DEFAULT_USER = 'default'

/** The contents of a putUser command. */
export interface UserRecord {
  /** 16 random bytes that distinguish this user from a later one with the same name. An existing user keeps its ID. */
  readonly id: Uint8Array
  /** Null keeps the current password. */
  readonly credentials: Credentials | null
  readonly roles: Roles
}

/**
 * Creates a user, or replaces its password and roles. The outcome is `absent` if `credentials` is null and the user
 * does not exist, `tooLarge` if there are too many users, and `unmet` if the hash of the users is not `expected`.
 * Throws an `EpaxosError` with code `bad_command` for an invalid name.
 */
export function putUserCommand(
  name: string,
  credentials: Credentials | null,
  roles: Roles,
  expected?: Lanes,
  id: Uint8Array = crypto.getRandomValues(new Uint8Array(ID_BYTES)),
): Uint8Array {
  return item(Code.putUser, checkedName(name), expecting(expected, writeUser({ id, credentials, roles })))
}

/** The outcome is `absent` if there is no such user. Otherwise like {@link putUserCommand}. */
export function deleteUserCommand(name: string, expected?: Lanes): Uint8Array {
  return item(Code.deleteUser, checkedName(name), expecting(expected, EMPTY))
}

function expecting(expected: Lanes | undefined, rest: Uint8Array): Uint8Array {
  const payload = new Uint8Array(EXPECTED_BYTES + rest.length)
  payload.set(rest, EXPECTED_BYTES)
  if (expected === undefined) return payload
  payload[0] = 1
  writeU32(payload, 1, expected.lo)
  writeU32(payload, 5, expected.hi)
  return payload
}

/** Whether the payload at `at` has the hash of the users against which it was authorized. */
export function isChecked(bytes: Uint8Array, at: number): boolean {
  return bytes[at] !== 0
}

/** Whether the payload at `at` was authorized against the users with this hash. */
export function isCheckedFor({ lo, hi }: Lanes, bytes: Uint8Array, at: number): boolean {
  return isChecked(bytes, at) && readU32(bytes, at + 1) === lo >>> 0 && readU32(bytes, at + 5) === hi >>> 0
}

function checkedName(name: string): string {
  if (isUserName(name)) return name
  const why = `invalid user name: must be 1 to 64 visible ASCII characters without a colon, and not "${DEFAULT_USER}"`
  throw new EpaxosError(ErrorCode.badCommand, why)
}

export function isUserName(name: string): boolean {
  return NAME.test(name) && name !== DEFAULT_USER
}

/**
 * Like {@link readUser}, for commands: also returns null if the iteration count is not {@link ITERATIONS}. A higher
 * count would make each login more expensive for a replica.
 */
export function readGivenUser(bytes: Uint8Array, start: number, end: number): UserRecord | null {
  const user = readUser(bytes, start, end)
  return (user?.credentials?.iterations ?? ITERATIONS) === ITERATIONS ? user : null
}

/** Parses what {@link writeUser} wrote to `bytes[start, end)`, and copies the bytes; null if they are malformed. */
export function readUser(bytes: Uint8Array, start: number, end: number): UserRecord | null {
  const roles = end - start > ROLES_AT ? readRoles(bytes, start + ROLES_AT, end) : null
  if (roles === null) return null
  const part = (from: number, to: number) => bytes.slice(start + from, start + to)
  const iterations = readU32(bytes, start + ITERATIONS_AT)
  const id = part(0, SALT_AT)
  if (iterations === 0) return { id, credentials: null, roles }
  if (iterations < MIN_ITERATIONS || iterations > MAX_ITERATIONS) return null
  const keys = { storedKey: part(STORED_AT, SERVER_AT), serverKey: part(SERVER_AT, ROLES_AT) }
  return { id, credentials: { salt: part(SALT_AT, ITERATIONS_AT), iterations, ...keys }, roles }
}

/** Encodes a user, for snapshots and for the payload of putUser after the expected hash. */
export function writeUser({ id, credentials, roles }: UserRecord): Uint8Array {
  const payload = new Uint8Array(ROLES_AT + roles.bytes.length)
  payload.set(id)
  if (credentials !== null) {
    payload.set(credentials.salt, SALT_AT)
    writeU32(payload, ITERATIONS_AT, credentials.iterations)
    payload.set(credentials.storedKey, STORED_AT)
    payload.set(credentials.serverKey, SERVER_AT)
  }
  payload.set(roles.bytes, ROLES_AT)
  return payload
}

export const MAX_USERS = 1000

/** An immutable user: each change creates a new object. */
export interface User extends UserRecord {
  readonly name: string
  readonly credentials: Credentials
  readonly roles: Roles
  /** The encoded {@link UserRecord}. */
  readonly record: Uint8Array
  readonly hash: Lanes
}

type ByName = ReadonlyMap<string, User>

const MAX_RECORD_BYTES = 1 << 14

/** The memory of a user besides its record: its objects, and its entry in the map. */
const USER_BYTES = 1024

/**
 * The users of a key-value store: replicated state that is not reachable through any key. If there are users, they
 * follow the keys in a snapshot: `u32 count, 16 bytes seed`, and per user `u32 name length, u32 record length, name,
 * record`.
 */
export class Users {
  /** The users by name. Each change replaces the map, so a snapshot in progress is not affected. */
  all: ByName = new Map()
  size = 0
  /** The ID of the first user: a random value that only the replicas know. It is empty if there are no users. */
  seed: Uint8Array = new Uint8Array(0)
  /** The sum of the hashes of all users. */
  hash: Lanes = { lo: 0, hi: 0 }
  /** Incremented on each change. */
  changes = 0
  /** The logical size of all users, in bytes. */
  liveBytes = 0

  find(name: string): User | undefined {
    return this.all.get(name)
  }

  /** Applies the command `bytes[start, end)`, and writes its result. It is charged before it changes anything. */
  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const keyEnd = start + ITEM_HEADER_BYTES + readU16(bytes, start + 2)
    const name = keyEnd <= end ? latin1(bytes, start + ITEM_HEADER_BYTES, keyEnd) : ''
    const rest = keyEnd + EXPECTED_BYTES
    meter.reserve(USER_BYTES * (1 + this.size) + end - start)
    meter.check('reply', 1)
    if (!isUserName(name) || rest > end) result.u8(ResultOutcome.invalid)
    else if (isChecked(bytes, keyEnd) && !isCheckedFor(this.hash, bytes, keyEnd)) result.u8(ResultOutcome.unmet)
    else if (bytes[start] === Code.deleteUser) result.u8(this.#delete(name))
    else result.u8(this.#put(name, readGivenUser(bytes, rest, end)))
  }

  /** Returns the snapshot section for the current users. */
  snapshot(): Iterable<Uint8Array> {
    return this.size === 0 ? [] : chunksOf(this.all, this.seed)
  }

  /** Reads what {@link snapshot} wrote after its leading count. Throws an `EpaxosError` with code `corrupt`. */
  read(source: ChunkReader, count: number): void {
    const byName = new Map<string, User>()
    const seed = source.bytes(ID_BYTES)
    while (byName.size < count) {
      const [nameLength, length] = [source.u32(), source.u32()]
      if (nameLength > 64 || length > MAX_RECORD_BYTES) throw corrupt()
      const name = latin1(source.view(nameLength))
      const record = source.bytes(length)
      const user = readUser(record, 0, length)
      if (!isUserName(name) || byName.has(name) || user === null || user.credentials === null) throw corrupt()
      byName.set(name, userOf(name, { ...user, credentials: user.credentials }))
    }
    if (count === 0 || count > MAX_USERS) throw corrupt()
    this.#become(byName, seed)
  }

  /** Replaces the users with `others`. Unchanged users keep their object identity. */
  replace(others: Users): void {
    const byName = new Map(
      [...others.all].map(([name, user]) => {
        const own = this.find(name)
        const isSame =
          own !== undefined && equalBytes(own.record, 0, own.record.length, user.record, 0, user.record.length)
        return [name, isSame ? own : user]
      }),
    )
    this.#become(byName, others.seed)
  }

  #put(name: string, given: UserRecord | null): ResultOutcome {
    if (given === null) return ResultOutcome.invalid
    const present = this.all.get(name)
    const credentials = given.credentials ?? present?.credentials
    if (credentials === undefined) return ResultOutcome.absent
    if (present === undefined && this.size >= MAX_USERS) return ResultOutcome.tooLarge
    const user = userOf(name, { id: present?.id ?? given.id, credentials, roles: given.roles })
    meter.check('growth', sizeOf(user) - (present === undefined ? 0 : sizeOf(present)))
    const byName = new Map(this.all).set(name, user)
    this.#become(byName, this.size === 0 ? given.id : this.seed)
    return ResultOutcome.done
  }

  #delete(name: string): ResultOutcome {
    const byName = new Map(this.all)
    if (!byName.delete(name)) return ResultOutcome.absent
    this.#become(byName, byName.size === 0 ? new Uint8Array(0) : this.seed)
    return ResultOutcome.done
  }

  #become(byName: ByName, seed: Uint8Array): void {
    this.all = byName
    this.size = byName.size
    this.seed = seed
    this.changes++
    let { lo, hi } = seed.length === 0 ? { lo: 0, hi: 0 } : lanesOf([seed])
    this.liveBytes = 0
    for (const user of byName.values()) {
      const { hash } = user
      this.liveBytes += sizeOf(user)
      lo = (lo + hash.lo) | 0
      hi = (hi + hash.hi) | 0
    }
    this.hash = { lo, hi }
  }
}

const encoder = new TextEncoder()

function userOf(name: string, user: Pick<User, 'id' | 'credentials' | 'roles'>): User {
  const record = writeUser(user)
  return { ...user, name, record, hash: lanesOf([encoder.encode(name), record]) }
}

function sizeOf({ record }: User): number {
  return USER_BYTES + record.length
}

/** Equal users give equal bytes. */
function chunksOf(byName: ByName, seed: Uint8Array): Iterable<Uint8Array> {
  const start = new ChunkWriter()
  start.u32(byName.size)
  start.bytes(seed)
  const add = (name: string, out: ChunkWriter) => {
    const { record } = byName.get(name) as User
    out.u32(name.length)
    out.u32(record.length)
    out.bytes(encoder.encode(name))
    out.bytes(record)
  }
  return inChunks([...byName.keys()].sort(), add, start)
}

function corrupt(): EpaxosError {
  return new EpaxosError(ErrorCode.corrupt, 'corrupt key-value snapshot: invalid users section')
}
