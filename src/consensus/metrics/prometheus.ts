import { collectDefaultMetrics, Registry } from 'prom-client'
import { METRICS, type MetricDefinition } from './definitions.ts'
import { BOUNDS_MS, DurationHistogram } from './durations.ts'
import type { AllMetrics } from './metrics.ts'

/** How often the delay of the event loop is sampled. A timer for that wakes the process, and cannot be stopped. */
const SAMPLE_MS = 10
const NEVER_MS = 2 ** 31 - 1

/** Process metrics: CPU, memory, event loop, garbage collection. Each registry is created by its first scrape. */
let sampled: Registry | undefined
let unsampled: Registry | undefined

/**
 * Renders the metrics of a replica and its process in the Prometheus text format.
 *
 * @param info the labels of `epaxos_info`
 * @param isWarmingUp the scrape does not start to sample the event loop, since a warm-up scrapes itself
 */
export async function prometheusText(
  info: Readonly<Record<string, string>>,
  metrics: AllMetrics,
  isWarmingUp = false,
): Promise<string> {
  const families = new Map<string, string[]>()
  const show = (definition: MetricDefinition, value: AllMetrics[keyof AllMetrics], scale = 1) => {
    const { name, kind, help } = definition
    const lines = families.get(name) ?? [`# HELP ${name} ${help}`, `# TYPE ${name} ${kind}`]
    families.set(name, [...lines, ...samplesOf(definition, value, scale)])
  }
  show(
    { name: 'epaxos_info', kind: 'gauge', help: 'Identity, version and configuration of this replica.', labels: info },
    1,
  )
  for (const [key, definition] of Object.entries(METRICS)) {
    show(definition, metrics[key as keyof AllMetrics], key.endsWith('Ms') ? 1e-3 : 1)
  }
  if (!isWarmingUp) sampled ??= createProcessRegistry(SAMPLE_MS)
  const registry = sampled ?? unsampledRegistry()
  // Two back-to-back scrapes leave no event loop samples to average, which yields NaN.
  const process = (await registry.metrics()).replaceAll(/^\S+ NaN\n/gim, '')
  return [...[...families.values()].map((lines) => lines.join('\n')), process].join('\n\n')
}

function unsampledRegistry(): Registry {
  unsampled ??= createProcessRegistry(NEVER_MS)
  return unsampled
}

function createProcessRegistry(sampleMs: number): Registry {
  const register = new Registry()
  collectDefaultMetrics({ register, eventLoopMonitoringPrecision: sampleMs })
  // These are gauges, but are named like counters.
  for (const what of ['handles', 'requests', 'resources']) register.removeSingleMetric(`nodejs_active_${what}_total`)
  return register
}

/** An absent value yields no sample, because 0 would trigger an alert. */
function samplesOf(
  { name, labels = {}, by = '' }: MetricDefinition,
  value: AllMetrics[keyof AllMetrics],
  scale: number,
): string[] {
  if (value === null) return []
  if (typeof value === 'number') return [sample(name, labels, value * scale)]
  if (value instanceof DurationHistogram) return samplesOfDurations(name, value)
  return Object.entries(value).map(([key, one]) => sample(name, { ...labels, [by]: key }, one * scale))
}

function samplesOfDurations(name: string, { counts, sumMs }: DurationHistogram): string[] {
  let count = 0
  const buckets = counts.map((counted, i) => {
    count += counted
    const bound = BOUNDS_MS[i]
    return sample(`${name}_bucket`, { le: bound === undefined ? '+Inf' : `${bound / 1000}` }, count)
  })
  return [...buckets, sample(`${name}_sum`, {}, sumMs / 1000), sample(`${name}_count`, {}, count)]
}

function sample(name: string, labels: Readonly<Record<string, string>>, value: number): string {
  const texts = Object.entries(labels).map(([label, text]) => `${label}="${escaped(text)}"`)
  return `${name}${texts.length === 0 ? '' : `{${texts.join(',')}}`} ${value}`
}

/** The text format has only three escapes, unlike JSON. */
function escaped(text: string): string {
  return text.replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')
}
