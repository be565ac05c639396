/** The cluster and the clients that the tests of floods share. */
import type { Test } from 'uvu'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/server.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { Client } from '../compatibility/conversation.ts'

let replicas: Replicas
let servers: RedisServer[]
const clients: Client[] = []

export function client(id = 0): Client {
  const opened = new Client((servers[id] as RedisServer).port)
  clients.push(opened)
  return opened
}

export function times(count: number, word: (at: number) => string): string[] {
  return Array.from({ length: count }, (_, at) => word(at))
}

/** Runs the cluster for the duration of the suite, and closes the clients after each test. */
export function useCluster(test: Test): void {
  test.before(async () => {
    replicas = await Replicas.open({ count: 3, machine: () => new KeyValueStore(), availableMemoryBytes: 1 << 30 })
    servers = await Promise.all([0, 1].map((id) => serveRedis(replicas.replica(id), { host: '127.0.0.1', port: 0 })))
  })
  test.after.each(async () => {
    for (const opened of clients.splice(0)) opened.close()
    await replicas.ready()
  })
  test.after(async () => {
    await replicas.close()
    await Promise.all(servers.map((server) => server.close()))
  })
}
