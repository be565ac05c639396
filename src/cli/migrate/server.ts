import { DATABASES } from '../../store/encoding/databases.ts'
import { type Ask, type Login, ReplyError, RespConnection, refusalOf } from './connection.ts'

/** The `INFO` fields of a server whose keys can be trusted. */
export interface ServerInfo {
  readonly fields: Readonly<Record<string, string | undefined>>
  readonly isClusterNode: boolean
  readonly isEpaxos: boolean
  /** Kvrocks accepts every `SELECT`, and stays in its only database. */
  readonly ignoresSelect: boolean
  /** Identifies the data set: equal on a primary and its replicas, and on all replicas of an epaxos cluster. */
  readonly replicationId: string | undefined
  /** The databases that have keys; null if this user may not list them. */
  readonly databases: readonly number[] | null
}

/** A connection to one server of either side of a migration. Its errors name the server. */
export class Server {
  /** `HOST:PORT`, for messages. */
  readonly name: string
  readonly ask: Ask
  readonly #connection: RespConnection

  private constructor(name: string, connection: RespConnection) {
    this.name = name
    this.ask = (line) =>
      connection.ask(line).catch((error: Error) => {
        throw error instanceof ReplyError ? error : new Error(`${name}: ${error.message}`)
      })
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
    const reply = await this.ask(['INFO']).catch(refusalOf)
    if (reply instanceof ReplyError) {
      throw new Error(`${this.name} cannot be checked, because INFO failed: ${reply.message}`)
    }
    const text = String(reply)
    const fields = Object.fromEntries([...text.matchAll(/^(\w+):(.*)$/gm)].map(([, name, value]) => [name, value]))
    const problem = problemOf(fields)
    if (problem !== null) throw new Error(`${this.name} ${problem}`)
    const databases = [...text.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number))
    return {
      fields,
      isClusterNode: fields.cluster_enabled === '1',
      isEpaxos: /^# Epaxos/m.test(text),
      ignoresSelect: fields.kvrocks_version !== undefined,
      replicationId: fields.master_replid,
      databases: /^# Keyspace/m.test(text) ? databases : null,
    }
  }

  /** Like {@link inspect}, but the list of databases is current. It may change the selected database. */
  async survey(): Promise<ServerInfo> {
    const info = await this.inspect()
    if (!info.isEpaxos) return info
    // The INFO of an epaxos replica may lag behind the cluster, whereas DBSIZE is linearizable.
    const databases: number[] = []
    for (let database = 0; database < DATABASES; database++) {
      const [, size] = await Promise.all([this.ask(['SELECT', String(database)]), this.ask(['DBSIZE'])])
      if (size !== 0) databases.push(database)
    }
    return { ...info, databases }
  }

  get bytesWritten(): number {
    return this.#connection.bytesWritten
  }

  close(): void {
    this.#connection.close()
  }
}

function problemOf(info: ServerInfo['fields']): string | null {
  // Valkey calls the field server_mode.
  if ((info.redis_mode ?? info.server_mode) === 'sentinel') {
    return 'is a Sentinel, which holds no keys: use the address from SENTINEL GET-MASTER-ADDR-BY-NAME'
  }
  if (info.ready === '0') return `is not ready (${info.reason}): try again later, or use another replica`
  if (info.loading === '1' || info.async_loading === '1') return 'is still loading its data: try again later'
  if (info.role === 'slave' && (info.master_link_status !== 'up' || info.master_sync_in_progress === '1')) {
    return `is a replica that is not in sync with its primary ${info.master_host}:${info.master_port}: use the primary`
  }
  return null
}
