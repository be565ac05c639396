import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { NO_LIMITS } from '../../src/consensus/execution/allowance.ts'
import { meter } from '../../src/store/base/meter.ts'
import type { Fixture } from './fixture.ts'

setFlagsFromString('--expose-gc')
const gc = runInNewContext('gc') as (options?: { type: 'minor' }) => void

/** A longer command is stopped and rolled back, which is measured like any other run. */
const ALLOWANCE = { ...NO_LIMITS, work: 50e6, memory: 128 << 20 }

/** A single run cannot be timed more precisely than this, in ns. It is subtracted from the time of such a run. */
const SINGLE_RUN_NS = 20_000

/** The first allocations and the cold CPU caches after a reset would dominate a command with less work, in ns. */
const SHORT_WORK = 200_000

/** The heap varies by this much between two measurements. */
const HEAP_NOISE_BYTES = 512 << 10

export interface Timing {
  /** The CPU time divided by the counted work. */
  readonly ratio: number
  /** The counted work of the first run, in ns. */
  readonly work: number
  /** Whether the first run had a reply that is not an error. */
  readonly hasSucceeded: boolean
}

/**
 * Applies a command repeatedly for `ms` of CPU time. Whenever the command has used up its data or doubled it, the
 * fixture is reset. Resets count towards the duration, but not towards the ratio. They leave garbage, whose
 * collection may fall into any run: so the best period between two resets counts. An unmetered loop is in all.
 */
export function time(fixture: Fixture, command: Uint8Array, ms: number): Timing {
  const { store } = fixture
  const [hash, maxBytes, end] = [store.stateSum(), 2 * store.liveBytes + (1 << 20), cpuNs() + ms * 1e6]
  fixture.rehearse(command, SHORT_WORK)
  const ratios: number[] = []
  let [cpu, total, first] = [0, 0, 0]
  let hasSucceeded: boolean | null = null
  for (let now = 0, batch = 1; now === 0 || now < end;) {
    const start = cpuNs()
    let isSpent = false
    for (let left = batch; left > 0 && !isSpent; left--) {
      const work = fixture.apply(command, ALLOWANCE)
      hasSucceeded ??= fixture.hasSucceeded
      first ||= work
      total += work
      isSpent = (work < 0.7 * first || store.liveBytes > maxBytes) && store.stateSum() !== hash
    }
    now = cpuNs()
    cpu += batch === 1 ? Math.max(0, now - start - SINGLE_RUN_NS) : now - start
    if (isSpent) {
      fixture.reset()
      fixture.rehearse(command, SHORT_WORK)
      ratios.push(cpu / total)
      cpu = total = 0
    }
    batch = isSpent ? 1 : now - start < 500_000 ? 2 * batch : batch
  }
  if (store.stateSum() !== hash) fixture.reset()
  return {
    ratio: ratios.length > 0 ? Math.min(...ratios) : cpu / total,
    work: first,
    hasSucceeded: hasSucceeded === true,
  }
}

/**
 * The heap that a command holds, divided by the memory that the meter has counted. It is sampled from within the
 * meter's own calls, which slows all later commands: measure times first.
 *
 * @param work the work of the command, which determines when to sample
 * @param isExact use full garbage collections, which are slow; otherwise the result may be too high
 */
export function heapRatio(fixture: Fixture, command: Uint8Array, work: number, isExact: boolean): number {
  const used = () => {
    gc(isExact ? undefined : { type: 'minor' })
    gc(isExact ? undefined : { type: 'minor' })
    const { heapUsed, arrayBuffers } = process.memoryUsage()
    return heapUsed + arrayBuffers
  }
  const hash = fixture.store.stateSum()
  const samples = [0.3 * work, 0.6 * work, 0.95 * work]
  const { spend } = meter
  const before = used()
  let [ratio, counted] = [0, 0]
  meter.spend = (amount) => {
    spend.call(meter, amount)
    counted = Math.max(counted, meter.memory)
    if (!(meter.work >= (samples[0] as number))) return
    samples.shift()
    ratio = Math.max(ratio, (used() - before) / (counted + HEAP_NOISE_BYTES / 10))
  }
  try {
    fixture.apply(command, ALLOWANCE)
  } finally {
    meter.spend = spend
  }
  if (fixture.store.stateSum() !== hash) fixture.reset()
  return ratio
}

function cpuNs(): number {
  const { user, system } = process.cpuUsage()
  return 1000 * (user + system)
}
