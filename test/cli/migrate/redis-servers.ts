/** Real Redis servers, and proxies that act at a chosen request, for the tests of `epaxos import` and `export`. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { type AddressInfo, connect as connectTcp, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { RealRedis, redisBinary } from '../../server/redis/real-redis.ts'
import { freePorts } from '../../support/ports.ts'

export const cleanups: (() => void)[] = []

/** Stops and removes everything that the functions of this file have created. */
export function cleanUp(): void {
  for (const cleanup of cleanups.splice(0).reverse()) cleanup()
}

export function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'epaxos-redis-'))
  cleanups.push(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  return folder
}

export async function startRedis(...options: string[]): Promise<RealRedis> {
  const redis = await RealRedis.start(redisBinary() as string, [...options, '--dir', newFolder()])
  cleanups.push(() => redis.stop())
  return redis
}

/** Sends commands whose arguments are separated by blanks, and resolves with the last reply. */
export async function ask(redis: RealRedis, ...lines: string[]): Promise<string> {
  return (await redis.ask(lines.map((line) => line.split(' ')))).at(-1) as string
}

export async function untilReply(redis: RealRedis, line: string, pattern: RegExp): Promise<void> {
  while (!pattern.test(await ask(redis, line))) await pause(50)
}

const SLOT_RANGES = ['0 5460', '5461 10922', '10923 16383']

/** Starts a Redis Cluster with one primary for each range of slots. */
export async function startRedisCluster(ranges = SLOT_RANGES): Promise<RealRedis[]> {
  const nodes: RealRedis[] = []
  for (const [index, range] of ranges.entries()) {
    const [busPort] = await freePorts(1)
    const options = ['--cluster-enabled', 'yes', '--cluster-require-full-coverage', 'no']
    const node = await startRedis(...options, '--cluster-port', String(busPort))
    await ask(node, `cluster set-config-epoch ${index + 1}`, `cluster addslotsrange ${range}`)
    for (const other of nodes) await ask(other, `cluster meet 127.0.0.1 ${node.port} ${busPort}`)
    nodes.push(node)
  }
  const formed = new RegExp(`cluster_state:ok.*cluster_size:${ranges.length}`, 's')
  for (const node of nodes) await untilReply(node, 'cluster info', formed)
  return nodes
}

/**
 * Starts a proxy to the port, and resolves with its own port. The first request that contains `word` is passed to
 * `intercept`, and what that resolves with is sent in its place.
 */
export async function startProxy(port: number, word: string, intercept: (request: string) => Promise<string>) {
  let hasIntercepted = false
  const proxy = createServer(async (client) => {
    const server = connectTcp(port, '127.0.0.1')
    server.on('error', () => client.destroy()).pipe(client)
    try {
      for await (const request of client.setEncoding('latin1')) {
        const isFirst = !hasIntercepted && request.includes(word)
        hasIntercepted ||= isFirst
        server.write(isFirst ? await intercept(request) : request, 'latin1')
      }
    } catch {
      // The client has reset the connection.
    }
    server.destroy()
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  cleanups.push(() => proxy.close())
  return (proxy.address() as AddressInfo).port
}

/** A proxy that runs `action` once, before the first request that contains `word` reaches the server. */
export function before(port: number, word: string, action: () => Promise<unknown>): Promise<number> {
  return startProxy(port, word, (request) => action().then(() => request))
}
