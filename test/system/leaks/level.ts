/** The measures of the check for leaks, and the rule that decides whether they are level. */

/** By how much each measure may vary and still be level. */
export const TOLERANCES = {
  /** The bytes of live objects. */
  heap: 64 << 10,
  /** The bytes of `ArrayBuffer`s and WebAssembly memories, whether or not they were ever written. */
  buffers: 64 << 10,
  /** The bytes of resident anonymous memory outside of V8's heap. */
  native: 1 << 20,
  /** The bytes of a backup. */
  state: 256,
  descriptors: 1,
  /** The files and directories of all replicas. */
  files: 1,
  /** The bytes of those files. A journal grows and is trimmed in steps of megabytes. */
  disk: 8 << 20,
}

export type Measure = keyof typeof TOLERANCES
export type Sample = Readonly<Record<Measure, number>>

export const MEASURES = Object.keys(TOLERANCES) as Measure[]

/**
 * The smallest leak in a round that is detected despite the noise; divide it by a row's repetitions for that of one
 * repetition. A native leak first fills the memory that the allocator has kept, and a checkpoint that is being
 * removed has three files and descriptors.
 */
export const DETECTED: Sample = {
  ...TOLERANCES,
  heap: 128 << 10,
  buffers: 256 << 10,
  native: 4 << 20,
  descriptors: 3,
  files: 3,
}

/** A measure is level once it has changed by at most its tolerance over so many rounds. */
const LEVEL_ROUNDS = 2

const MAX_ROUNDS = 20

export interface Levels {
  readonly samples: readonly Sample[]
  /** The measures that never became level. */
  readonly leaking: readonly Measure[]
}

/**
 * Runs rounds until each measure has been level. Warm-up, a timer that still holds an object and a slow machine only
 * add rounds, whereas a leak grows in all of them. A fall is not level either, because it could hide a leak.
 */
export async function runUntilLevel(round: () => Promise<Sample>, tolerances: Sample = TOLERANCES): Promise<Levels> {
  const samples: Sample[] = []
  let leaking = MEASURES
  while (leaking.length > 0 && samples.length < MAX_ROUNDS) {
    const last = await round()
    const first = samples.at(-LEVEL_ROUNDS)
    samples.push(last)
    if (first) leaking = leaking.filter((measure) => Math.abs(last[measure] - first[measure]) > tolerances[measure])
  }
  return { samples, leaking }
}

/** Describes the growth of the measures from round to round. */
export function growthOf(samples: readonly Sample[], measures: readonly Measure[]): string {
  const steps = (measure: Measure) =>
    samples.slice(1).map((sample, i) => sample[measure] - (samples[i] as Sample)[measure])
  return measures
    .map((measure) => `${measure}: ${samples[0]?.[measure]}, then by ${steps(measure).join(' ')}`)
    .join('; ')
}
