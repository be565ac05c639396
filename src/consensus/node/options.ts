import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { ClusterVersion } from '../../core/protocol/cluster-version.ts'
import { MAX_REPLICAS } from '../../core/protocol/quorums.ts'
import { assertNumber, shownAddress } from '../base/input.ts'
import { COMMAND_LIMIT_RANGES, COMMAND_LIMITS, type CommandLimits } from '../execution/allowance.ts'
import { assertNames } from '../execution/arguments.ts'
import { instantiate } from '../execution/capabilities.ts'
import {
  type ChecksRequests,
  type MachineFactory,
  REQUEST_CHECK,
  type RequestCheck,
  type StateMachine,
} from '../execution/machine.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../storage/journal.ts'
import { availableMemory, defaultMemoryLimit, MAX_MEMORY_LIMIT_BYTES } from '../system/memory.ts'
import type { TlsFiles } from '../tls/credentials.ts'
import { acceptedSecrets, MIN_SECRET_BYTES, SecretFile, type Secrets } from '../tls/secrets.ts'
import { type Address, parseAddress } from '../transport/links.ts'
import type { ServerKind } from '../transport/server.ts'
import { formatAddress, isAnyHost, isLoopback, whyNotAdvertised } from './base/addresses.ts'
import { guardedLogger, type Logger } from './base/logger.ts'
import {
  BACKLOG_LIMIT_BYTES,
  type Durability,
  type EngineKind,
  MIN_SESSION_TTL_MS,
  SESSION_TTL_MS,
  UPGRADE_AFTER_MS,
} from './base/requests.ts'
import { CHECKPOINT_LIMITS } from './checkpoints/write-checkpoint.ts'
import { type FollowOptions, type FollowSettings, followSettings } from './followers/options.ts'
import { isClusterName } from './identity/cluster-name.ts'
import { knownWith } from './identity/own-directory.ts'

export interface ReplicaOptions<Machine extends StateMachine = StateMachine> extends FollowOptions {
  /** The id of an initial member: its index in `peers`, from 0. */
  readonly id?: number
  /**
   * The peer addresses (`HOST:PORT`) of all initial members, including this replica. With TLS, the replica learns of
   * later members only from these hosts and from those of the members.
   */
  readonly peers?: readonly string[]
  /**
   * The peer address (`HOST:PORT`) of a replica that joins a running cluster; replaces `id` and `peers`. The replica
   * waits until it is added (`Replica.change`, `epaxos members`), and is then assigned an id.
   */
  readonly join?: string
  /**
   * The local address (`HOST:PORT`) to bind the peer port to, if the peer address is not local, as behind NAT. Peers
   * and certificates still use the peer address. Default: that address.
   */
  readonly listen?: string
  /**
   * Whether a replica with an empty data directory may bootstrap a cluster. If false, it waits to be added, as with
   * `join`. Set it to false after the first start, so that a replica that lost its disk cannot form a new cluster.
   * Default true.
   */
  readonly bootstrap?: boolean
  /**
   * Whether a replica with an empty data directory stops (`refused_by_peers`) if a cluster lists it with a different
   * directory, instead of waiting to be added. Default false.
   */
  readonly exitIfRefused?: boolean
  /** The data directory; required for durability `fsync`. */
  readonly data?: string
  /** The state machine, of which each replica needs its own; or a factory such as a `jsonMachine`, which is shared. */
  readonly machine: Machine | MachineFactory<Machine>
  /** The cluster name. Peers with a different name are refused. Default `local`. */
  readonly cluster?: string
  /**
   * `fsync` (default): acknowledged writes are durable. `memory`: all data is lost when the process exits, and the
   * replica must not be restarted with the same id.
   */
  readonly durability?: Durability
  /**
   * The journal (write-ahead log) of a new data directory: `file` (default), which syncs once per write, or `lmdb`. It
   * is for new directories only: an existing one keeps its journal, and the replica warns if that is not the named one.
   */
  readonly journal?: JournalKind
  /** What computes dependencies and the execution order: `wasm` (default), or `reference`, the slower TypeScript. */
  readonly engine?: EngineKind
  /**
   * The server of the peer port: `uws` (uWebSockets.js) or `node` (`node:http`). Default: `uws` if it is installed.
   * With `tls` it is always `node`, and in a worker thread only `node` works.
   */
  readonly server?: ServerKind
  /** The secret shared by all replicas, at least 8 bytes. Required unless both addresses are loopback. */
  readonly secret?: Uint8Array | string | SecretFile
  /**
   * TLS for peer links and for every server of this replica. Each field is PEM text or the path of a PEM file. Either
   * all replicas of a cluster use TLS, or none. A new or restored cluster listens beyond loopback only with TLS, or
   * with `false`, which is for a trusted network. Replicas of an existing cluster without TLS need neither.
   */
  readonly tls?: TlsFiles | false
  /**
   * The time in ms after which a pending command fails with outcome `unknown`. Default 2000. A write without a
   * session waits longer while the replica is ready.
   */
  readonly requestTimeoutMs?: number
  /**
   * The work in ms that one command may do, if this replica accepts it and the machine observes `result.allowance`.
   * Work is estimated, not measured. A command that needs more fails with `too_large`. Default 325.
   */
  readonly maxCommandWorkMs?: number
  /** Whether a rare write may use six times {@link maxCommandWorkMs}, up to 1,950 ms. Default true. */
  readonly workCredit?: boolean
  /** Like {@link maxCommandWorkMs}, for the transient memory in bytes. Default 134,217,728 (128 MiB). */
  readonly maxCommandMemoryBytes?: number
  /**
   * Like {@link maxCommandWorkMs}, for the size of the reply in bytes. A server may set a lower limit, such as 8 MiB.
   * Default 33,554,432 (32 MiB).
   */
  readonly maxReplyBytes?: number
  /**
   * The minimum time in ms for which a session keeps its results after its last use. A value takes effect for the
   * cluster once a majority is configured with it. Default 86,400,000 (a day); at least 60,000.
   */
  readonly sessionTtlMs?: number
  /**
   * The maximum backlog, in bytes, that is retained for members that are down. Above it, the cluster rolls over to a
   * new epoch with the same members and drops the backlog. Default 1,073,741,824 (1 GiB). With 0, it never does,
   * and refuses writes once the backlog fills a quarter of a member's volume.
   */
  readonly backlogLimitBytes?: number
  /**
   * The memory that this replica may use, from which its buffers, its sessions and the default of `memoryLimitBytes`
   * are derived. The default is the smallest limit of the process's cgroups, or else the memory of the machine.
   */
  readonly availableMemoryBytes?: number
  /**
   * The maximum size of the state (`Sizes.liveBytes`), at most 8 GiB. The smallest limit among the members applies.
   * Writes that would exceed it fail with `memory_full`; nothing is evicted. The default is the most that fits into
   * `availableMemoryBytes`: 265 MiB of 1 GiB, and 1,782 MiB of 4 GiB. It is at most an eighth of the volume of `data`.
   */
  readonly memoryLimitBytes?: number
  /**
   * The growth of the journal, in bytes, after which a checkpoint is taken; at least 1,024. It is raised to the size of
   * the last checkpoint (three times that for values above 32 KiB), and limited to a sixteenth of the disk. By default
   * it is 67,108,864 (64 MiB), and a state that is smaller than that may also be checkpointed after 2,700 batches.
   * Either comes up to a quarter earlier, at random. A checkpoint is also taken once commands have run for 1 s per
   * 8 MiB of this interval, and at least 10 s.
   */
  readonly checkpointIntervalBytes?: number
  /**
   * The rate at which a checkpoint is written, in addition to twice the growth of the journal; at least 1,024, or
   * `Infinity`. A higher rate ends an incremental snapshot sooner, but delays the journal on the same disk. Default
   * 4,096,000.
   */
  readonly checkpointBytesPerSecond?: number
  /**
   * The time in ms after which the cluster upgrades automatically, from when all members first support a newer cluster
   * version. Restarts do not reset it; a member with an older release does. All members must also have been up for the
   * last hundredth of it. `Infinity` on any member disables automatic upgrades. Default 86,400,000 (a day). A format
   * before that of the previous release is raised at once; with `Infinity`, such a data directory is refused.
   */
  readonly upgradeAfterMs?: number
  /**
   * Whether writes of a key that several regions contend for are forwarded to the best-placed member. If false, this
   * replica neither forwards writes nor proposes those of others. It has no effect on a LAN. Default true.
   */
  readonly forwarding?: boolean
  /**
   * Whether concurrent writes through the methods of this object take effect in the order of their calls. One write
   * that waits for a contended key then delays all later ones. Default false.
   */
  readonly ordered?: boolean
  /** The URL at which clients reach this replica. It is advertised to clients and peers. By default there is none. */
  readonly advertise?: string
  /** Receives the log of the replica. By default there is none. */
  readonly logger?: Logger
  /**
   * Called once if the replica stops because of an error: storage failed, the peers refused it, the state machine
   * threw, or an invariant was violated. Without `onFailure` and `logger`, a process warning is emitted. The replica
   * has closed by then. An error that the callback throws is an unhandled rejection.
   */
  readonly onFailure?: (error: Error) => void
}

/** Validated options. Fields that are not listed here keep their given value or have their default. */
export interface ResolvedOptions
  extends Required<
    Omit<
      ReplicaOptions,
      | 'id'
      | 'peers'
      | 'join'
      | 'listen'
      | 'data'
      | 'journal'
      | 'server'
      | 'secret'
      | 'tls'
      | 'advertise'
      | 'checkpointIntervalBytes'
      | 'memoryLimitBytes'
      | keyof FollowOptions
    >
  > {
  readonly machine: StateMachine
  /** The journal that the options name; null if they name none. */
  readonly journal: JournalKind | null
  /** Null if the option is absent. The default also counts batches, so no number of bytes can stand for it. */
  readonly checkpointIntervalBytes: number | null
  /** Null if the option is absent. The default depends on the size of the disk, which is not known yet. */
  readonly memoryLimitBytes: number | null
  readonly defaultMemoryLimitBytes: number
  /** Which cluster a follower follows, and how; null for a member or a learner. */
  readonly follow: FollowSettings | null
  readonly followerSecret: Secrets
  /** The id of an initial member; null for a learner (a replica started with `join`) and for a follower. */
  readonly id: number | null
  /** The addresses of the initial members, by id; empty for a learner. */
  readonly peers: readonly Address[]
  /** The address at which the peers reach this replica. */
  readonly address: Address
  /** The address to bind instead of {@link address}; null for none. */
  readonly listen: Address | null
  readonly data: string | null
  /** The server of the peer port; null to choose automatically. */
  readonly server: ServerKind | null
  readonly secret: Secrets
  readonly tls: TlsFiles | null
  /** Whether the option `tls` is false. */
  readonly waivesTls: boolean
  /** The URL that is advertised to clients; empty if there is none. */
  readonly clientUrl: string
  /** The highest cluster version that this binary and its state machine support. */
  readonly known: ClusterVersion
  /** The state machine's check of the requests from this process; null if it accepts them all. */
  readonly requestCheck: RequestCheck | null
}

/** A timer with a longer delay fires immediately. */
const MAX_TIMER_MS = 2 ** 31 - 1

const NAMES: Record<keyof ReplicaOptions, true> = {
  id: true,
  peers: true,
  join: true,
  follow: true,
  followerSecret: true,
  followCa: true,
  followLogin: true,
  listen: true,
  bootstrap: true,
  exitIfRefused: true,
  data: true,
  machine: true,
  cluster: true,
  durability: true,
  journal: true,
  engine: true,
  server: true,
  secret: true,
  tls: true,
  requestTimeoutMs: true,
  maxCommandWorkMs: true,
  workCredit: true,
  maxCommandMemoryBytes: true,
  maxReplyBytes: true,
  sessionTtlMs: true,
  backlogLimitBytes: true,
  availableMemoryBytes: true,
  memoryLimitBytes: true,
  checkpointIntervalBytes: true,
  checkpointBytesPerSecond: true,
  advertise: true,
  upgradeAfterMs: true,
  forwarding: true,
  ordered: true,
  logger: true,
  onFailure: true,
}

/** The options whose other checks would accept a wrong type, such as the text of an environment variable. */
const TYPES = {
  bootstrap: 'boolean',
  exitIfRefused: 'boolean',
  listen: 'string',
  data: 'string',
  advertise: 'string',
  onFailure: 'function',
} as const

/** Rejects misspelled options: without `bootstrap: false`, a replica that lost its disk could form a new cluster. */
export function assertOptionNames(options: ReplicaOptions): void {
  assertNames('a replica', options, Object.keys(NAMES), ErrorCode.configuration)
}

/** Checks the options and fills in the defaults. Throws an `EpaxosError` with code `configuration`. */
export function resolveOptions(options: ReplicaOptions): ResolvedOptions {
  assertOptionNames(options)
  for (const [name, value] of Object.entries(options))
    if (value != null && /(Ms|Bytes|PerSecond)$/.test(name)) assertNumber(name, value, ErrorCode.configuration)
  for (const [name, type] of Object.entries(TYPES)) {
    const value = options[name as keyof typeof TYPES]
    check(value == null || typeof value === type, `invalid ${name}: must be a ${type}, got ${typeof value}`)
  }
  const { cluster = 'local', durability = 'fsync', engine = 'wasm', server } = options
  const { journal = DEFAULT_JOURNAL } = options
  const followerSecret = checkedSecrets(options.followerSecret)
  const follow = followSettings(options, followerSecret)
  const placement = follow === null ? placementOf(options) : NO_PLACEMENT
  const machine = instantiate(options.machine)
  check(isClusterName(cluster), `invalid cluster name: must be 1 to 64 letters, digits or . _ -, got ${cluster}`)
  check(
    durability === 'fsync' || durability === 'memory',
    `invalid durability: must be fsync or memory, got ${durability}`,
  )
  check(JOURNAL_KINDS.includes(journal), `invalid journal: must be ${JOURNAL_KINDS.join(' or ')}, got ${journal}`)
  check(engine === 'wasm' || engine === 'reference', `invalid engine: must be wasm or reference, got ${engine}`)
  check(
    server === undefined || server === 'uws' || server === 'node',
    `invalid server: must be uws or node, got ${server}`,
  )
  check(durability === 'memory' || follow !== null || Boolean(options.data), 'durability fsync needs a data directory')
  const { bootstrap = true, exitIfRefused = false } = options
  check(bootstrap || durability === 'fsync', 'bootstrap cannot be disabled with durability memory')
  const requestTimeoutMs = options.requestTimeoutMs ?? 2000
  const isTimeout = requestTimeoutMs >= 1 && requestTimeoutMs <= MAX_TIMER_MS
  check(isTimeout, `invalid requestTimeoutMs: must be from 1 to ${MAX_TIMER_MS}, got ${requestTimeoutMs}`)
  const sessionTtlMs = options.sessionTtlMs ?? SESSION_TTL_MS
  const isTtl = sessionTtlMs >= MIN_SESSION_TTL_MS && Number.isSafeInteger(sessionTtlMs)
  check(isTtl, `invalid sessionTtlMs: must be an integer of ${MIN_SESSION_TTL_MS} or more, got ${sessionTtlMs}`)
  const { backlogLimitBytes = BACKLOG_LIMIT_BYTES } = options
  const isLimit = Number.isSafeInteger(backlogLimitBytes) && backlogLimitBytes >= 0
  check(isLimit, `invalid backlogLimitBytes: must be an integer of 0 or more, got ${backlogLimitBytes}`)
  const { upgradeAfterMs = UPGRADE_AFTER_MS } = options
  check(upgradeAfterMs >= 0, `invalid upgradeAfterMs: must be 0 or more, got ${upgradeAfterMs}`)
  const { forwarding = true, ordered = false, workCredit = true } = options
  for (const [name, value] of Object.entries({ forwarding, ordered, workCredit }))
    check(typeof value === 'boolean', `invalid ${name}: must be true or false, got ${typeof value} ${value}`)
  const secret = checkedSecrets(options.secret)
  const isShared = (one: Uint8Array) => acceptedSecrets(secret).some((other) => Buffer.compare(one, other) === 0)
  check(!acceptedSecrets(followerSecret).some(isShared), 'invalid follower secret: must differ from the cluster secret')
  const tls = options.tls === false ? null : (options.tls ?? null)
  if (tls !== null) assertNames('tls', tls, ['cert', 'key', 'ca'], ErrorCode.configuration)
  for (const part of ['cert', 'key', 'ca'] as const)
    check(tls === null || Boolean(tls[part]), `invalid tls: ${part} is missing`)
  const advertise = options.advertise?.trim() ?? ''
  const wrongUrl = advertise === '' ? null : whyNotAdvertised(advertise)
  check(wrongUrl === null, `invalid advertise URL: ${wrongUrl}, got ${shownAddress(advertise).slice(0, 300)}`)
  check(
    tls === null || !/^(http|ws):/i.test(advertise),
    `invalid advertise URL: must be https://… with TLS, got ${advertise}`,
  )
  const listen = options.listen == null ? null : parseAddress(options.listen)
  check(listen?.port !== 0, `invalid listen address: the port must not be 0, got ${options.listen}`)
  for (const address of [placement.address, listen ?? placement.address]) assertSecretIfExposed(address, secret)
  return {
    ...placement,
    follow,
    followerSecret,
    listen,
    bootstrap,
    exitIfRefused,
    machine,
    cluster,
    durability,
    journal: options.journal ?? null,
    engine,
    secret,
    tls,
    waivesTls: options.tls === false,
    requestTimeoutMs,
    maxCommandWorkMs: commandLimit(options, 'maxCommandWorkMs'),
    workCredit,
    maxCommandMemoryBytes: commandLimit(options, 'maxCommandMemoryBytes'),
    maxReplyBytes: commandLimit(options, 'maxReplyBytes'),
    sessionTtlMs,
    backlogLimitBytes,
    ...memoryOptions(options),
    ...checkpointOptions(options),
    clientUrl: advertise,
    server: server ?? null,
    upgradeAfterMs,
    forwarding,
    ordered,
    known: knownWith(machine),
    requestCheck: (machine as ChecksRequests)[REQUEST_CHECK]?.(cluster) ?? null,
    data: durability === 'fsync' ? (options.data ?? null) : null,
    logger: guardedLogger(options.logger),
    onFailure: options.onFailure ?? (options.logger === undefined ? warnOfFailure : () => {}),
  }
}

function memoryOptions(options: ReplicaOptions) {
  const { availableMemoryBytes = availableMemory() } = options
  check(
    Number.isSafeInteger(availableMemoryBytes) && availableMemoryBytes >= 1,
    `invalid availableMemoryBytes: must be a positive integer, got ${availableMemoryBytes}`,
  )
  const commandBytes = commandLimit(options, 'maxCommandMemoryBytes')
  const defaultMemoryLimitBytes = defaultMemoryLimit(availableMemoryBytes, commandBytes)
  const { memoryLimitBytes = defaultMemoryLimitBytes } = options
  check(
    Number.isInteger(memoryLimitBytes) && memoryLimitBytes >= 1 && memoryLimitBytes <= MAX_MEMORY_LIMIT_BYTES,
    `invalid memoryLimitBytes: must be an integer from 1 to ${MAX_MEMORY_LIMIT_BYTES}, got ${memoryLimitBytes}`,
  )
  return { availableMemoryBytes, defaultMemoryLimitBytes, memoryLimitBytes: options.memoryLimitBytes ?? null }
}

function checkpointOptions(options: ReplicaOptions) {
  const { checkpointIntervalBytes = null, checkpointBytesPerSecond = 1000 * CHECKPOINT_LIMITS.bytesPerMs } = options
  check(
    checkpointIntervalBytes === null ||
      (Number.isSafeInteger(checkpointIntervalBytes) && checkpointIntervalBytes >= 1024),
    `invalid checkpointIntervalBytes: must be an integer of 1024 or more, got ${checkpointIntervalBytes}`,
  )
  check(
    typeof checkpointBytesPerSecond === 'number' && checkpointBytesPerSecond >= 1024,
    `invalid checkpointBytesPerSecond: must be a number of 1024 or more, got ${checkpointBytesPerSecond}`,
  )
  return { checkpointIntervalBytes, checkpointBytesPerSecond }
}

function commandLimit(options: ReplicaOptions, name: keyof CommandLimits): number {
  const value = options[name] ?? COMMAND_LIMITS[name]
  const [min, max] = COMMAND_LIMIT_RANGES[name]
  const isValid = Number.isInteger(value) && value >= min && value <= max
  check(isValid, `invalid ${name}: must be an integer from ${min} to ${max}, got ${value}`)
  return value
}

/**
 * Emits a process warning for a failed replica. It includes the stack, because the error may come from the user's state
 * machine.
 */
function warnOfFailure({ message, stack = '' }: Error): void {
  process.emitWarning(`the replica has failed: ${message}`, { type: 'EpaxosWarning', detail: stack })
}

/** Returns null for no secret. Throws an `EpaxosError` with code `configuration` if the secret is too short. */
export function checkedSecrets(given: Secrets | string | undefined): Secrets {
  if (given instanceof SecretFile) return given
  const secret = typeof given === 'string' ? new TextEncoder().encode(given) : (given ?? null)
  if (secret === null) return null
  check(secret.length >= MIN_SECRET_BYTES, `invalid secret: must be at least ${MIN_SECRET_BYTES} bytes long`)
  // The caller may erase its copy.
  return new Uint8Array(secret)
}

/** Throws an `EpaxosError` with code `configuration` if other machines could connect without a secret. */
export function assertSecretIfExposed({ host }: Address, secret: Secrets): void {
  check(isLoopback(host) || secret !== null, `listening on a non-loopback address (${host}) needs a secret`)
}

type Placement = Pick<ResolvedOptions, 'id' | 'peers' | 'address'>

/** A follower has no peer port. */
const NO_PLACEMENT: Placement = { id: null, peers: [], address: { host: '127.0.0.1', port: 0 } }

function placementOf(options: ReplicaOptions): Placement {
  return options.join === undefined ? initialMemberPlacement(options) : learnerPlacement(options, options.join)
}

function initialMemberPlacement({ id, peers: texts }: ReplicaOptions): Placement {
  check(id !== undefined && texts !== undefined, 'a replica needs either id and peers, or join')
  check(Array.isArray(texts), `invalid peers: must be an array of addresses, got ${texts}`)
  const peers = texts.map(parseAddress)
  check(
    peers.length >= 1 && peers.length <= MAX_REPLICAS,
    `invalid peers: must be 1 to ${MAX_REPLICAS} addresses, got ${peers.length}`,
  )
  check(typeof id === 'number', `invalid id: must be a number, got the ${typeof id} ${id}; use Number(…)`)
  check(
    Number.isInteger(id) && id >= 0 && id < peers.length,
    `invalid id: must be an index into peers (0 to ${peers.length - 1}), got ${id}`,
  )
  check(new Set(peers.map(formatAddress)).size === peers.length, 'invalid peers: an address occurs twice')
  return { id, peers, address: peers[id] as Address }
}

function learnerPlacement({ id, peers, durability }: ReplicaOptions, join: string): Placement {
  check(id === undefined && peers === undefined, 'join cannot be combined with id or peers')
  check(durability !== 'memory', 'a replica with durability memory cannot join: it could not restart as a member')
  const address = parseAddress(join)
  check(address.port !== 0, `invalid join address: the port must not be 0, got ${join}`)
  const how =
    'use the address at which the members reach this replica (for a member, the one that `epaxos members` shows)'
  check(!isAnyHost(address.host), `invalid join address: must not be a wildcard address, got ${join}; ${how}`)
  return { id: null, peers: [], address }
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw new EpaxosError('configuration', what)
}
