import { setImmediate as afterPendingEvents } from 'node:timers/promises'
import { shownAddress } from '../../consensus/base/input.ts'
import { formatAddress, isAnyHost, isLoopback } from '../../consensus/node/base/addresses.ts'
import type { Logger } from '../../consensus/node/base/logger.ts'
import { requestsOf, UPGRADE_AFTER_MS } from '../../consensus/node/base/requests.ts'
import type { ReplicaOptions } from '../../consensus/node/options.ts'
import { descriptorLimit, descriptorsForUnauthenticated, MIN_DESCRIPTORS } from '../../consensus/system/limits.ts'
import { availableMemory } from '../../consensus/system/memory.ts'
import { SecretFile } from '../../consensus/tls/secrets.ts'
import { type Address, parseAddress } from '../../consensus/transport/links.ts'
import { MAX_UNAUTHENTICATED } from '../../consensus/transport/listener.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { MAX_REPLICAS } from '../../core/protocol/quorums.ts'
import { KeyValueStore } from '../../embedded/key-value-store.ts'
import { Replica } from '../../embedded/replica.ts'
import { serveClients } from '../../server/http/server.ts'
import { ReplicaExit, replicaExit } from '../../server/outcomes.ts'
import { type RedisServer, serveRedis } from '../../server/redis/index.ts'
import { ShardMap } from '../../server/shards.ts'
import { checkDataPath } from '../base/data-directory.ts'
import { configurationError, defined, type ParsedInput, readSecret, secretPath, tlsOf } from '../base/settings.ts'
import { endBy, Shutdown, STOP_GRACE_MS } from '../base/stop.ts'
import type { replica as description } from '../definitions/commands.ts'
import { openLog } from './log.ts'
import { checkTokenFloor, restoreAtBootstrap } from './restore.ts'
import { boundGarbage, tuneV8 } from './v8.ts'
import { WARM_UP_DESCRIPTORS, warmUp } from './warm-up.ts'

/** Runs one replica with the key-value store until it is asked to stop or fails; resolves with the exit code. */
export async function runReplica(given: ParsedInput<typeof description.flags>): Promise<number> {
  // A signal that arrived while the program was loading ends the process here, before it has written anything.
  await afterPendingEvents()
  const machine = new KeyValueStore()
  // The logical size includes large collections, and the allocated size falls only with compaction.
  if (given.settings.tuning) tuneV8(() => Math.max(machine.liveBytes, machine.allocatedBytes))
  boundGarbage(given.settings.availableMemoryBytes ?? availableMemory())
  const logger = openLog(given.settings.logLevel, given.settings.id)
  for (const warning of given.warnings) logger.warn({}, warning)
  let hangUp = () => logger.info({}, 'SIGHUP ignored: no certificate or secret file is loaded')
  process.on('SIGHUP', () => hangUp())
  try {
    const shutdown = new Shutdown()
    const options = await optionsOf(given, machine, logger, (error) => shutdown.fail(error))
    const spare = clientConnections(descriptorLimit(), options.peers?.length ?? MAX_REPLICAS)
    const shares = shareDescriptors(spare, options.follow ? 0 : given.settings.warmUpMs, logger)
    const { restore, tokenFloor } = given.settings
    if (restore === undefined && tokenFloor !== undefined) {
      const remedy = 'to raise the floor of a running cluster, use `epaxos raise-tokens`'
      throw configurationError(`${given.origins.get('tokenFloor')?.written} requires --restore; ${remedy}`)
    }
    if (restore !== undefined && !(await shutdown.after(restoreAtBootstrap(restore, options, logger, tokenFloor))))
      return ReplicaExit.stopped
    const replica = await Replica.create(options)
    if (options.tls || options.secret instanceof SecretFile || options.followerSecret)
      hangUp = () => void reload(replica, logger)
    const unfinished = await serve(replica, given, { ...options, ...shares }, shutdown)
    if (shutdown.failure !== null) throw shutdown.failure
    if (unfinished > 0)
      throw new EpaxosError(ErrorCode.unfinishedDrain, `stopped with ${unfinished} unfinished put-back(s)`)
    logger.info({}, 'stopped')
    return ReplicaExit.stopped
  } catch (error) {
    const { code = 'internal', message } = error as { code?: string; message: string }
    logger.fatal({ code }, message)
    return replicaExit(error)
  } finally {
    Shutdown.detachFromParent()
  }
}

interface Shares {
  readonly maxConnections: number
  /** 0 if there is no warm-up. */
  readonly warmUpMs: number
}

/** Divides the spare file descriptors between clients and the warm-up, which is skipped if it needs more than half. */
function shareDescriptors(spare: number, warmUpMs: number, logger: Logger): Shares {
  if (warmUpMs === 0) return { maxConnections: spare, warmUpMs }
  if (spare >= 2 * WARM_UP_DESCRIPTORS) return { maxConnections: spare - WARM_UP_DESCRIPTORS, warmUpMs }
  logger.warn({ spare, needed: 2 * WARM_UP_DESCRIPTORS }, 'warm-up skipped: too few file descriptors; raise ulimit -n')
  return { maxConnections: spare, warmUpMs: 0 }
}

async function reload(replica: Replica, logger: Logger): Promise<void> {
  const { security } = requestsOf(replica)
  await security.reloadSecrets()
  security.logWarnings()
  if (security.tls === null) return
  try {
    await replica.reloadCertificate()
    const { certificateUntil } = security.status
    logger.info({ certificateUntil }, 'SIGHUP: certificate reloaded; it applies to new connections')
  } catch (error) {
    logger.error({}, `SIGHUP: failed to reload the certificate; keeping the old one: ${(error as Error).message}`)
  }
}

/**
 * Opens the client ports before the journal is replayed, so that they can report why the replica is not ready. Resolves
 * with `RedisServer.unfinishedPutBacks` when the replica has stopped.
 */
async function serve(
  replica: Replica,
  given: ParsedInput<typeof description.flags>,
  options: ReplicaOptions & Shares & { readonly logger: Logger },
  shutdown: Shutdown,
): Promise<number> {
  const { client, redis, allowedOrigins, openPaths, drainTimeoutMs, tokenFloor } = given.settings
  const { redisMasterName: masterName, redisSingleMaster: singleMaster } = given.settings
  const localMaxAgeMs = given.settings.redisLocalMaxAgeMs
  const { logger, warmUpMs } = options
  const servers: { close(): Promise<void> }[] = []
  let redisServer: RedisServer | undefined
  const warmUpControl = new AbortController()
  let warmingUp: Promise<void> | null = null
  let isWarm = warmUpMs === 0
  try {
    const maxConnections = Math.ceil(options.maxConnections / (redis === undefined ? 1 : 2))
    const common = { maxConnections, logger, shards: given.settings.redisShards }
    servers.push(
      await serveClients(replica, {
        ...parseAddress(client as string),
        ...common,
        allowedOrigins,
        isPrepared: () => isWarm,
        ...defined({ openPaths: openPaths.length === 0 ? undefined : openPaths.filter((path) => path !== 'none') }),
      }),
    )
    if (redis !== undefined) {
      const advertise = advertisedRedis(parseAddress(redis), given.settings)
      const address = { ...parseAddress(redis), ...(advertise && { advertise }) }
      redisServer = await serveRedis(replica, { ...address, ...common, masterName, singleMaster, localMaxAgeMs })
      servers.push(redisServer)
    }
    if (await shutdown.after(replica.start())) {
      if (tokenFloor !== undefined) await checkTokenFloor(tokenFloor, options)
      const at = { client: requestsOf(replica).clientUrl, ...(redis !== undefined && { redis }) }
      logger.info({ id: replica.id, ...at, maxConnections }, 'started')
      if (warmUpMs > 0) {
        warmingUp = warmUp(options, warmUpMs, warmUpControl, redis !== undefined).catch(({ message: error }: Error) => {
          logger.warn({ error }, 'warm-up failed; initial write latency will be higher')
        })
        void warmingUp.then(() => {
          isWarm = true
        })
      }
      await shutdown.requested
    }
    logger.info({}, 'stopping')
    await replica.drain(drainTimeoutMs)
  } finally {
    const limitMs = given.settings.requestTimeoutMs + STOP_GRACE_MS
    const limit = setTimeout(() => giveUp(limitMs, shutdown, logger), limitMs)
    warmUpControl.abort()
    await replica.close()
    await Promise.all([warmingUp, ...servers.map((server) => server.close())])
    clearTimeout(limit)
  }
  return redisServer?.unfinishedPutBacks ?? 0
}

/** Terminates the process when shutdown times out; a hung disk would otherwise block it forever. */
function giveUp(limitMs: number, { failure }: Shutdown, logger: Logger): void {
  const why = 'shutdown timed out, possibly on a hung disk; terminating now; no acknowledged write is lost'
  logger.error({ limitMs }, why)
  // Service managers treat termination by SIGTERM as a clean stop.
  endBy(failure === null ? 'SIGTERM' : 'SIGKILL')
}

/** Rejects with an `EpaxosError` with code `configuration`. */
async function optionsOf(
  given: ParsedInput<typeof description.flags>,
  machine: KeyValueStore,
  logger: Logger,
  onFailure: (error: Error) => void,
): Promise<ReplicaOptions & { readonly logger: Logger }> {
  const { settings } = given
  const { client, redis, durability, journal, engine, server, cluster, bootstrap, exitIfRefused } = settings
  const { requestTimeoutMs, sessionTtlMs, backlogLimitBytes } = settings
  const { maxCommandWorkMs, maxCommandMemoryBytes, maxReplyBytes } = settings
  const identity = identityOf(given)
  const isFollower = identity.follow !== undefined
  // An image or a unit may set the directory for all replicas.
  const data = isFollower ? undefined : settings.data
  if (client === undefined) throw configurationError('--client is missing: pass the HOST:PORT to listen on for clients')
  if (data === undefined && durability === 'fsync' && !isFollower) throw configurationError('--data is missing')
  checkDataPath(data, given.origins)
  const address = parseAddress(client)
  if (address.port === 0) throw configurationError('invalid --client: the port must not be 0')
  for (const origin of settings.allowedOrigins) checkOrigin(origin)
  if (/[\s\p{Cc}]/u.test(settings.redisMasterName)) {
    const got = JSON.stringify(settings.redisMasterName)
    throw configurationError(`${given.origins.get('redisMasterName')?.written} must be one word, got ${got}`)
  }
  // The ports check this too, but only after a data directory has been created with the cluster's name.
  ShardMap.parse(cluster, settings.redisShards)
  const path = secretPath(given)
  const openSecrets = (file: string, name: keyof typeof settings) =>
    SecretFile.open(file).catch(({ message }: Error) => {
      throw configurationError(`${given.origins.get(name)?.written}: ${message}`)
    })
  const secret = path === undefined ? readSecret(given) : await openSecrets(path, 'secretFile')
  const { followerSecretFile: followerPath, tlsCert, tlsKey, tlsCa } = settings
  const followerSecret = followerPath === undefined ? undefined : await openSecrets(followerPath, 'followerSecretFile')
  const hasOnlyCa = isFollower && tlsCert === undefined && tlsKey === undefined
  const tls = hasOnlyCa ? undefined : tlsOf(settings)
  if (tls !== undefined && !settings.tls) throw configurationError('--no-tls and --tls-cert are mutually exclusive')
  for (const { host } of redis === undefined ? [address] : [address, parseAddress(redis)]) {
    if (secret !== undefined || isLoopback(host) || (isFollower && followerSecret !== undefined)) continue
    throw configurationError(`serving clients beyond loopback (${host}) needs a secret: --secret-file or EPAXOS_SECRET`)
  }
  return {
    ...defined({
      listen: settings.listen,
      cluster,
      bootstrap,
      exitIfRefused,
      data,
      durability,
      journal,
      engine,
      server,
      secret,
      followerSecret,
      followCa: hasOnlyCa ? tlsCa : undefined,
      tls: settings.tls && tls,
      availableMemoryBytes: settings.availableMemoryBytes,
      memoryLimitBytes: settings.memoryLimitBytes,
    }),
    ...identity,
    ...advertised(settings, address, identity, logger),
    machine,
    logger,
    onFailure,
    requestTimeoutMs,
    maxCommandWorkMs,
    workCredit: settings.workCredit,
    maxCommandMemoryBytes,
    maxReplyBytes,
    sessionTtlMs,
    backlogLimitBytes,
    forwarding: settings.forwarding,
    upgradeAfterMs: settings.upgradeAfter === 'never' ? Number.POSITIVE_INFINITY : UPGRADE_AFTER_MS,
  }
}

/** Returns either `id` and `peers`, or `join`, or `follow`. Throws an `EpaxosError` with code `configuration`. */
function identityOf({
  settings,
  origins,
}: ParsedInput<typeof description.flags>): Pick<ReplicaOptions, 'id' | 'peers' | 'join' | 'follow'> {
  const { id, peers, join, follow } = settings
  if (follow.length > 0) {
    const other = origins.get('id') ?? origins.get('peers') ?? origins.get('join') ?? origins.get('restore')
    if (other === undefined) return { follow }
    throw configurationError(`${origins.get('follow')?.written} and ${other.written} are mutually exclusive`)
  }
  if (join === undefined) {
    if (id === undefined && origins.has('follow'))
      throw configurationError(`${origins.get('follow')?.written} is empty: name the client URL of a member`)
    if (id === undefined)
      throw configurationError('--id or --join is required; to run a local cluster, use `epaxos cluster`')
    if (peers.length === 0) throw configurationError('--peers is missing')
    return { id, peers }
  }
  const other = origins.get('id') ?? origins.get('peers')
  if (other !== undefined)
    throw configurationError(`${origins.get('join')?.written} and ${other.written} are mutually exclusive`)
  return { join }
}

type AddressSettings = Pick<
  ParsedInput<typeof description.flags>['settings'],
  'advertise' | 'client' | 'redis' | 'tlsCert'
>

/**
 * The client URL to advertise, unless remote clients could not reach it. A replica that listens on all interfaces
 * advertises the host of its peer address.
 */
function advertised(
  { advertise, redis, tlsCert }: AddressSettings,
  client: Address,
  { id, peers, join }: Pick<ReplicaOptions, 'id' | 'peers' | 'join'>,
  logger: Logger,
): { readonly advertise?: string } {
  if (advertise !== undefined) return { advertise }
  const ports = redis === undefined ? [client] : [client, parseAddress(redis)]
  const everywhere = ports.find(({ host }) => isAnyHost(host))
  if (everywhere !== undefined) {
    const what = 'advertising the host of --peers or --join, or the address that the client connected to'
    const why = `listening on all interfaces (${everywhere.host}): ${what}`
    logger.warn({}, `${why}; if clients cannot reach that, set --advertise`)
  }
  const own = join ?? peers?.[id ?? 0]
  const peer = own === undefined ? client : parseAddress(own)
  const { host } = isAnyHost(client.host) ? peer : client
  if (isAnyHost(host) || (isLoopback(host) && isLoopback(client.host) !== isLoopback(peer.host))) return {}
  return { advertise: `${tlsCert === undefined ? 'http' : 'https'}://${formatAddress({ host, port: client.port })}` }
}

/** The address to advertise to Redis clients; null to use the listen address. */
function advertisedRedis({ port }: Address, { advertise, client, tlsCert }: AddressSettings): string | null {
  if (advertise !== undefined) return `${new URL(advertise).hostname}:${port}`
  const { host } = parseAddress(client as string)
  // Redis clients verify the host against the certificate, as other clients do.
  return tlsCert === undefined || isAnyHost(host) ? null : formatAddress({ host, port })
}

/** Requires the form that browsers send, because it is compared with the `Origin` header. */
function checkOrigin(text: string): void {
  if (URL.canParse(text) && new URL(text).origin === text.toLowerCase()) return
  const got = shownAddress(text)
  throw configurationError(
    `invalid --allowed-origins: must be an origin, such as https://example.org or http://localhost:8080, got ${got}`,
  )
}

/** File descriptors that a replica needs besides its links: files, event loop, journal, ports and temporary ones. */
const OWN = 40

/** A link in each direction, and the new links that replace them. */
const PER_PEER = 4

/** With fewer connections a replica is useless. */
const MIN_CLIENTS = 8

/**
 * The maximum number of client connections under this file descriptor limit. The other descriptors are reserved for
 * peers, unauthenticated connections on the peer port, and files. Throws an `EpaxosError` with code `resources` if too
 * few remain.
 */
export function clientConnections(limit: number, replicas: number): number {
  const leftAt = (limit: number) => {
    const unauthenticated = 2 * descriptorsForUnauthenticated(MAX_UNAUTHENTICATED, limit)
    return limit < MIN_DESCRIPTORS ? 0 : limit - OWN - PER_PEER * (replicas - 1) - unauthenticated
  }
  if (leftAt(limit) >= MIN_CLIENTS) return leftAt(limit)
  let min = limit
  while (leftAt(min) < MIN_CLIENTS) min++
  const why = `the file descriptor limit is ${limit} (ulimit -n)`
  throw new EpaxosError(ErrorCode.resources, `${why}, but a replica in a cluster of ${replicas} needs at least ${min}`)
}
