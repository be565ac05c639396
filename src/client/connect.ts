import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { assertNames } from '../consensus/execution/arguments.ts'
import { MAX_SESSION_ID_BYTES } from '../consensus/execution/groups.ts'
import { Client } from './client.ts'
import { CONNECTION_OPTIONS, type ConnectionOptions } from './connection.ts'
import { Pipeline, type PipelineOptions } from './pipeline.ts'
import type { Platform } from './platform.ts'
import { Watching } from './watching.ts'

export interface ConnectOptions extends ConnectionOptions {
  /**
   * With a session (default) each command is done once, however often it was sent. The cluster opens and names the
   * session, and closing the client ends it. If the replicas close it earlier, because all sessions together keep too
   * much, another session replaces it. Your own session name is for programs that remember their last request: two
   * clients must not use it at the same time, no request number may be used twice, and it is not ended. Without a
   * session (`false`) an update whose answer was lost is not sent again.
   */
  readonly session?: boolean | string
  /**
   * The number of the first request of a session with your own name; each update takes one number, and each command
   * that goes through the log with it. Default 1.
   */
  readonly firstRequest?: number
  /** Whether the client learns the URLs of other replicas. Default true; with false it uses only the given URLs. */
  readonly learn?: boolean
  /** After this time a command is given up. Default 10 000. */
  readonly requestTimeoutMs?: number
}

/** Does what `connect` (index.ts) does, with the clocks and sockets of `platform`. */
export async function connectOn<Machine = unknown>(
  platform: Platform,
  urls: string | readonly string[],
  options: ConnectOptions,
): Promise<Client<Machine>> {
  const names = ['session', 'firstRequest', 'learn', 'requestTimeoutMs', ...CONNECTION_OPTIONS]
  assertNames('a client', options, names, ErrorCode.configuration)
  const { session = true, firstRequest = 1, learn = true, requestTimeoutMs = 10_000, ...connection } = options
  // Undefined if, say, an environment variable is missing.
  const list = [urls ?? []].flat()
  const pipelineOptions = {
    ...connection,
    learn,
    session: sessionName(session),
    firstRequest: positive('firstRequest', firstRequest),
    requestTimeoutMs: positive('requestTimeoutMs', requestTimeoutMs),
  }
  const pipeline = new Pipeline(list, pipelineOptions, platform)
  await pipeline.links.open()
  const watching = new Watching(list, () => ({ ...connection, learn, clusterId: pipeline.links.clusterId }), platform)
  return new Client(pipeline, watching, platform)
}

function sessionName(session: boolean | string): PipelineOptions['session'] {
  if (session === false) return null
  if (session === true) return true
  const { length } = new TextEncoder().encode(session)
  if (length >= 1 && length <= MAX_SESSION_ID_BYTES) return session
  throw new EpaxosError('configuration', `a session's name has 1 to ${MAX_SESSION_ID_BYTES} bytes, not ${length}`)
}

function positive(name: string, value: number): number {
  if (Number.isSafeInteger(value) && value >= 1) return value
  throw new EpaxosError('configuration', `${name} is a whole number from 1, not ${value}`)
}
