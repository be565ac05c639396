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

/** Major GCs would discard a third of the bytecode after the warm-up: that of the paths that have not run since. */
const KEEP_BYTECODE = '--no-flush-bytecode'

/**
 * The memory reducer collects the heap of an idle process, and discards optimized code. Its own flag has an effect only
 * on the command line. This one is a startup setting: it applies only before the reducer's first timer, and
 * must never change afterwards.
 */
const NO_REDUCER = '--memory-reducer-gc-count=0'
const STARTUP_MS = 7000

/**
 * V8 doubles the two semi-spaces of the young generation under load, and keeps their pages without the memory reducer.
 * A smaller limit than this raises the tail latency.
 */
const MAX_SEMI_SPACE_BYTES = 16 << 20

/** In place of the reducer, a collection is forced when the data has shrunk to half its peak, and by this much. */
const FREED_BYTES = 64 << 20

/** V8's flags are not a stable interface, so other versions of Node.js keep their defaults. */
const TESTED_MAJOR = 26

/** How often the heap size is checked. */
const CHECK_INTERVAL_MS = 10_000

/**
 * Sets up V8's garbage collector for a replica or a migration. How much a large heap may grow stays V8's own decision.
 * A flag that the process was started with keeps its value.
 *
 * Dead arrays stay in memory until a collection, and glibc keeps the high-water mark, so the collector's triggers
 * determine the peak. Do not set `--external-memory-accounted-in-global-limit`: it lets the garbage grow with the data.
 * `MALLOC_TRIM_THRESHOLD_` costs much CPU time with large values.
 *
 * @param dataBytes returns the memory that the data takes
 */
export function tuneV8(dataBytes: () => number, checkIntervalMs = CHECK_INTERVAL_MS): void {
  if (NODE_MAJOR !== TESTED_MAJOR) return
  setDefault(KEEP_BYTECODE)
  if (performance.now() < STARTUP_MS && !isGiven('memory-reducer')) setDefault(NO_REDUCER)
  if (!isGiven('semi-space') && !isGiven('new-space-capacity')) limitYoungGeneration()
  // The first detached buffer discards all code that uses typed arrays. The engine detaches one whenever it grows.
  new ArrayBuffer(1).transfer()
  let peakBytes = 0
  const check = () => {
    setDefault(`--heap-growing-percent=${growth(getHeapStatistics().used_heap_size)}`)
    const bytes = dataBytes()
    peakBytes = Math.max(peakBytes, bytes)
    if (peakBytes - bytes < Math.max(bytes, FREED_BYTES)) return
    collect()
    // A checkpoint in progress may still hold the data. Then the next check collects again.
    peakBytes = Math.min(peakBytes, process.memoryUsage().arrayBuffers)
  }
  check()
  setInterval(check, checkIntervalMs).unref()
}

/** Whether this word is part of the options of Node.js, in which V8 treats `_` as `-`. */
function isGiven(word: string): boolean {
  return [...process.execArgv, process.env.NODE_OPTIONS].join(' ').replaceAll('_', '-').includes(word)
}

function setDefault(flag: string): void {
  if (!isGiven(flag.replace(/^--(no-)?|=.*/g, ''))) setFlagsFromString(flag)
}

/**
 * V8 reads `--max-semi-space-size` only at startup, but the growth factor whenever it grows the young generation. That
 * happens during a collection, and so does shrinking, after which it may grow again.
 */
function limitYoungGeneration(): void {
  let factor = 2
  const check = () => {
    const young = getHeapSpaceStatistics().find((space) => space.space_name === 'new_space')
    const bytes = young === undefined ? 0 : young.space_used_size + young.space_available_size
    const wanted = 2 * bytes > MAX_SEMI_SPACE_BYTES ? 1 : 2
    if (wanted !== factor) setFlagsFromString(`--semi-space-growth-factor=${wanted}`)
    factor = wanted
  }
  check()
  new PerformanceObserver(check).observe({ entryTypes: ['gc'] })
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
  let lowestBytes = 0
  new PerformanceObserver(() => {
    const bytes = heldBytes()
    lowestBytes = Math.min(lowestBytes, bytes)
    if (bytes < FULL_SHARE * availableBytes || bytes - lowestBytes < GROWTH_SHARE * availableBytes) return
    collect()
    lowestBytes = heldBytes()
  }).observe({ entryTypes: ['gc'] })
}

function heldBytes(): number {
  const { total_heap_size: heap, external_memory: external } = getHeapStatistics()
  return heap + external
}

let gc: NodeJS.GCFunction | undefined

function collect(): void {
  setFlagsFromString('--expose-gc')
  gc ??= runInNewContext('gc') as NodeJS.GCFunction
  gc()
  // Dead arrays are freed in the background, and the next collection waits for that.
  gc({ type: 'minor' })
}

/** The percentage by which a heap of this size may grow; 0 leaves it to V8. */
export function growth(bytes: number): number {
  return bytes < SMALL_HEAP_BYTES ? Math.min(MAX_GROWTH_PERCENT, Math.ceil((100 * SMALL_HEAP_GROWTH_BYTES) / bytes)) : 0
}
