import { duel } from '../../../../core/protocol/duel.ts'
import { runWithLostWrites } from '../../../../core/protocol/durability/lost-writes.ts'
import { explore } from '../../../../core/protocol/explore/explore.ts'
import { orphans } from '../../../../core/protocol/explore/orphans.ts'
import { wasmEngine } from '../../../../support/clusters/engine-makers.ts'
import { conform } from './conforming.ts'
import { contested } from './contested.ts'
import { rough } from './rough.ts'
import type { Reached } from './steps.ts'
import { STORIES } from './stories.ts'

/** The generators of random runs of the core. Together they draw clusters of one to nine replicas. */
export const GENERATORS = { contested, orphans, duel, explore, lostWrites: runWithLostWrites, rough }
export type Generator = keyof typeof GENERATORS

/** Checks the random run of a seed, as {@link conform} does. */
export function conformRun(generator: Generator, seed: number, reached?: Reached): void {
  conform(`${generator}, seed ${seed}`, () => GENERATORS[generator](seed, wasmEngine.make), reached)
}

/** The runs of `contested` are short, and only they reach some of the rules that end a wait. */
const MIX = [...Object.keys(GENERATORS), ...new Array(9).fill('contested')] as Generator[]

/** Checks one random run of the generator whose turn it is at this seed, as {@link conform} does. */
export function conformMixed(seed: number): void {
  conformRun(MIX[seed % MIX.length] as Generator, seed)
}

/** Checks each story, as {@link conform} does. */
export function conformStories(reached?: Reached): void {
  for (const [title, story] of Object.entries(STORIES)) conform(title, () => story(wasmEngine.make), reached)
}
