import { createServer } from 'node:net'

/**
 * Nothing else draws ports from this range: `demo`, `bench` and the warm-up start at 15,000, and the ports of outgoing
 * connections are higher still. It begins above 10,080, to which `fetch` and browsers refuse to connect.
 */
const FIRST = 10_100
const LAST = 15_000

/** The number of ports in a block. Tests run concurrently, so a process reserves a block by binding its first port. */
const BLOCK = 50

const BLOCKS = (LAST - FIRST) / BLOCK

let next = 0
let end = 0

/** The search for a new block, which concurrent callers share. */
let taking: Promise<void> | null = null

/** Loopback ports that nothing listens on; one process gets none twice, and two processes never the same. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  while (ports.length < count) ports.push(await reservePortRange(1))
  return ports
}

/** Like {@link freePorts}, but for consecutive ports, fewer than a block has. Returns the first. */
export async function reservePortRange(count: number): Promise<number> {
  for (;;) {
    while (end - next < count) {
      taking ??= takeBlock().finally(() => (taking = null))
      await taking
    }
    const first = next
    next += count
    const free = await Promise.all(Array.from({ length: count }, (_, i) => isFree(first + i)))
    if (free.every(Boolean)) return first
  }
}

async function takeBlock(): Promise<void> {
  const start = Math.floor(Math.random() * BLOCKS)
  for (let i = 0; i < BLOCKS; i++) {
    const first = FIRST + BLOCK * ((start + i) % BLOCKS)
    if (!(await holds(first))) continue
    next = first + 1
    end = first + BLOCK
    return
  }
  throw new Error(`all ports from ${FIRST} to ${LAST} are reserved; run fewer files at once with --jobs`)
}

function holds(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ host: '127.0.0.1', port, exclusive: true }, () => resolve(true)).unref()
  })
}

/** Loopback addresses of the peers with the ids 0, 1, …, on these ports. */
export function peersAt(ports: readonly number[], host = '127.0.0.1'): ReadonlyMap<number, string> {
  return new Map(ports.map((port, id) => [id, `${host}:${port}`]))
}

export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen({ host: '127.0.0.1', port, exclusive: true }, () => server.close(() => resolve(true)))
  })
}
