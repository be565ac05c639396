/** How a replica divides its memory: among the process, one command, clients and peers, sessions, and the data. */
import { totalmem } from 'node:os'
import { cgroupMemoryLimit } from './cgroups.ts'

const MIB = 2 ** 20

/** The highest memory limit: 8 GiB. The store addresses 16 GiB, which must also hold the reserve and unused space. */
export const MAX_MEMORY_LIMIT_BYTES = 8192 * MIB

/** The reserve above the memory limit, as a fraction of the limit. */
export const RESERVE = 1 / 8

/** The fraction of the budget that is for clients. The rest is for peers. */
export const CLIENT_SHARE = 3 / 4

/** The default limit on a machine that is too small for the sum. */
const MIN_DEFAULT_BYTES = 32 * MIB

/** The memory of a replica under load that does not depend on its data or its clients: code, heap and garbage. */
const BASE_BYTES = 150 * MIB

/**
 * The memory for each byte that the limit counts. It includes the unused space of the allocator, and what a checkpoint
 * in progress retains. A replica that catches up releases its own data before it loads a peer's.
 * `npm run bench -- full` checks it.
 */
const BYTES_PER_LIVE_BYTE = 1.5

/** The parts of a replica's memory that do not belong to its state, in bytes. */
export interface MemoryShares {
  /** For everything that is in transit: requests, replies, frames, and the batches of the backlog. */
  readonly budgetBytes: number
  /** For the replicated sessions, above which this replica admits no more. */
  readonly sessionBytes: number
}

/** The memory that this process may use: the smallest limit of its cgroups, or else the memory of the machine. */
export function availableMemory(): number {
  // Without a limit, Node.js returns undefined, 0 or 2^64, depending on its version.
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, cgroupMemoryLimit(), totalmem())
}

export function memoryShares(availableBytes: number): MemoryShares {
  const budgetBytes = Math.min(availableBytes / 4, 128 * MIB + availableBytes / 8)
  return {
    budgetBytes: wholeMib(budgetBytes, 128 * MIB, 2048 * MIB),
    sessionBytes: wholeMib(availableBytes / 24, 16 * MIB, 1024 * MIB),
  }
}

/**
 * The highest memory limit, in whole MiB, with which a replica stays within `availableBytes`.
 *
 * @param commandBytes the transient memory of one command
 */
export function defaultMemoryLimit(availableBytes: number, commandBytes: number): number {
  const { budgetBytes, sessionBytes } = memoryShares(availableBytes)
  const stateBytes = availableBytes - BASE_BYTES - commandBytes - sessionBytes - budgetBytes
  return wholeMib(stateBytes / BYTES_PER_LIVE_BYTE / (1 + RESERVE), MIN_DEFAULT_BYTES, MAX_MEMORY_LIMIT_BYTES)
}

function wholeMib(bytes: number, min: number, max: number): number {
  return Math.min(Math.max(Math.floor(bytes / MIB) * MIB, min), max)
}
