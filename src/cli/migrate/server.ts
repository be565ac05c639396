import { type Login, ReplyError, RespConnection } from './connection.ts'
import type { Ask } from './contents.ts'

/** The `INFO` fields of a server whose keys can be trusted. */
export interface ServerInfo {
  readonly isClusterNode: boolean
  /** Identifies the data set: equal on a primary and its replicas, and on all replicas of an epaxos cluster. */
  readonly replicationId: string | undefined
  /** The databases that have keys; null if this user may not list them. */
  readonly databases: readonly number[] | null
}

/** A connection to one server of either side of an import. Its errors name the server. */
export class Server {
  /** `HOST:PORT`, for messages. */
  readonly name: string
  readonly ask: Ask
  readonly #connection: RespConnection

  private constructor(name: string, connection: RespConnection) {
    this.name = name
    this.ask = connection.ask
    this.#connection = connection
  }

  /** Rejects if the server cannot be reached, or refuses the login. */
  static async open(url: URL, login: Login): Promise<Server> {
    try {
      return new Server(url.host, await RespConnection.open(url, login))
    } catch (error) {
      const { message, code } = error as NodeJS.ErrnoException
      throw new Error(`${url.host}: ${message || code}`)
    }
  }

  /** Rejects if the server does not hold a complete, current data set, so that a missing key would mean nothing. */
  async inspect(): Promise<ServerInfo> {
    const text = await this.ask(['INFO']).then(String, (error: Error) => {
      const why = error instanceof ReplyError ? ' cannot be checked, because INFO failed' : ''
      throw new Error(`${this.name}${why}: ${error.message}`)
    })
    const fields = Object.fromEntries([...text.matchAll(/^(\w+):(.*)$/gm)].map(([, name, value]) => [name, value]))
    const problem = problemOf(fields)
    if (problem !== null) throw new Error(`${this.name} ${problem}`)
    const databases = [...text.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number))
    return {
      isClusterNode: fields.cluster_enabled === '1',
      replicationId: fields.master_replid,
      databases: /^# Keyspace/m.test(text) ? databases : null,
    }
  }

  close(): void {
    this.#connection.close()
  }
}

function problemOf(info: Readonly<Record<string, string | undefined>>): string | null {
  // Valkey calls the field server_mode.
  if ((info.redis_mode ?? info.server_mode) === 'sentinel') {
    return 'is a Sentinel, which holds no keys: use the address from SENTINEL GET-MASTER-ADDR-BY-NAME'
  }
  if (info.loading === '1' || info.async_loading === '1') return 'is still loading its data: try again later'
  if (info.role === 'slave' && (info.master_link_status !== 'up' || info.master_sync_in_progress === '1')) {
    return `is a replica that is not in sync with its primary ${info.master_host}:${info.master_port}: use the primary`
  }
  return null
}
