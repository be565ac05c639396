import { EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { formatAddress, isAnyHost, isLoopback } from '../../consensus/node/identity/addresses.ts'
import type { Logger } from '../../consensus/node/logger.ts'
import type { ReplicaOptions } from '../../consensus/node/options.ts'
import { UPGRADE_AFTER_MS } from '../../consensus/node/requests.ts'
import { MAX_REPLICAS } from '../../consensus/protocol/quorums.ts'
import { DESCRIPTORS_TO_LOAD, descriptorLimit, descriptorsForUnauthenticated } from '../../consensus/system/limits.ts'
import { type Address, parseAddress } from '../../consensus/transport/links.ts'
import { MAX_UNAUTHENTICATED } from '../../consensus/transport/listener.ts'
import { serveClients } from '../../server/http/server.ts'
import { ReplicaExit, replicaExit } from '../../server/outcomes.ts'
import { serveRedis } from '../../server/redis/index.ts'
import { KeyValueStore } from '../../server/redis/store.ts'
import { Replica } from '../../store/replica.ts'
import type { replica as description } from '../commands.ts'
import { defined, type Given, readSecret, tlsOf, wrong } from '../settings.ts'
import { Ending, endBy, STOP_GRACE_MS } from '../stop.ts'
import { openLog } from './log.ts'
import { tuneV8 } from './v8.ts'
import { WARM_UP_DESCRIPTORS, warmUp } from './warm-up.ts'

/** Runs one replica with the key-value store until it is asked to stop or fails; resolves with the exit code. */
export async function runReplica(given: Given<typeof description.flags>): Promise<number> {
  tuneV8()
  const logger = openLog(given.settings.logLevel, given.settings.id)
  for (const warning of given.warnings) logger.warn({}, warning)
  let hangUp = () => logger.info({}, 'SIGHUP: there is nothing to read again, the replica goes on')
  process.on('SIGHUP', () => hangUp())
  try {
    const ending = new Ending()
    const options = optionsOf(given, logger, (error) => ending.fail(error))
    const spare = clientConnections(descriptorLimit(), options.peers?.length ?? MAX_REPLICAS)
    const shares = shareDescriptors(spare, given.settings.warmUpMs, logger)
    const replica = await Replica.create(options)
    if (options.tls !== undefined) hangUp = () => void reloadCertificate(replica, logger)
    await serve(replica, given, { ...options, ...shares }, ending)
    if (ending.failure !== null) throw ending.failure
    logger.info({}, 'stopped')
    return ReplicaExit.stopped
  } catch (error) {
    const { code = 'internal', message } = error as { code?: string; message: string }
    logger.fatal({ code }, message)
    return replicaExit(error)
  } finally {
    Ending.letGo()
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

async function reloadCertificate(replica: Replica, logger: Logger): Promise<void> {
  try {
    await replica.reloadCertificate()
    const { certificateUntil } = replica.security.status
    logger.info({ certificateUntil }, 'SIGHUP: new links have the certificate that was read now')
  } catch (error) {
    logger.error({}, `SIGHUP: the certificate stays the one from before: ${(error as Error).message}`)
  }
}

/** The ports of clients are open before the journal is replayed; they answer why the replica is not ready. */
async function serve(
  replica: Replica,
  given: Given<typeof description.flags>,
  options: ReplicaOptions & Shares & { readonly logger: Logger },
  ending: Ending,
): Promise<void> {
  const { client, redis, allowedOrigins, openPaths } = given.settings
  const { logger, secret = null, warmUpMs } = options
  const servers: { close(): Promise<void> }[] = []
  const practice = new AbortController()
  let practising: Promise<void> | null = null
  try {
    const maxConnections = Math.ceil(options.maxConnections / (redis === undefined ? 1 : 2))
    const common = { secret, maxConnections, logger }
    servers.push(
      await serveClients(replica, {
        ...parseAddress(client as string),
        ...common,
        allowedOrigins,
        isPrepared: () => warmUpMs === 0 || practice.signal.aborted,
        ...defined({ openPaths: openPaths.length === 0 ? undefined : openPaths.filter((path) => path !== 'none') }),
      }),
    )
    if (redis !== undefined) {
      const advertise = advertisedRedis(parseAddress(redis), given.settings)
      servers.push(await serveRedis(replica, { ...parseAddress(redis), ...common, ...(advertise && { advertise }) }))
    }
    if (await ending.after(replica.start())) {
      const at = { client: replica.clientUrl, ...(redis !== undefined && { redis }) }
      logger.info({ id: replica.id, ...at, maxConnections }, 'started')
      if (warmUpMs > 0) {
        practising = warmUp(options, warmUpMs, practice).catch(({ message: error }: Error) => {
          logger.warn({ error }, 'it could not practise: its first writes are slower')
        })
      }
      await ending.come
    }
    logger.info({}, 'stopping')
  } finally {
    const limitMs = given.settings.requestTimeoutMs + STOP_GRACE_MS
    const limit = setTimeout(() => giveUp(limitMs, ending, logger), limitMs)
    practice.abort()
    await replica.close()
    await Promise.all([practising, ...servers.map((server) => server.close())])
    clearTimeout(limit)
  }
}

/** A disk that hangs would keep the process for ever. */
function giveUp(limitMs: number, { failure }: Ending, logger: Logger): void {
  const why =
    'the replica does not stop in time, as when the disk hangs: it ends now, and nothing that was answered is lost'
  logger.error({ limitMs }, why)
  // Service managers take a process that SIGTERM has ended for one that was stopped.
  endBy(failure === null ? 'SIGTERM' : 'SIGKILL')
}

/** Throws an `EpaxosError` with code `configuration`. */
function optionsOf(
  given: Given<typeof description.flags>,
  logger: Logger,
  onFailure: (error: Error) => void,
): ReplicaOptions & { readonly logger: Logger } {
  const { settings } = given
  const { client, redis, data, durability, journal, engine, server, cluster, founding, exitIfRefused } = settings
  const { requestTimeoutMs, sessionLifetimeMs, heldLimitBytes } = settings
  const place = placeOf(given)
  if (client === undefined) throw wrong('--client is missing')
  if (data === undefined && durability === 'fsync') throw wrong('--data is missing')
  const address = parseAddress(client)
  if (address.port === 0) throw wrong('--client needs a port that others can know, not 0')
  for (const origin of settings.allowedOrigins) checkOrigin(origin)
  const secret = readSecret(given)
  const tls = tlsOf(settings)
  for (const { host } of redis === undefined ? [address] : [address, parseAddress(redis)]) {
    if (secret !== undefined || isLoopback(host)) continue
    throw wrong(`serving clients beyond loopback (${host}) needs a secret: --secret-file or EPAXOS_SECRET`)
  }
  return {
    ...defined({ cluster, bootstrap: founding, exitIfRefused, data, durability, journal, engine, server, secret, tls }),
    ...{ ...place, ...advertised(settings, address, place, logger), machine: new KeyValueStore(), logger, onFailure },
    ...{ requestTimeoutMs, sessionTtlMs: sessionLifetimeMs, backlogLimitBytes: heldLimitBytes },
    upgradeAfterMs: settings.upgradeAfter === 'never' ? Number.POSITIVE_INFINITY : UPGRADE_AFTER_MS,
  }
}

/** Which replica it is, or that it joins. Throws an `EpaxosError` with code `configuration`. */
function placeOf({
  settings,
  origins,
}: Given<typeof description.flags>): Pick<ReplicaOptions, 'id' | 'peers' | 'join'> {
  const { id, peers, join } = settings
  if (join === undefined) {
    if (id === undefined)
      throw wrong('--id is missing, or --join; for a whole cluster on this machine run `epaxos cluster`')
    if (peers.length === 0) throw wrong('--peers is missing')
    return { id, peers }
  }
  const other = origins.get('id') ?? origins.get('peers')
  if (other !== undefined) throw wrong(`${origins.get('join')?.written} is instead of ${other.written}`)
  return { join }
}

type Told = Pick<Given<typeof description.flags>['settings'], 'advertise' | 'client' | 'redis' | 'tlsCert'>

/**
 * The URL that clients learn; none if those elsewhere could not reach it there. Where it listens on every address, that
 * has the host at which the members reach it.
 */
function advertised(
  { advertise, redis, tlsCert }: Told,
  client: Address,
  { id, peers, join }: Pick<ReplicaOptions, 'id' | 'peers' | 'join'>,
  logger: Logger,
): { readonly advertise?: string } {
  if (advertise !== undefined) return { advertise }
  const ports = redis === undefined ? [client] : [client, parseAddress(redis)]
  const everywhere = ports.find(({ host }) => isAnyHost(host))
  if (everywhere !== undefined) {
    const what = 'clients learn the host of --peers or --join, or the one at which they have come in'
    const why = `listening on every address (${everywhere.host}): ${what}`
    logger.warn({}, `${why}; if they cannot reach that, set --advertise`)
  }
  const own = join ?? peers?.[id ?? 0]
  const peer = own === undefined ? client : parseAddress(own)
  const { host } = isAnyHost(client.host) ? peer : client
  if (isAnyHost(host) || (isLoopback(host) && isLoopback(client.host) !== isLoopback(peer.host))) return {}
  return { advertise: `${tlsCert === undefined ? 'http' : 'https'}://${formatAddress({ host, port: client.port })}` }
}

/** What clients of Redis learn instead of where it listens; null for nothing else. */
function advertisedRedis({ port }: Address, { advertise, client, tlsCert }: Told): string | null {
  if (advertise !== undefined) return `${new URL(advertise).hostname}:${port}`
  const { host } = parseAddress(client as string)
  // They compare it with the certificate, as the others do.
  return tlsCert === undefined || isAnyHost(host) ? null : formatAddress({ host, port })
}

/** In the form that browsers send, because it is compared with their header. */
function checkOrigin(text: string): void {
  if (URL.canParse(text) && new URL(text).origin === text) return
  throw wrong(`--allowed-origins: not an origin, such as https://example.org or http://localhost:8080: ${text}`)
}

/**
 * Descriptors of a replica besides its links: files, the event loop, the journal, the ports, and some that come and go.
 */
const OWN = 40

/** A link in each direction, and the new links that replace them. */
const PER_PEER = 4

/** With fewer connections a replica is useless. */
const MIN_CLIENTS = 8

/**
 * How many connections clients may have in a process with this limit of descriptors; the others are kept for the peers,
 * for strangers on their port, and for files. Throws an `EpaxosError` with code `resources` if that leaves too few.
 */
export function clientConnections(limit: number, replicas: number): number {
  const leftAt = (limit: number) => {
    const strangers = 2 * descriptorsForUnauthenticated(MAX_UNAUTHENTICATED, limit)
    return limit < DESCRIPTORS_TO_LOAD ? 0 : limit - OWN - PER_PEER * (replicas - 1) - strangers
  }
  if (leftAt(limit) >= MIN_CLIENTS) return leftAt(limit)
  let least = limit
  while (leftAt(least) < MIN_CLIENTS) least++
  const why = `this process may open ${limit} files and sockets (ulimit -n)`
  throw new EpaxosError(ErrorCode.resources, `${why}: one of ${replicas} replicas needs at least ${least}`)
}
