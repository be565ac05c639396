import { createServer } from 'node:net'

const HOST = '127.0.0.1'

/**
 * The range lies below the ephemeral ports, so that no outgoing connection can take the port of a replica that is
 * briefly down.
 */
const FIRST = 15_000
const LAST = 32_000

/** The number of random ranges that {@link freePortRange} tries. */
const TRIES = 100

/** Finds `count` consecutive free loopback ports and returns the first. Rejects if there are none. */
export async function freePortRange(count: number): Promise<number> {
  let why: string | null = null
  for (let i = 0; i < TRIES; i++) {
    const first = FIRST + Math.floor(Math.random() * (LAST - FIRST - count))
    const taken = await Promise.all(Array.from({ length: count }, (_, i) => whyTaken(first + i)))
    why = taken.find((reason) => reason !== null) ?? null
    if (why === null) return first
  }
  throw new Error(`failed to find ${count} consecutive free ports: ${why}`)
}

/** Resolves with the reason why the loopback port cannot be bound, or with null if it is free. */
export function whyTaken(port: number): Promise<string | null> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', (error: NodeJS.ErrnoException) => {
      resolve(error.code === 'EADDRINUSE' ? 'address in use' : error.message)
    })
    server.listen({ host: HOST, port, exclusive: true }, () => server.close(() => resolve(null)))
  })
}
