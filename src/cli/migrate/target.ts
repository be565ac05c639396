import { hashSlotOf, hasSlot, type SlotRange, slotsOfCluster } from '../../store/encoding/hash-slots.ts'
import { type Ask, type Login, ReplyError } from './connection.ts'
import { Server, type ServerInfo } from './server.ts'

/**
 * The server that receives the keys. Reads and writes have a connection each, because epaxos limits the total size of
 * the replies that precede a write in a pipeline.
 */
export class Target {
  readonly read: Ask
  readonly write: Ask
  /** The server's `INFO` at the start of the run. */
  readonly info: ServerInfo
  readonly #slots: SlotRange
  readonly #reader: Server
  readonly #writer: Server

  private constructor(reader: Server, writer: Server, info: ServerInfo) {
    this.read = reader.ask
    this.write = writer.ask
    this.info = info
    this.#slots = slotsOfCluster(info.fields.cluster ?? '')
    this.#reader = reader
    this.#writer = writer
  }

  /** Rejects if the server cannot be reached, refuses the login, or cannot accept writes of all its keys. */
  static async open(url: URL, login: Login): Promise<Target> {
    const reader = await Server.open(url, login)
    try {
      const info = await reader.survey()
      if (info.isClusterNode && !info.isEpaxos)
        throw new Error(`${reader.name} is in a Redis Cluster: the target must be a single server`)
      if (info.fields.role === 'slave') throw new Error(`${reader.name} is a replica: the target must be a primary`)
      return new Target(reader, await Server.open(url, login), info)
    } catch (error) {
      reader.close()
      throw error
    }
  }

  /** Whether a key belongs in the target: every key does, unless the target is one of several shards. */
  readonly owns = (key: Buffer): boolean => hasSlot(this.#slots, hashSlotOf(key))

  get bytesWritten(): number {
    return this.#writer.bytesWritten
  }

  /** Rejects if the target has no such database. */
  async select(database: number): Promise<void> {
    try {
      if (database > 0 && this.info.ignoresSelect) throw new ReplyError('Kvrocks has only database 0')
      await Promise.all([this.read, this.write].map((ask) => ask(['SELECT', String(database)])))
    } catch (error) {
      if (!(error instanceof ReplyError)) throw error
      throw new Error(`failed to select database ${database} at ${this.#reader.name}: ${error.message}`)
    }
  }

  /** Rejects if the target may have dropped keys after they were copied and verified. */
  async verify(): Promise<void> {
    const { fields } = await this.#reader.inspect()
    if (fields.evicted_keys !== this.info.fields.evicted_keys) {
      throw new Error(`${this.#reader.name} has evicted keys during the run: raise its maxmemory, and run it again`)
    }
  }

  close(): void {
    this.#reader.close()
    this.#writer.close()
  }
}
