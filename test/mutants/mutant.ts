import type { ScenarioName } from '../simulator/applications/applications.ts'

/**
 * `absences`: members are away for long. `relay`: members come back just before those that have everything are gone.
 * `slews`: clocks are slewed under clients of locks. `no faults`: such clients meet only starts and epoch changes.
 * `strings`: clients also use lifetimes, scripts and users. `clocks apart`: the same after minutes without a member.
 * `changes`: the members change. `two programs`: members run two programs, and the cluster rises.
 * A scenario: applications do only that, on the Redis port and the client library. `json`: they use a `jsonMachine`.
 * `one wrong clock`: they write and use transactions while one of three replicas lacks the time.
 * `no time`: they use transactions while all replicas lack it for long.
 */
export type Variant =
  | 'absences'
  | 'relay'
  | 'slews'
  | 'no faults'
  | 'strings'
  | 'clocks apart'
  | 'changes'
  | 'two programs'
  | ScenarioName
  | 'json'
  | 'one wrong clock'
  | 'no time'

/**
 * What hunts a mutant: the simulator, over seeds; the model checker, within bounds; a story of changing members; or a
 * test. Each gives up after `minutes`.
 */
export type Hunter =
  | {
      readonly by: 'simulator'
      /** Set if the defect is in the reference engine; wasm otherwise. */
      readonly engine?: 'reference'
      /** Only clusters with this many replicas. */
      readonly replicas?: number
      readonly variant?: Variant
    }
  | {
      readonly by: 'story'
      /** One of `../epochs/stories.ts`. */
      readonly story: string
    }
  | {
      readonly by: 'model-check'
      /** Flags of `npm run model-check`. */
      readonly bounds: string
    }
  | {
      readonly by: 'test'
      /** Below `test/`: for what no search meets in minutes. */
      readonly file: string
    }

/** A place in the source, and its text with the defect. */
export interface Patch {
  /** From `src/`. */
  readonly file: string
  readonly from: string
  readonly to: string
}

/** A possible defect: replacements in a copy of the source, and what must find it there. */
export interface Mutant {
  readonly name: string
  readonly patches: readonly Patch[]
  readonly hunter: Hunter
}

/** The result of the hunt for a mutant. */
export interface Hunted {
  readonly killed: boolean
  /** What was violated. */
  readonly verdict: string
  /** Seeds run, or states visited. */
  readonly effort: string
  readonly seconds: number
}
