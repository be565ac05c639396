import { assertNumber } from '../consensus/base/input.ts'
import { assertNames } from '../consensus/execution/arguments.ts'
import { MAX_SESSION_ID_BYTES } from '../consensus/execution/groups.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { Client, type ClientParts } from './client.ts'
import { CONNECTION_OPTIONS, type ConnectionOptions } from './connection/connection.ts'
import { Pipeline, type PipelineOptions } from './connection/pipeline.ts'
import type { Platform } from './connection/platform.ts'
import { ReplicaUrls } from './connection/urls.ts'
import { Watches } from './watches/watches.ts'

export interface ConnectOptions extends ConnectionOptions {
  /**
   * With a session (the default), each write is applied exactly once, however often it is retried. The cluster opens
   * and names the session, and closing the client ends it. If the replicas evict it because sessions use too much
   * memory, the client opens a new one.
   *
   * Pass a name if your program persists its last request number. Two clients must not use that name concurrently, no
   * request number may be reused, and closing the client does not end the session.
   *
   * With `false`, a write whose response was lost is not retried.
   */
  readonly session?: boolean | string
  /**
   * The first request number of a named session. Each write uses one number, as does every other command that goes
   * through the log. Default 1.
   */
  readonly firstRequest?: number
  /** Whether to discover the URLs of the other replicas. Default true; with false only the given URLs are used. */
  readonly learn?: boolean
  /** The timeout of a command in ms, including retries. Default 10,000. */
  readonly requestTimeoutMs?: number
}

/**
 * The default `silenceMs` of a client without a session. Such a client cannot retry a write at another replica, so it
 * must not mistake a replica that is executing a long command for a failed one.
 */
const SILENCE_WITHOUT_SESSION_MS = 5000

/** Connects to the first of the URLs that responds, with the clocks and sockets of `platform`. */
export async function connectOn<Machine = unknown>(
  platform: Platform,
  urls: string | readonly string[],
  options: ConnectOptions,
): Promise<Client<Machine>> {
  return Client.of(await openParts(platform, urls, options))
}

/** Validates the options, and opens the first connection. */
export async function openParts(
  platform: Platform,
  urls: string | readonly string[],
  options: ConnectOptions,
): Promise<ClientParts> {
  const names = ['session', 'firstRequest', 'learn', 'requestTimeoutMs', ...CONNECTION_OPTIONS]
  assertNames('a client', options, names, ErrorCode.configuration)
  const { session = true, firstRequest = 1, learn = true, requestTimeoutMs = 10_000, ...connection } = options
  // `urls` is undefined if it comes from an environment variable that is not set.
  const known = new ReplicaUrls([urls ?? []].flat())
  const pipelineOptions = {
    ...(session === false && { silenceMs: SILENCE_WITHOUT_SESSION_MS }),
    ...connection,
    learn,
    session: sessionName(session),
    firstRequest: positive('firstRequest', firstRequest),
    requestTimeoutMs: positive('requestTimeoutMs', requestTimeoutMs),
  }
  const pipeline = new Pipeline(known, pipelineOptions, platform)
  await pipeline.failover.open()
  const ofWatches = () => ({ ...connection, learn, requestTimeoutMs, clusterId: pipeline.failover.clusterId })
  const watches = new Watches(known, ofWatches, platform)
  return { pipeline, watches, platform }
}

function sessionName(session: boolean | string): PipelineOptions['session'] {
  if (session === false) return null
  if (session === true) return true
  const { length } = new TextEncoder().encode(session)
  if (length >= 1 && length <= MAX_SESSION_ID_BYTES) return session
  throw new EpaxosError(
    'configuration',
    `invalid session name: must be 1 to ${MAX_SESSION_ID_BYTES} bytes, got ${length}`,
  )
}

function positive(name: string, value: number): number {
  if (Number.isSafeInteger(value) && value >= 1) return value
  assertNumber(name, value, ErrorCode.configuration)
  throw new EpaxosError('configuration', `invalid ${name}: must be a positive integer, got ${value}`)
}
