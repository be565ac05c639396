import { createHash, createHmac, timingSafeEqual } from 'node:crypto'
import { GroupReader } from '../../consensus/execution/group-reader.ts'
import { encodeGroup, GROUP_HEADER_BYTES, GroupKind, OPENED_MARK } from '../../consensus/execution/groups.ts'
import { decodeWatch, isWatch } from '../../consensus/execution/watch.ts'
import { isLoopback } from '../../consensus/node/base/addresses.ts'
import { type Logger, SILENT } from '../../consensus/node/base/logger.ts'
import {
  ANONYMOUS,
  ANY_REQUESTER,
  type FollowerPort,
  type Login,
  ONLY_USERS,
  type ReadMode,
  type Requester,
  type Requests,
  type Respond,
  refusalBy,
} from '../../consensus/node/base/requests.ts'
import { checkedSecrets } from '../../consensus/node/options.ts'
import { acceptedSecrets, onSecretRemoved, type Secrets } from '../../consensus/tls/secrets.ts'
import { keyText } from '../../consensus/trace/key-text.ts'
import { writeU32 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { USERS_KEY } from '../../store/commands/operations.ts'
import { lackingGrant, mayDo } from '../../store/commands/permission.ts'
import { statCommand } from '../../store/encoding/commands.ts'
import {
  ALL_ROLES,
  EVERYTHING,
  type Grant,
  grantText,
  MAX_PREFIX_BYTES,
  NO_ROLES,
  Role,
  type Roles,
} from '../../store/encoding/roles.ts'
import { localKeys, localUsers } from '../../store/requests.ts'
import {
  areEqual,
  type Credentials,
  type Exchange,
  ITERATIONS,
  KEY_BYTES,
  keysOf,
  MAX_PASSWORD_BYTES,
  SALT_BYTES,
  verifyProof,
} from '../../store/users/credentials.ts'
import { DEFAULT_USER, type User, type Users } from '../../store/users/users.ts'
import { checkCalls, MAX_CONTAINERS } from '../json.ts'
import type { ShardMap } from '../shards.ts'
import { LoginThrottle, Passwords } from './passwords.ts'

const ZERO_KEY = new Uint8Array(KEY_BYTES)

/** The maximum number of networks remembered per user; beyond it, the oldest is evicted. */
const MAX_NETWORKS = 10_000

/**
 * Returns the secret of a client port, which is that of the replica by default. Throws an `EpaxosError` with code
 * `configuration` if it is too short, or if the host is beyond loopback and the secret or TLS is missing.
 */
export function secretOfPort(replica: Requests, host: string, given: Secrets | string | undefined): Secrets {
  const { security, follower } = replica
  if (follower !== undefined && given !== undefined)
    throw new EpaxosError(ErrorCode.configuration, 'invalid secret: the ports of a follower have that of the replica')
  const secret = given === undefined ? security.secrets : checkedSecrets(given)
  if (secret === null && !isNeverOpen(replica) && !isLoopback(host)) {
    const what = `a secret is required to serve clients on a non-loopback address (${host})`
    throw new EpaxosError(ErrorCode.configuration, what)
  }
  const refusal = security.refusalOf(host)
  if (refusal !== null) throw refusal
  return secret
}

/** Whether the replica is a follower with a follower secret. Without the cluster secret, it admits only users. */
export function isNeverOpen({ follower, security }: Requests): boolean {
  return follower !== undefined && security.followerSecrets !== null
}

/** Authenticates the clients of a port, by the secret or as users. With neither configured, the port is open. */
export class Accounts {
  /** Null if the port has no secret. */
  readonly secrets: Secrets
  /** The principal of a client that has not authenticated. */
  readonly anonymous: Principal
  /** The digest of each secret, and the principal of the clients that know it. */
  readonly #administrators = new WeakMap<Uint8Array, Administrator>()
  readonly #replica: Requests
  readonly #users: Users | null
  readonly #shards: ShardMap | null
  readonly #attempts = new LoginThrottle()
  readonly #passwords = new Passwords()
  /**
   * The networks from which each password has been verified on this port. Later logins from there are never throttled.
   * Logins from other networks are, because an immediate response would tell an attacker that a guess was right.
   */
  readonly #knownNetworks = new WeakMap<Credentials, Set<string>>()
  readonly #listeners = new Map<() => void, Principal>()
  readonly #logger: Logger
  #changes = 0
  /** On a follower: the number of ways to get full access, as of the last {@link refresh}. */
  #trusted = 0
  /** The users as of the last {@link refresh}. */
  #loggedUsers: ReadonlyMap<string, User> = new Map()
  #wasReady = false
  #lastRead: Promise<unknown> = Promise.resolve()
  #nextRead: Promise<unknown> | null = null

  /**
   * @param logger receives user changes and hashing failures
   * @param shards makes the principals refuse the keys of other shards
   */
  constructor(replica: Requests, secret: Secrets, logger: Logger = SILENT, shards: ShardMap | null = null) {
    this.#shards = shards?.isSplit ? shards : null
    this.#replica = replica
    this.#users = localUsers(replica)
    this.#logger = logger
    this.secrets = secret
    this.anonymous = new Principal(replica, this.#shards, null, ANONYMOUS, () => this.isOpen)
  }

  /** Whether every client that reaches the port has full access. */
  get isOpen(): boolean {
    return this.secrets === null && (this.#users?.size ?? 0) === 0 && this.#replica.follower?.isOpen !== false
  }

  /** Returns the message for a client without a valid secret. A follower that accepts no secret adds what to do. */
  explained(message: string): string {
    return this.#admitsOnlyUsers ? `${message} (${ONLY_USERS})` : message
  }

  get #admitsOnlyUsers(): boolean {
    return this.secrets === null && isNeverOpen(this.#replica)
  }

  /** The principal of a client that has presented these bytes; null unless they are an accepted secret. */
  administrator(candidate: Uint8Array): Principal | null {
    const given = digest(candidate)
    for (const secret of acceptedSecrets(this.secrets)) {
      const known = this.#administrators.get(secret) ?? this.#newAdministrator(secret)
      if (timingSafeEqual(given, known.digest)) return known.principal.isValid ? known.principal : null
    }
    return null
  }

  #newAdministrator(secret: Uint8Array): Administrator {
    const { follower } = this.#replica
    const isAccepted = () =>
      (this.secrets === secret || acceptedSecrets(this.secrets).includes(secret)) &&
      (follower === undefined || follower.verdictOn(secret) === true)
    const principal = new Principal(this.#replica, this.#shards, null, { id: secret, secret }, isAccepted)
    const made = { digest: digest(secret), principal }
    this.#administrators.set(secret, made)
    return made
  }

  /** The principal, if this password was already verified from this network; otherwise null: call {@link login}. */
  known(name: string, password: string, address: string): Principal | null {
    const user = this.#knownFrom(networkOf(address), name)
    return user !== undefined && this.#passwords.isKnown(password, user.credentials)
      ? this.#as(user, { password })
      : null
  }

  /**
   * Rejects with an `EpaxosError`: `unauthorized`, `busy` if too many passwords are being checked, or `resources`.
   * While this replica is not ready, it may not know its users, so `not_ready` replaces `unauthorized`.
   */
  async login(name: string, password: string, address: string): Promise<Principal> {
    const known = this.known(name, password, address)
    if (known !== null) return known
    const from = networkOf(address)
    for (let isRepeated = false; ; isRepeated = true) {
      const [user, credentials] = [this.#find(name), this.#credentialsOf(name)]
      if (Buffer.byteLength(password) > MAX_PASSWORD_BYTES) return this.#finishLogin(undefined, name, from, {})
      const waitForSlot = async () => (isRepeated ? undefined : this.#attempts.waitForSlot(from, name))
      const isCorrect = await this.computed(this.#passwords.check(password, credentials, from, waitForSlot))
      if (isCorrect || isRepeated) return this.#finishLogin(isCorrect ? user : undefined, name, from, { password })
      await this.#refuseUnlessOutdated(credentials, name, from)
    }
  }

  /** Derives the stored credentials from a new password. Rejects with an `EpaxosError`: `busy` or `resources`. */
  hash(password: string, address: string): Promise<Credentials> {
    return this.computed(this.#passwords.make(password, networkOf(address)))
  }

  /**
   * Awaits a hash computation. If it fails, for example for lack of memory, logs the failure and rejects with an
   * `EpaxosError` with code `resources`.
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

  /** The SCRAM parameters of a user. An unknown user gets plausible decoy parameters. */
  challenge(name: string): Pick<Exchange, 'salt' | 'iterations'> {
    return this.#credentialsOf(name)
  }

  /**
   * Verifies a client's proof, and returns its principal and the server signature. Returns null if the exchange must be
   * repeated with newer credentials, but never if it `isRepeated` already. Rejects like {@link login}.
   */
  async prove(
    exchange: Exchange,
    proof: Uint8Array,
    address: string,
    isRepeated: boolean,
  ): Promise<{ readonly principal: Principal; readonly signature: Uint8Array } | null> {
    const { user: name, salt } = exchange
    const from = networkOf(address)
    const known = this.#knownFrom(from, name)
    const relayed = async (credentials: Credentials) =>
      this.#replica.follower === undefined ? {} : { keys: await this.computed(keysOf(credentials, exchange, proof)) }
    if (known !== undefined) {
      const signature = await this.computed(verifyProof(known.credentials, exchange, proof))
      if (signature !== null) return { principal: this.#as(known, await relayed(known.credentials)), signature }
    }
    await this.#attempts.waitForSlot(from, name)
    const [user, credentials] = [this.#find(name), this.#credentialsOf(name)]
    const isVerifiable = user !== undefined && areEqual(salt, credentials.salt)
    const signature = isVerifiable ? await this.computed(verifyProof(credentials, exchange, proof)) : null
    if (signature === null && !isRepeated) {
      await this.#refuseUnlessOutdated({ ...credentials, salt }, name, from)
      return null
    }
    const principal = this.#finishLogin(signature === null ? undefined : user, name, from, await relayed(credentials))
    return { principal, signature: signature as Uint8Array }
  }

  /**
   * Checks that an administrator remains if there is no secret. Throws an `EpaxosError` with code `bad_change`.
   * @param roles the user's new roles; null if the user is removed
   */
  checkChange(name: string, roles: Roles | null): void {
    const others = [...(this.#users?.all.values() ?? [])].filter((user) => user.name !== name)
    const left = [...others.map((user) => user.roles), ...(roles === null ? [] : [roles])]
    if (this.secrets !== null || left.length === 0 || left.some((each) => each.has(Role.admin))) return
    const why = 'without a secret, at least one user must have the admin role for all keys'
    throw new EpaxosError(ErrorCode.badChange, why)
  }

  /** Calls the listener once, asynchronously, when the principal becomes invalid. Returns an unsubscribe function. */
  onInvalidated(principal: Principal, listener: () => void): () => void {
    this.#listeners.set(listener, principal)
    // The user may have changed while the password was being checked.
    if (!principal.isValid) queueMicrotask(() => this.#end(listener))
    const unsubscribe = onSecretRemoved(this.secrets, () => principal.isValid || this.#end(listener))
    return () => {
      unsubscribe()
      this.#listeners.delete(listener)
    }
  }

  /** Logs user changes and notifies the listeners of invalid principals. Call it after each turn of the replica. */
  refresh(): void {
    const users = this.#users
    if (this.#replica.follower !== undefined) this.#refreshTrust(this.#replica.follower)
    if (users === null || users.changes === this.#changes) return
    this.#changes = users.changes
    this.#logChanges(users.all)
    this.#endInvalid()
  }

  /** The members may stop accepting a secret, or clients without one. */
  #refreshTrust(follower: FollowerPort): void {
    const trusted =
      acceptedSecrets(this.secrets).filter((secret) => follower.verdictOn(secret)).length + Number(this.isOpen)
    const isFewer = trusted < this.#trusted
    this.#trusted = trusted
    if (isFewer) this.#endInvalid()
    const admitsNoClient = this.#admitsOnlyUsers && !this.#users?.size && follower.notReadable === null
    if (admitsNoClient && !follower.admitsNoClient) this.#logger.warn({}, `refusing all clients; ${ONLY_USERS}`)
    follower.admitsNoClient = admitsNoClient
  }

  #endInvalid(): void {
    for (const [listener, principal] of [...this.#listeners]) if (!principal.isValid) this.#end(listener)
  }

  #end(listener: () => void): void {
    if (this.#listeners.delete(listener)) listener()
  }

  /** Logs the changes of users, except those replayed at startup. */
  #logChanges(users: ReadonlyMap<string, User>): void {
    const before = this.#loggedUsers
    this.#loggedUsers = users
    this.#wasReady ||= this.#replica.notReady === null
    if (!this.#wasReady) return
    for (const [name, user] of users) {
      if (before.get(name) === user) continue
      const roles = user.roles.grants.map(grantText)
      this.#logger.info({ user: name, roles }, before.has(name) ? 'user changed' : 'user added')
    }
    for (const name of before.keys()) if (!users.has(name)) this.#logger.info({ user: name }, 'user removed')
  }

  /** The user, if its password was already verified from this network. */
  #knownFrom(network: string, name: string): User | undefined {
    const user = this.#replica.follower?.notReadable ? undefined : this.#users?.find(name)
    return user !== undefined && this.#knownNetworks.get(user.credentials)?.has(network) === true ? user : undefined
  }

  /** Only a follower keeps the proof, to repeat it to a member. */
  #as(user: User, proof: Proof): Principal {
    const login = this.#replica.follower && { id: user.credentials, user: user.name, ...proof }
    return new Principal(this.#replica, this.#shards, user, login)
  }

  #find(name: string): User | undefined {
    const { notReady, follower } = this.#replica
    // The users of a follower that is loading may be arbitrarily old. Without users, all names fail alike, and the
    // right passwords of clients that are early must not count for the throttle.
    if (notReady !== null && (follower?.notReadable || !this.#users?.size)) throw this.#refusal()
    return this.#users?.find(name)
  }

  /** The error of a failed login. It must not depend on whether the user exists. */
  #refusal(): EpaxosError {
    const { notReady } = this.#replica
    if (notReady !== null) return new EpaxosError(ErrorCode.notReady, notReady.text)
    return new EpaxosError(ErrorCode.unauthorized, 'invalid username or password')
  }

  /** An unknown user gets decoy credentials. They are the same on all replicas, which prevents user enumeration. */
  #credentialsOf(name: string): Credentials {
    const seed = this.#users?.seed ?? ZERO_KEY
    const salt = createHmac('sha256', seed).update(name).digest().subarray(0, SALT_BYTES)
    return this.#find(name)?.credentials ?? { salt, iterations: ITERATIONS, storedKey: ZERO_KEY, serverKey: ZERO_KEY }
  }

  /**
   * Rejects a login that has failed against the `checked` credentials, unless a quorum read finds newer ones.
   *
   * The local users may lag. If the read fails, they decide.
   */
  async #refuseUnlessOutdated(checked: Credentials, name: string, address: string): Promise<void> {
    const isCurrent = () => {
      const { salt, storedKey } = this.#credentialsOf(name)
      return areEqual(salt, checked.salt) && areEqual(storedKey, checked.storedKey)
    }
    // The failure counts before the read, because the delay alone tells an attacker that the guess was wrong.
    const isCounted = isCurrent()
    if (isCounted) this.#attempts.failed(address, name)
    if (this.#users !== null) await this.#readUsers()
    if (isCurrent()) throw this.#refusal()
    if (isCounted) this.#attempts.retractFailure(address, name)
  }

  /**
   * Resolves when the local users include every change that was acknowledged before the call, or the read has failed.
   * A read in flight may have missed such a change, so callers share the next one.
   */
  #readUsers(): Promise<unknown> {
    // A follower has no login with which to forward the read.
    if (this.#replica.follower !== undefined) return this.#replica.follower.catchUp()
    this.#nextRead ??= this.#lastRead.then(() => {
      const group = encodeGroup([statCommand(USERS_KEY, { time: false })])
      this.#nextRead = null
      this.#lastRead = new Promise((resolve) => this.#replica.read(group, 'linearizable', resolve))
      return this.#lastRead
    })
    return this.#nextRead
  }

  #finishLogin(user: User | undefined, name: string, address: string, proof: Proof): Principal {
    if (user === undefined) {
      this.#attempts.failed(address, name)
      throw this.#refusal()
    }
    this.#attempts.succeeded(address, name)
    const knownNetworks = this.#knownNetworks.get(user.credentials) ?? new Set()
    this.#knownNetworks.set(user.credentials, knownNetworks.add(address))
    if (knownNetworks.size > MAX_NETWORKS) knownNetworks.delete(knownNetworks.values().next().value as string)
    return this.#as(user, proof)
  }
}

type Proof = Pick<Login, 'password' | 'keys'>

interface Administrator {
  readonly digest: Uint8Array
  readonly principal: Principal
}

/** Digests have a fixed length, so that the duration of a comparison reveals nothing. */
function digest(bytes: Uint8Array): Uint8Array {
  return createHash('sha256').update(bytes).digest()
}

/** The offset of the length of the session name in a group. */
const SESSION_LENGTH_AT = 5

const reader = new GroupReader()

/**
 * The identity of a client. All client commands pass through it, on every port, and those that its roles do not allow
 * are refused before they reach the replica. The roles are read from this replica's current state.
 */
export class Principal {
  /** Null for a client that knows the secret, and for an unauthenticated client. */
  readonly user: User | null
  readonly #replica: Requests
  readonly #users: Users | null
  readonly #shards: ShardMap | null
  readonly #isTrusted: () => boolean
  /** Absent on a member. */
  readonly #login: Login | undefined

  /**
   * @param login what a follower presents to a member for this client
   * @param isTrusted whether a principal without a user has full access
   */
  constructor(
    replica: Requests,
    shards: ShardMap | null,
    user: User | null,
    login?: Login,
    isTrusted: () => boolean = () => false,
  ) {
    this.#login = replica.follower && login
    this.#shards = shards
    this.#replica = replica
    this.#users = localUsers(replica)
    this.user = user
    this.#isTrusted = isTrusted
  }

  get name(): string {
    return this.user?.name ?? DEFAULT_USER
  }

  /** The current roles; none once the user has been changed or removed. */
  get roles(): Roles {
    const { user } = this
    if (user === null) return this.#isTrusted() ? ALL_ROLES : NO_ROLES
    return this.#users?.find(user.name) === user ? user.roles : NO_ROLES
  }

  /** False if the client is not authenticated, its user has been changed or removed, or its secret was removed. */
  get isValid(): boolean {
    return this.user === null ? this.#isTrusted() : this.#users?.find(this.user.name) === this.user
  }

  /** Whether the principal has the admin role for any prefix. */
  get isAdmin(): boolean {
    return this.roles.grants.some(({ role }) => role === Role.admin)
  }

  /** Throws an `EpaxosError` with code `forbidden` unless the principal has the role for all keys. */
  requireRole(role: Role): void {
    if (this.roles.has(role)) return
    throw forbidden(`${this.name}, whose roles are: ${this.roles.grants.map(grantText).join(' ') || 'none'}`)
  }

  /** Throws an `EpaxosError` if the command is not permitted (`forbidden`) or is invalid. */
  requireCommand(command: Uint8Array): void {
    if (!this.may(command)) throw this.#denial(command)
  }

  /** The error for a command that is not permitted. */
  #denial(command: Uint8Array): EpaxosError {
    const grant = lackingGrant(this.roles, command, this.#users, localKeys(this.#replica)?.calls)
    return grant === null ? forbidden(this.name) : lacking(this.name, grant)
  }

  /** Whether the principal may run a command of the key-value store. Throws if the command is invalid. */
  may(command: Uint8Array): boolean {
    return mayDo(this.roles, command, 0, command.length, this.#users, localKeys(this.#replica)?.calls)
  }

  submit(group: Uint8Array, respond: Respond, requester?: Requester): void {
    const passed = this.#authorize(group, respond)
    if (passed !== null) this.#replica.submit(passed, this.#recheckOnResponse(group, respond), this.#named(requester))
  }

  read(group: Uint8Array, mode: ReadMode, respond: Respond, min?: string, requester?: Requester): void {
    const passed = this.#authorize(group, respond)
    if (passed !== null)
      this.#replica.read(passed, mode, this.#recheckOnResponse(group, respond), min, this.#named(requester))
  }

  #named(requester: Requester | undefined): Requester | undefined {
    return this.#login === undefined ? requester : { ...(requester ?? ANY_REQUESTER), login: this.#login }
  }

  /** Returns the group to send to the replica, or null after refusing it. */
  #authorize(group: Uint8Array, respond: Respond): Uint8Array | null {
    const { user, roles } = this
    const isLarge = group.length > MAX_CONTAINERS
    if (user === null && roles === ALL_ROLES && this.#shards === null && !isLarge) return group
    try {
      if (isLarge && localKeys(this.#replica) !== null && !isWatch(group)) checkCalls(group)
      this.#shards?.checkRequest(group, this.#replica)
      if (isWatch(group)) {
        const { prefix } = decodeWatch(group)
        if (!roles.has(Role.read, prefix)) throw lacking(this.name, { role: Role.read, prefix })
        return group
      }
      reader.open(group, 0)
      if (reader.end !== group.length)
        throw new EpaxosError(
          ErrorCode.malformed,
          'malformed request: expected a list of commands, and nothing after it',
        )
      if (!roles.has(Role.admin)) this.#checkAll(group, roles)
      // The member to which a follower forwards the group renames its session.
      return user === null || this.#login !== undefined ? group : ownSession(user, group)
    } catch (error) {
      respond(refusalBy(error))
      return null
    }
  }

  #checkAll(group: Uint8Array, roles: Roles): void {
    // Opening a session, or expiring one's own, touches no key.
    const isKnown =
      reader.kind === GroupKind.commands || reader.kind === GroupKind.open || reader.kind === GroupKind.expire
    if (!isKnown || roles === NO_ROLES) throw forbidden(this.name)
    const [users, keys] = [this.#users, localKeys(this.#replica)]
    while (reader.next()) {
      const { commandStart, commandEnd } = reader
      if (!mayDo(roles, group, commandStart, commandEnd, users, keys?.calls))
        throw this.#denial(group.subarray(commandStart, commandEnd))
    }
  }

  /** Checks the permission again when a watch responds: it can wait for seconds, and the user may have changed. */
  #recheckOnResponse(group: Uint8Array, respond: Respond): Respond {
    if (this.user === null || !isWatch(group)) return respond
    const { prefix } = decodeWatch(group)
    return (response) => {
      if (this.roles.has(Role.read, prefix)) respond(response)
      else respond(refusalBy(lacking(this.name, { role: Role.read, prefix })))
    }
  }
}

function forbidden(name: string): EpaxosError {
  return new EpaxosError(ErrorCode.forbidden, `permission denied for user ${name}`)
}

/** The error for a user who lacks a role for a key, or for a prefix. */
function lacking(name: string, { role, prefix }: Grant): EpaxosError {
  const keys = prefix.length === 0 ? 'all keys' : `'${keyText(prefix, MAX_PREFIX_BYTES)}'`
  return forbidden(`${name}: no ${grantText({ role, prefix: EVERYTHING })} role for ${keys}`)
}

/**
 * Sessions cache results, so client-chosen session names are scoped to the user: no user can read another user's
 * results. Names generated by replicas are unguessable, and are left unchanged.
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

/** The /64 prefix of an IPv6 address, since one host controls all of it. IPv4 addresses are returned unchanged. */
export function networkOf(address: string): string {
  const [head = '', tail] = address.split('::')
  if (!address.includes(':') || address.includes('.')) return address
  const groups = head === '' ? [] : head.split(':')
  const rest = tail === undefined || tail === '' ? [] : tail.split(':')
  const zeros = Array(Math.max(0, 8 - groups.length - rest.length)).fill('0')
  return [...groups, ...zeros, ...rest].slice(0, 4).join(':')
}
