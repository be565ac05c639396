import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { Replicas, type ReplicasOptions } from '../../support/clusters/replicas.ts'
import { Client } from './compatibility/conversation.ts'

/** Three replicas in this process, each with a Redis port that knows the other two. */
export class RedisPorts {
  readonly replicas: Replicas
  readonly #servers: readonly RedisServer[]
  readonly #clients: Client[] = []

  private constructor(replicas: Replicas, servers: readonly RedisServer[]) {
    this.replicas = replicas
    this.#servers = servers
  }

  static async open(options: ReplicasOptions = {}): Promise<RedisPorts> {
    const replicas = await Replicas.open({ machine: () => new KeyValueStore(), ...options })
    const listening = { host: '127.0.0.1', port: 0, maxConnections: 500 }
    const servers = await Promise.all(replicas.served.map(({ replica }) => serveRedis(replica, listening)))
    const ports = new RedisPorts(replicas, servers)
    for (const id of servers.keys()) {
      const client = ports.client(id)
      await client.untilReply('sentinel sentinels mymaster', /^\*2/)
      await client.untilReply('time', /^\*2/)
    }
    ports.closeClients()
    return ports
  }

  port(id: number): number {
    return (this.#servers[id] as RedisServer).port
  }

  client(id: number): Client {
    const client = new Client(this.port(id))
    this.#clients.push(client)
    return client
  }

  closeClients(): void {
    for (const client of this.#clients.splice(0)) client.close()
  }

  async close(): Promise<void> {
    this.closeClients()
    await this.replicas.close()
    await Promise.all(this.#servers.map((server) => server.close()))
  }
}
