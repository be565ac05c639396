/**
 * Decides whether a process is level in the second half of a run. The first half fills what is bounded: the logs for
 * watches and followers, the compiled scripts, and the sessions. Under load, single samples vary with the journal, the
 * recent writes and the open connections, so the medians of the last two quarters are compared.
 */

/** By how much a median may grow. The measures are those of `leaks/level.ts`, and the resident set. */
const TOLERANCES = {
  heap: 512 << 10,
  /** The logs for watches and followers free their memory in steps. */
  buffers: 4 << 20,
  /** The allocator keeps the highest peak so far. */
  rss: 16 << 20,
  descriptors: 4,
  files: 3,
  /** Two segments of the journal. */
  disk: 8 << 20,
}

type Measure = keyof typeof TOLERANCES

export type Sample = Readonly<Record<Measure | 'cpuMs', number>>

const MEASURES = Object.keys(TOLERANCES) as Measure[]

export interface Verdict {
  /** For each measure, the last median and its growth. */
  readonly row: Readonly<Record<string, string>>
  readonly growing: readonly Measure[]
}

/** Judges the samples of one process in the third and in the fourth quarter. */
export function judge(third: readonly Sample[], fourth: readonly Sample[]): Verdict {
  const growth = (measure: Measure) => median(fourth, measure) - median(third, measure)
  const cell = (measure: Measure) =>
    `${shown(measure, median(fourth, measure))} ${growth(measure) < 0 ? '' : '+'}${shown(measure, growth(measure))}`
  return {
    row: Object.fromEntries(MEASURES.map((measure) => [measure, cell(measure)])),
    growing: MEASURES.filter((measure) => growth(measure) > TOLERANCES[measure]),
  }
}

/** Lists each measure with its value in each sample. */
export function describe(samples: readonly Sample[]): string {
  const values = (measure: Measure) => samples.map((sample) => shown(measure, sample[measure])).join(' ')
  return MEASURES.map((measure) => `${measure} ${values(measure)}`).join(', ')
}

function median(samples: readonly Sample[], measure: Measure): number {
  return samples.map((sample) => sample[measure]).sort((a, b) => a - b)[samples.length >> 1] as number
}

/** Shows bytes in MiB. */
function shown(measure: Measure, value: number): string {
  return measure === 'descriptors' || measure === 'files' ? `${value}` : (value / 2 ** 20).toFixed(2)
}
