import { createHash, createHmac, timingSafeEqual } from 'node:crypto'
import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { writeU32 } from '../../consensus/execution/bytes.ts'
import { GROUP_HEADER_BYTES, GroupKind, GroupReader, OPENED_MARK } from '../../consensus/execution/groups.ts'
import { decodeWatch, isWatch } from '../../consensus/execution/watch.ts'
import { type Logger, SILENT } from '../../consensus/node/logger.ts'
import { type ReadMode, type Respond, refusalBy } from '../../consensus/node/requests.ts'
import {
  answerProof,
  type Credentials,
  type Exchange,
  ITERATIONS,
  KEY_BYTES,
  SALT_BYTES,
} from '../../store/credentials.ts'
import { mayDo } from '../../store/permission.ts'
import type { StoreRequests } from '../../store/requests.ts'
import { ALL_ROLES, grantText, NO_ROLES, Role, type Roles } from '../../store/roles.ts'
import { DEFAULT_USER, type User } from '../../store/users.ts'
import { Attempts, Passwords } from './passwords.ts'

const NOBODY = new Uint8Array(KEY_BYTES)

/** So many networks are remembered for a user; then the first one is forgotten. */
const MOST_NETWORKS = 10_000

/** Who may use a port: whoever knows the secret, and the users. Without both, everybody who reaches it. */
export class Accounts {
  readonly secret: Secret
  /** Somebody who has shown nothing. */
  readonly anonymous: Principal
  /** Whoever knows the secret. */
  readonly administrator: Principal
  readonly #replica: StoreRequests
  readonly #attempts = new Attempts()
  readonly #passwords = new Passwords()
  /**
   * From which networks a password was shown or proven here: whoever does so again from there never waits. From
   * elsewhere he does, because an answer at once would tell a guesser that he is right.
   */
  readonly #met = new WeakMap<Credentials, Set<string>>()
  readonly #listeners = new Map<() => void, Principal>()
  readonly #logger: Logger
  #changes = 0
  /** As of the last look. */
  #users: ReadonlyMap<string, User> = new Map()
  #wasReady = false

  /** @param logger hears of each change of a user, and of what fails */
  constructor(replica: StoreRequests, secret: Uint8Array | null, logger: Logger = SILENT) {
    this.#replica = replica
    this.#logger = logger
    this.secret = new Secret(secret)
    this.anonymous = new Principal(replica, null, () => this.isOpen)
    this.administrator = new Principal(replica, null, () => true)
  }

  /** Whether anybody who reaches the port may do everything. */
  get isOpen(): boolean {
    return !this.secret.isNeeded && (this.#replica.users?.size ?? 0) === 0
  }

  /** Whose password it is, if that came from this address before; otherwise null, and {@link login} tells. */
  known(name: string, password: string, address: string): Principal | null {
    const user = this.#metFrom(networkOf(address), name)
    return user !== undefined && this.#passwords.isKnown(password, user.credentials) ? this.#as(user) : null
  }

  /**
   * Rejects with an `EpaxosError`: `unauthorized`, `busy` if too many passwords are being checked, `not_ready` while
   * this replica may not know its users yet, or `resources`.
   */
  async login(name: string, password: string, address: string): Promise<Principal> {
    const known = this.known(name, password, address)
    if (known !== null) return known
    const user = this.#find(name)
    const credentials = user?.credentials ?? this.#stranger(name)
    const from = networkOf(address)
    const turn = () => this.#attempts.turn(from, name)
    const isRight = await this.computed(this.#passwords.check(password, credentials, from, turn))
    return this.#ended(isRight ? user : undefined, name, from)
  }

  /** What is kept of a new password. Rejects with an `EpaxosError`: `busy` or `resources`. */
  hash(password: string, address: string): Promise<Credentials> {
    return this.computed(this.#passwords.make(password, networkOf(address)))
  }

  /**
   * The same result. The system may refuse to compute a hash, for want of memory perhaps: that rejects with an
   * `EpaxosError` with code `resources`, and is logged.
   */
  async computed<Result>(result: Promise<Result>): Promise<Result> {
    try {
      return await result
    } catch (error) {
      if (error instanceof EpaxosError) throw error
      const { message } = error as Error
      this.#logger.error({ error: message }, 'failed to verify a password or secret')
      throw new EpaxosError(ErrorCode.resources, `failed to compute a password hash: ${message}`)
    }
  }

  /** With what the user proves that he knows his password. Whoever does not exist gets something like it. */
  challenge(name: string): Pick<Exchange, 'salt' | 'iterations'> {
    return this.#find(name)?.credentials ?? this.#stranger(name)
  }

  /** The user, and the proof that this replica knows him. Rejects like {@link login}. */
  async prove(
    exchange: Exchange,
    proof: Uint8Array,
    address: string,
  ): Promise<{ readonly principal: Principal; readonly answer: Uint8Array }> {
    const { user: name } = exchange
    const from = networkOf(address)
    const known = this.#metFrom(from, name)
    if (known !== undefined) {
      const answer = await this.computed(answerProof(known.credentials, exchange, proof))
      if (answer !== null) return { principal: this.#as(known), answer }
    }
    await this.#attempts.turn(from, name)
    const user = this.#find(name)
    const answer = user === undefined ? null : await this.computed(answerProof(user.credentials, exchange, proof))
    const principal = this.#ended(answer === null ? undefined : user, name, from)
    return { principal, answer: answer as Uint8Array }
  }

  /**
   * Without a secret, somebody must stay who may change users. Throws an `EpaxosError` with code `bad_change`.
   * @param roles those that the user gets; null if he is removed
   */
  checkChange(name: string, roles: Roles | null): void {
    const others = [...(this.#replica.users?.all.values() ?? [])].filter((user) => user.name !== name)
    const left = [...others.map((user) => user.roles), ...(roles === null ? [] : [roles])]
    if (this.secret.isNeeded || left.length === 0 || left.some((each) => each.has(Role.admin))) return
    const why = 'without a secret, at least one user must have the admin role for all keys'
    throw new EpaxosError(ErrorCode.badChange, why)
  }

  /** Calls the listener once, later, if the principal is no longer who he was. Returns a function that ends this. */
  onEnd(principal: Principal, listener: () => void): () => void {
    this.#listeners.set(listener, principal)
    // His user may have changed while his password was checked.
    if (!principal.isValid) queueMicrotask(() => this.#end(listener))
    return () => this.#listeners.delete(listener)
  }

  /** After each turn of the replica: tells whose users have changed. */
  look(): void {
    const { users } = this.#replica
    if (users === null || users.changes === this.#changes) return
    this.#changes = users.changes
    this.#tell(users.all)
    for (const [listener, principal] of [...this.#listeners]) if (!principal.isValid) this.#end(listener)
  }

  #end(listener: () => void): void {
    if (this.#listeners.delete(listener)) listener()
  }

  /** What a replica reads again at its start is no news. */
  #tell(users: ReadonlyMap<string, User>): void {
    const before = this.#users
    this.#users = users
    this.#wasReady ||= this.#replica.notReady === null
    if (!this.#wasReady) return
    for (const [name, user] of users) {
      if (before.get(name) === user) continue
      const roles = user.roles.grants.map(grantText)
      this.#logger.info({ user: name, roles }, before.has(name) ? 'user changed' : 'user added')
    }
    for (const name of before.keys()) if (!users.has(name)) this.#logger.info({ user: name }, 'user removed')
  }

  /** The user, if his password came from this network before. */
  #metFrom(network: string, name: string): User | undefined {
    const user = this.#replica.users?.find(name)
    return user !== undefined && this.#met.get(user.credentials)?.has(network) === true ? user : undefined
  }

  #as(user: User): Principal {
    return new Principal(this.#replica, user)
  }

  #find(name: string): User | undefined {
    const { users, notReady } = this.#replica
    const user = users?.find(name)
    if (user === undefined && notReady !== null) throw new EpaxosError(ErrorCode.notReady, notReady)
    return user
  }

  /** The same at all replicas, so that nobody learns who exists. */
  #stranger(name: string): Credentials {
    const seed = this.#replica.users?.seed ?? NOBODY
    const salt = createHmac('sha256', seed).update(name).digest().subarray(0, SALT_BYTES)
    return { salt, iterations: ITERATIONS, storedKey: NOBODY, serverKey: NOBODY }
  }

  #ended(user: User | undefined, name: string, address: string): Principal {
    if (user === undefined) {
      this.#attempts.failed(address, name)
      throw new EpaxosError(ErrorCode.unauthorized, 'invalid username or password')
    }
    this.#attempts.succeeded(address, name)
    const met = this.#met.get(user.credentials) ?? new Set()
    this.#met.set(user.credentials, met.add(address))
    if (met.size > MOST_NETWORKS) met.delete(met.values().next().value as string)
    return this.#as(user)
  }
}

/** The secret that the clients of a server must know; null for none. */
class Secret {
  readonly #digest: Uint8Array | null

  constructor(secret: Uint8Array | null) {
    this.#digest = secret === null ? null : digest(secret)
  }

  get isNeeded(): boolean {
    return this.#digest !== null
  }

  /** Whether these bytes are the secret; any are if there is none. */
  is(given: Uint8Array): boolean {
    return this.#digest === null || timingSafeEqual(digest(given), this.#digest)
  }
}

/** Always of the same length, so that the time of the comparison reveals nothing. */
function digest(bytes: Uint8Array): Uint8Array {
  return createHash('sha256').update(bytes).digest()
}

/** Where the length of a session's name stands in a group. */
const SESSION_LENGTH_AT = 5

const reader = new GroupReader()

/**
 * Whoever uses a port, as far as he has shown who he is. All commands of clients pass here, whichever port they come
 * by: what the roles do not allow is refused before the replica sees it. The roles are those that the state of this
 * replica has at that moment.
 */
export class Principal {
  /** Null for whoever knows the secret, and for whoever has shown nothing. */
  readonly user: User | null
  readonly #replica: StoreRequests
  readonly #isTrusted: () => boolean

  /** @param isTrusted whether somebody without a user may do everything */
  constructor(replica: StoreRequests, user: User | null, isTrusted: () => boolean = () => false) {
    this.#replica = replica
    this.user = user
    this.#isTrusted = isTrusted
  }

  get name(): string {
    return this.user?.name ?? DEFAULT_USER
  }

  /** What he may do now: nothing, once his user was changed. */
  get roles(): Roles {
    const { user } = this
    if (user === null) return this.#isTrusted() ? ALL_ROLES : NO_ROLES
    return this.#replica.users?.find(user.name) === user ? user.roles : NO_ROLES
  }

  /** Whether he is still who he was. */
  get isValid(): boolean {
    return this.user === null ? this.#isTrusted() : this.#replica.users?.find(this.user.name) === this.user
  }

  /** Whether he manages any users. */
  get isAdmin(): boolean {
    return this.roles.grants.some(({ role }) => role === Role.admin)
  }

  /** Throws an `EpaxosError` with code `forbidden` unless he has the role for everything. */
  demand(role: Role): void {
    if (!this.roles.has(role)) throw forbidden(this.name)
  }

  /** Throws an `EpaxosError`: `forbidden` unless he may do the command, or what is wrong with it. */
  demandCommand(command: Uint8Array): void {
    if (!this.may(command)) throw forbidden(this.name)
  }

  /** Whether he may do a command of the key-value store. Throws what is wrong with it. */
  may(command: Uint8Array): boolean {
    return mayDo(this.roles, command, 0, command.length, this.#replica.users)
  }

  submit(group: Uint8Array, respond: Respond): void {
    const passed = this.#pass(group, respond)
    if (passed !== null) this.#replica.submit(passed, this.#heard(group, respond))
  }

  read(group: Uint8Array, mode: ReadMode, respond: Respond, min?: string): void {
    const passed = this.#pass(group, respond)
    if (passed !== null) this.#replica.read(passed, mode, this.#heard(group, respond), min)
  }

  /** The group for the replica; null if it was refused. */
  #pass(group: Uint8Array, respond: Respond): Uint8Array | null {
    const { user, roles } = this
    if (user === null && roles === ALL_ROLES) return group
    try {
      if (isWatch(group)) {
        if (!roles.has(Role.read, decodeWatch(group).prefix)) throw forbidden(this.name)
        return group
      }
      reader.open(group, 0)
      if (reader.end !== group.length)
        throw new EpaxosError(ErrorCode.malformed, 'invalid request: must be exactly one group of commands')
      if (!roles.has(Role.admin)) this.#checkAll(group, roles)
      return user === null ? group : ownSession(user, group)
    } catch (error) {
      respond(refusalBy(error))
      return null
    }
  }

  #checkAll(group: Uint8Array, roles: Roles): void {
    // Whoever opens a session, or ends his own, touches no key.
    const isKnown =
      reader.kind === GroupKind.commands || reader.kind === GroupKind.open || reader.kind === GroupKind.expire
    if (!isKnown || roles === NO_ROLES) throw forbidden(this.name)
    while (reader.next()) {
      const { commandStart, commandEnd } = reader
      if (!mayDo(roles, group, commandStart, commandEnd, this.#replica.users)) throw forbidden(this.name)
    }
  }

  /** A watch waits for seconds: what it has found by then is for whoever may still see it. */
  #heard(group: Uint8Array, respond: Respond): Respond {
    if (this.user === null || !isWatch(group)) return respond
    const { prefix } = decodeWatch(group)
    return (answer) => {
      if (this.roles.has(Role.read, prefix)) respond(answer)
      else respond({ outcome: 'refused', code: ErrorCode.forbidden, message: forbidden(this.name).message })
    }
  }
}

function forbidden(name: string): EpaxosError {
  return new EpaxosError(ErrorCode.forbidden, `permission denied for user ${name}`)
}

/**
 * Sessions remember results. Names that clients choose count for each user apart, so nobody gets the results of another
 * one. Names that replicas have made cannot be guessed.
 */
function ownSession({ id }: User, group: Uint8Array): Uint8Array {
  const end = GROUP_HEADER_BYTES + (group[SESSION_LENGTH_AT] as number)
  if (end === GROUP_HEADER_BYTES || group[GROUP_HEADER_BYTES] === OPENED_MARK) return group
  const session = group.subarray(GROUP_HEADER_BYTES, end)
  const name = Buffer.from(createHash('sha256').update(id).update(session).digest('base64url'))
  const own = new Uint8Array(group.length - session.length + name.length)
  own.set(group.subarray(0, GROUP_HEADER_BYTES))
  writeU32(own, 0, own.length)
  own[SESSION_LENGTH_AT] = name.length
  own.set(name, GROUP_HEADER_BYTES)
  own.set(group.subarray(end), GROUP_HEADER_BYTES + name.length)
  return own
}

/** Where an address of IPv6 belongs, as its first half: whoever has one address there has all of them. */
export function networkOf(address: string): string {
  const [head = '', tail] = address.split('::')
  if (!address.includes(':') || address.includes('.')) return address
  const groups = head === '' ? [] : head.split(':')
  const rest = tail === undefined || tail === '' ? [] : tail.split(':')
  const zeros = Array(Math.max(0, 8 - groups.length - rest.length)).fill('0')
  return [...groups, ...zeros, ...rest].slice(0, 4).join(':')
}
