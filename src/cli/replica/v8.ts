import { PerformanceObserver } from 'node:perf_hooks'
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { NODE_MAJOR } from '../../consensus/node/identity/runtimes.ts'

/**
 * Every batch is an off-heap array. V8 counts these as heap growth and runs several major GCs per second, although a
 * minor GC would free them. So a small heap may grow by this much before a major GC, however large the data is. That is
 * more than the 64 MiB of off-heap growth at which V8 starts one anyway.
 */
const SMALL_HEAP_GROWTH_BYTES = 80 << 20
const MAX_GROWTH_PERCENT = 400
const SMALL_HEAP_BYTES = 128 << 20

/**
 * V8 discards optimized code when a major GC finds no object with a shape that the code refers to, and it runs a major
 * GC after a few idle seconds. The next writes would be 50 % slower. These flags retain shapes and code indefinitely.
 */
const KEPT = ['--retain-maps-for-n-gc=1000000000', '--no-flush-bytecode']

/**
 * V8 runs a minor GC when the new arrays reach four times this size: 32 MiB, as in Node.js 20 and 22. In Node.js 24 the
 * default is 128 MiB, so the major GC that follows every 64 MiB of external growth comes first, and is all that frees
 * them. Once V8 is running, the flag no longer affects the size of the young generation. Node.js 26 does not have it.
 */
const EARLY_MINOR_GC = '--scavenger-max-new-space-capacity-mb=8'

/** By default, the functions that run once per turn or per instance are not fully optimized after 30,000 commands. */
const EARLY_TIERS = [
  '--no-profile-guided-optimization',
  '--minimum-invocations-after-ic-update=100',
  '--invocation-count-for-maglev=150',
  '--invocation-count-for-turbofan=1000',
]

/** How often the heap size is checked, and how long after startup the bytecode budget is lowered. */
const CHECK_INTERVAL_MS = 10_000

/**
 * The amount of bytecode that a function runs before it may be optimized: less than half of V8's default. Of the
 * supported versions only Node.js 20 has this flag.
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
  if (NODE_MAJOR === 24) setFlagsFromString(EARLY_MINOR_GC)
  // The first detached buffer discards all code that uses typed arrays. The engine detaches one whenever it grows.
  const detached = new ArrayBuffer(1)
  structuredClone(detached, { transfer: [detached] })
  const check = () => {
    const { used_heap_size: own, external_memory: external } = getHeapStatistics()
    setFlagsFromString(`--heap-growing-percent=${growth(own)}`)
    // The memory reducer is what collects the heap of an idle process.
    setFlagsFromString(own + external < SMALL_HEAP_BYTES ? '--no-memory-reducer' : '--memory-reducer')
  }
  check()
  setInterval(check, checkIntervalMs).unref()
  if (NODE_MAJOR !== 20) return
  setTimeout(() => setFlagsFromString(`--interrupt-budget=${BYTECODE_BUDGET}`), checkIntervalMs).unref()
}

/**
 * Makes V8 optimize sooner, so that a warm-up restores the code that {@link shrinkHeap} discards. Without a warm-up,
 * the extra compilation competes with the first clients, and takes about 15 % off their throughput.
 */
export function optimizeEarly(): void {
  if (NODE_MAJOR >= 24) for (const flag of EARLY_TIERS) setFlagsFromString(flag)
}

/**
 * Returns the free pages of the heap to the system, and keeps the young generation small until `until` is aborted. It
 * pauses the process, and in spite of {@link KEPT} it discards the code that uses shapes without a live object
 * (findings/v8-forced-gc-drops-retained-maps.sh). So call it while requests are in flight, and more will follow.
 */
export function shrinkHeap(until: AbortSignal): void {
  const oldBytes = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')?.space_used_size ?? 0
  // Older versions recompile too slowly, and a heap with much data would pause the replica for too long.
  if (NODE_MAJOR < 24 || oldBytes > SMALL_HEAP_BYTES / 2) return
  exposedGc()({ type: 'major', execution: 'sync', flavor: 'last-resort' })
  setFlagsFromString('--semi-space-growth-factor=1')
  until.addEventListener('abort', () => setFlagsFromString('--semi-space-growth-factor=2'))
}

/** Garbage is collected at once if the heap and the arrays take more than this share of the memory. */
const FULL_SHARE = 1 / 2

/** A forced collection pauses the replica for tens of ms, so it waits until they have grown by this share. */
const GROWTH_SHARE = 1 / 32

/**
 * Keeps dead arrays from exhausting the memory of a container. V8 does not know that limit, and its incremental major
 * GC falls hundreds of MiB behind while large replies are built. New arrays cause minor GCs, and each of those is a
 * chance to check, so an idle replica does no work for it.
 */
export function boundGarbage(availableBytes: number): void {
  let collect: NodeJS.GCFunction | undefined
  let lowestBytes = 0
  new PerformanceObserver(() => {
    const bytes = heldBytes()
    lowestBytes = Math.min(lowestBytes, bytes)
    if (bytes < FULL_SHARE * availableBytes || bytes - lowestBytes < GROWTH_SHARE * availableBytes) return
    collect ??= exposedGc()
    collect()
    // Dead arrays are freed in the background, and the next collection waits for that.
    collect({ type: 'minor' })
    lowestBytes = heldBytes()
  }).observe({ entryTypes: ['gc'] })
}

function heldBytes(): number {
  const { total_heap_size: heap, external_memory: external } = getHeapStatistics()
  return heap + external
}

function exposedGc(): NodeJS.GCFunction {
  setFlagsFromString('--expose-gc')
  return runInNewContext('gc')
}

/** The percentage by which a heap of this size may grow; 0 leaves it to V8. */
export function growth(bytes: number): number {
  return bytes < SMALL_HEAP_BYTES ? Math.min(MAX_GROWTH_PERCENT, Math.ceil((100 * SMALL_HEAP_GROWTH_BYTES) / bytes)) : 0
}
