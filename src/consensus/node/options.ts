import { EpaxosError, ErrorCode } from '../errors.ts'
import { assertNames } from '../execution/arguments.ts'
import type { StateMachine } from '../execution/machine.ts'
import { snapshotChunks } from '../execution/snapshot.ts'
import { instantiate } from '../execution/traits.ts'
import { type ClusterVersion, FORMAT_VERSION } from '../protocol/cluster-version.ts'
import { MAX_REPLICAS } from '../protocol/quorums.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../storage/journal.ts'
import type { TlsFiles } from '../tls/credentials.ts'
import { type Address, parseAddress } from '../transport/links.ts'
import type { ServerKind } from '../transport/server.ts'
import { formatAddress, isAnyHost, isLoopback, whyNotAdvertised } from './identity/addresses.ts'
import { isClusterName } from './identity/cluster-name.ts'
import { type Logger, SILENT } from './logger.ts'
import {
  BACKLOG_LIMIT_BYTES,
  type Durability,
  type EngineKind,
  MIN_SESSION_TTL_MS,
  SESSION_TTL_MS,
  UPGRADE_AFTER_MS,
} from './requests.ts'

export interface ReplicaOptions<Machine extends StateMachine = StateMachine> {
  /** One of the replicas that found the cluster: its position in `peers`, from 0. */
  readonly id?: number
  /**
   * Where each of the replicas that found the cluster, including this one, listens for the others, `HOST:PORT`. With
   * TLS, only these hosts and those of the members may tell it of later members.
   */
  readonly peers?: readonly string[]
  /**
   * A replica that joins a running cluster, instead of `id` and `peers`: where it listens for the members, `HOST:PORT`.
   * It waits until the members take it in (`Replica.change`, `epaxos members`), and gets its id from them.
   */
  readonly join?: string
  /**
   * False: it never founds a cluster. With an empty directory it waits until the members take it in, as with `join`.
   * For every start after the first one: then a lost disk cannot become a cluster of its own. Default true.
   */
  readonly bootstrap?: boolean
  /**
   * Whether a replica with an empty directory ends (`refused_by_peers`) if a cluster knows it with another one, instead
   * of waiting until the members take it in. Default false.
   */
  readonly exitIfRefused?: boolean
  /** The data directory; needed for durability `fsync`. */
  readonly data?: string
  /** The state machine. A `jsonMachine` may be given to many replicas; of any other one, each replica has its own. */
  readonly machine: Machine
  /** The name of the cluster: replicas of another cluster are refused. Default `local`. */
  readonly cluster?: string
  /**
   * `fsync` (default): what was answered survives. `memory`: nothing survives the process, which must not come back
   * under its id.
   */
  readonly durability?: Durability
  /**
   * What a new data directory gets as its journal: `file` (default), for which a write waits for the disk only once, or
   * `lmdb`. A directory keeps what it has.
   */
  readonly journal?: JournalKind
  readonly engine?: EngineKind
  /**
   * The server of the peer port: `uws` (uWebSockets.js) or `node` (`node:http`). Default: `uws` if it is installed.
   * With `tls` it is always `node`.
   */
  readonly server?: ServerKind
  /** Shared by all replicas and their clients; needed beyond loopback. */
  readonly secret?: Uint8Array | string
  /**
   * TLS for the links to the other replicas, and for every server of this one. Each is the path of a file in PEM, or
   * such a text itself. All replicas of a cluster have it, or none.
   */
  readonly tls?: TlsFiles
  /** After this time a command is answered as unknown. Default 2000. */
  readonly requestTimeoutMs?: number
  /**
   * How long a session is remembered after its last use, at least. It holds for the cluster as soon as a majority says
   * so. Default 86,400,000, a day; at least a minute.
   */
  readonly sessionTtlMs?: number
  /**
   * How much may be kept for members that are away, in bytes: beyond that, the cluster begins the next epoch with the
   * same members, without what was kept. Default 1,073,741,824; 0 for no limit.
   */
  readonly backlogLimitBytes?: number
  /**
   * All members run a program that knows a higher level than the cluster has: after this time the cluster rises to it
   * by itself, unless one of them has `Infinity` here. Default 86,400,000, a day.
   */
  readonly upgradeAfterMs?: number
  /**
   * The URL at which clients reach this replica; clients and the other replicas learn it. By default they learn
   * nothing.
   */
  readonly advertise?: string
  readonly logger?: Logger
  /**
   * Called once if the replica has stopped by itself: the storage failed, the peers refused it, the state machine threw
   * an error, or an invariant broke. Without it and a `logger`, that is a warning of the process.
   */
  readonly onFailure?: (error: Error) => void
}

/** Those that are missing here stay as they were given, or have their default. */
export interface ResolvedOptions
  extends Required<Omit<ReplicaOptions, 'id' | 'peers' | 'join' | 'data' | 'server' | 'secret' | 'tls' | 'advertise'>> {
  /** Null for a joiner. */
  readonly id: number | null
  /** Of the replicas that found the cluster, by id; empty for a joiner. */
  readonly peers: readonly Address[]
  /** Where it listens for the other replicas. */
  readonly listen: Address
  readonly data: string | null
  /** Null to choose automatically. */
  readonly server: ServerKind | null
  readonly secret: Uint8Array | null
  readonly tls: TlsFiles | null
  /** Empty if nothing is advertised. */
  readonly clientUrl: string
  /** The highest level that this program knows, with its machine. */
  readonly known: ClusterVersion
}

/** A timer that is set for longer fires at once. */
const MAX_TIMER_MS = 2 ** 31 - 1

const NAMES: Record<keyof ReplicaOptions, true> = {
  id: true,
  peers: true,
  join: true,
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
  sessionTtlMs: true,
  backlogLimitBytes: true,
  advertise: true,
  upgradeAfterMs: true,
  logger: true,
  onFailure: true,
}

/** What every state machine has. A class, given instead of its instance, has `apply`, too. */
const METHODS = ['footprint', 'apply', 'snapshot', 'restore'] as const

/** Checks the options and fills in the defaults. Throws an `EpaxosError` with code `configuration`. */
export function resolveOptions(options: ReplicaOptions): ResolvedOptions {
  // Without its `founding: false`, a replica that has lost its disk could found a new cluster.
  assertNames('a replica', options, Object.keys(NAMES), ErrorCode.configuration)
  const { cluster = 'local', durability = 'fsync', engine = 'wasm', server } = options
  const { journal = DEFAULT_JOURNAL } = options
  const machine = instantiate(options.machine)
  const place = options.join === undefined ? initialMemberPlacement(options) : learnerPlacement(options, options.join)
  for (const method of METHODS) {
    check(
      typeof machine?.[method] === 'function',
      `invalid machine: must be a state machine with the method ${method}; create one with jsonMachine()`,
    )
    const isAsync = machine[method].constructor.name === 'AsyncFunction'
    check(!isAsync, `invalid machine: the method ${method} must not be async, because it is not awaited`)
  }
  // Throws now, not when the first checkpoint is taken. With `capture` there is no need for a snapshot.
  if (machine.capture === undefined) Array.from(snapshotChunks(machine))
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
  check(durability === 'memory' || Boolean(options.data), 'durability fsync needs a data directory')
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
  const { version = 0 } = machine
  check(isVersion(version), `invalid state machine version: must be an integer from 0 to 2^32 - 2, got ${version}`)
  const secret = secretBytes(options.secret)
  const { tls = null, advertise = '' } = options
  if (tls !== null) assertNames('tls', tls, ['cert', 'key', 'ca'], ErrorCode.configuration)
  for (const part of ['cert', 'key', 'ca'] as const)
    check(tls === null || Boolean(tls[part]), `invalid tls: ${part} is missing`)
  const wrongUrl = advertise === '' ? null : whyNotAdvertised(advertise)
  check(wrongUrl === null, `invalid advertise URL: ${wrongUrl}, got ${advertise.slice(0, 300)}`)
  check(
    tls === null || !/^(http|ws):/i.test(advertise),
    `invalid advertise URL: must be https://… with TLS, got ${advertise}`,
  )
  assertSecretIfExposed(place.listen, secret)
  return {
    ...place,
    bootstrap,
    exitIfRefused,
    machine,
    cluster,
    durability,
    journal,
    engine,
    secret,
    tls,
    requestTimeoutMs,
    sessionTtlMs,
    backlogLimitBytes,
    clientUrl: advertise,
    server: server ?? null,
    upgradeAfterMs,
    known: { format: FORMAT_VERSION, machine: version },
    data: durability === 'fsync' ? (options.data as string) : null,
    logger: options.logger ?? SILENT,
    onFailure: options.onFailure ?? (options.logger === undefined ? warnOfFailure : () => {}),
  }
}

function isVersion(version: number): boolean {
  return Number.isInteger(version) && version >= 0 && version < 2 ** 32 - 1
}

/** The error may come from the user's own state machine: the stack says where. */
function warnOfFailure({ message, stack = '' }: Error): void {
  process.emitWarning(`the replica has failed: ${message}`, { type: 'EpaxosWarning', detail: stack })
}

/**
 * Null for no secret. Throws an `EpaxosError` with code `configuration` for one that is too short: an empty one, from a
 * variable that is not set, would let everybody in.
 */
export function secretBytes(given: Uint8Array | string | null | undefined): Uint8Array | null {
  const secret = typeof given === 'string' ? new TextEncoder().encode(given) : (given ?? null)
  check(secret === null || secret.length >= 8, 'invalid secret: must be at least 8 bytes long')
  return secret
}

/** Throws an `EpaxosError` with code `configuration` if others than this machine could link without a secret. */
export function assertSecretIfExposed({ host }: Address, secret: Uint8Array | null): void {
  check(isLoopback(host) || secret !== null, `listening on a non-loopback address (${host}) needs a secret`)
}

type Placement = Pick<ResolvedOptions, 'id' | 'peers' | 'listen'>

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
  return { id, peers, listen: peers[id] as Address }
}

function learnerPlacement({ id, peers, durability }: ReplicaOptions, join: string): Placement {
  check(id === undefined && peers === undefined, 'join cannot be combined with id or peers')
  check(durability !== 'memory', 'a replica with durability memory cannot join: it could not restart as a member')
  const listen = parseAddress(join)
  check(listen.port !== 0, `invalid join address: the port must not be 0, got ${join}`)
  const how =
    'use the address at which the members reach this replica (for a member, the one that `epaxos members` shows)'
  check(!isAnyHost(listen.host), `invalid join address: must not be a wildcard address, got ${join}; ${how}`)
  return { id: null, peers: [], listen }
}

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw new EpaxosError('configuration', what)
}
