import { totalmem } from 'node:os'

/** The highest memory limit: 8 GiB. The store addresses 16 GiB, which must also hold the reserve and unused space. */
export const MAX_MEMORY_LIMIT_BYTES = 8 * 2 ** 30

/** The default on a machine that is too small for the formula below. */
const MIN_DEFAULT_BYTES = 32 << 20

/** The memory of a replica under load, apart from its state: code, heap, buffers and requests in flight. */
const BASE_BYTES = 384 << 20

/**
 * A replica that catches up holds two states, each with its reserve and with the unused space of its allocator, beside
 * the backlog and uncollected garbage. `npm run bench -- full` has measured up to 4.7.
 */
const BYTES_PER_LIVE_BYTE = 6

/** The memory that this process may use: the limit of its cgroup, or else the memory of the machine. */
export function availableMemory(): number {
  // Without a cgroup limit, Node.js returns undefined, 0 or 2^64, depending on its version.
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem())
}

/** The memory limit, in whole MiB, with which a replica stays within `availableBytes`. */
export function defaultMemoryLimit(availableBytes: number = availableMemory()): number {
  const bytes = Math.floor((availableBytes - BASE_BYTES) / BYTES_PER_LIVE_BYTE / 2 ** 20) * 2 ** 20
  return Math.min(Math.max(bytes, MIN_DEFAULT_BYTES), MAX_MEMORY_LIMIT_BYTES)
}
