import { getHeapStatistics, setFlagsFromString } from 'node:v8'

/**
 * Every batch is an off-heap array. V8 counts these as heap growth and runs several major GCs per second, although a
 * minor GC would free them. So a small heap may grow by this percentage before a major GC.
 */
const SMALL_HEAP_GROWTH = 400
const SMALL_HEAP_BYTES = 128 << 20

/**
 * V8 discards optimized code when a major GC finds no object with a shape that the code refers to, and it runs a major
 * GC after a few idle seconds. The next writes would be 50 % slower. These flags retain shapes and code indefinitely.
 */
const KEPT = ['--retain-maps-for-n-gc=1000000000', '--no-flush-bytecode']

/**
 * Since Node.js 24, V8 runs a major GC after every 50 MB of external allocations, even short-lived ones. With the flag
 * that is set below, it waits until heap and external memory together have grown by a fraction of their size.
 */
const KNOWS_WHOLE_LIMIT = Number.parseInt(process.versions.node, 10) >= 24

/** How often the heap size is checked, and how long after startup the bytecode budget is lowered. */
const CHECK_INTERVAL_MS = 10_000

/**
 * The amount of bytecode that a function runs before it may be optimized: less than half of V8's default. Of the
 * supported versions only Node.js 20 has this flag; later ones gain nothing from its equivalent.
 *
 * It is not set at startup, because the first few thousand commands would use 25 % more CPU.
 */
const BYTECODE_BUDGET = 30_000

/**
 * Sets up V8 for the process of a replica, which takes about a tenth off its CPU per command. How much a large heap may
 * grow, and when it is collected, stays V8's own decision.
 */
export function tuneV8(checkIntervalMs = CHECK_INTERVAL_MS): void {
  for (const flag of KEPT) setFlagsFromString(flag)
  if (KNOWS_WHOLE_LIMIT) setFlagsFromString('--external-memory-accounted-in-global-limit')
  const check = () => {
    const { used_heap_size: own, external_memory: external } = getHeapStatistics()
    const percent = growth(own + external)
    setFlagsFromString(`--heap-growing-percent=${percent}`)
    // The memory reducer is what collects the heap of an idle process.
    setFlagsFromString(percent === 0 ? '--memory-reducer' : '--no-memory-reducer')
  }
  check()
  setInterval(check, checkIntervalMs).unref()
  if (!process.versions.node.startsWith('20.')) return
  setTimeout(() => setFlagsFromString(`--interrupt-budget=${BYTECODE_BUDGET}`), checkIntervalMs).unref()
}

/** The percentage by which a heap of this size may grow; 0 leaves it to V8. */
export function growth(bytes: number): number {
  return bytes < SMALL_HEAP_BYTES ? SMALL_HEAP_GROWTH : 0
}
