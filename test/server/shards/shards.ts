import { join } from 'node:path'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import type { JsonCommands } from '../../../src/store/json/types.ts'
import { freePorts } from '../../support/ports.ts'

export const HALVES = ['0-8191', '8192-16383'] as const

export interface OpenShard {
  readonly replica: Replica
  readonly url: string
  readonly redisPort: number
  close(): Promise<void>
}

/**
 * Opens a cluster of one replica in this process for each range of slots.
 *
 * @param options the data directories are `folder/FIRST-LAST`; without a folder, the state is in memory
 */
export async function openShards<const Ranges extends readonly string[]>(
  ranges: Ranges,
  { folder, commands }: { folder?: string; commands?: JsonCommands } = {},
): Promise<{ [At in keyof Ranges]: OpenShard }> {
  const host = '127.0.0.1'
  const ports = await freePorts(2 * ranges.length)
  const shards = ranges.map((range, at) => `${range}=${host}:${ports[at]}`)
  const open = async (range: string, at: number): Promise<OpenShard> => {
    const replica = await Replica.open({
      id: 0,
      peers: [`${host}:${ports[ranges.length + at]}`],
      cluster: ranges.length === 1 ? 'shop' : `shop.slots-${range}`,
      machine: new KeyValueStore({ commands }),
      requestTimeoutMs: 30_000,
      ...(folder === undefined ? { durability: 'memory' } : { data: join(folder, range) }),
    })
    const http = await serveClients(replica, { host, port: 0, shards })
    const redis = await serveRedis(replica, { host, port: ports[at] as number, shards })
    await replica.ready()
    const close = async () => {
      await replica.close()
      await Promise.all([http.close(), redis.close()])
    }
    return { replica, url: `http://${host}:${http.port}`, redisPort: redis.port, close }
  }
  return (await Promise.all(ranges.map(open))) as never
}
