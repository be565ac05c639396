import type { Patch } from '../../support/patches.ts'
import type { ScenarioName } from '../simulator/applications/applications.ts'
import type { LOADS } from '../simulator/scenarios/loads.ts'
import type { STREAMS } from '../simulator/scenarios/streams.ts'
import type { Runs } from './detectors/conform.ts'

/**
 * `absences`: members are down for long. `relay`: members return just before the up-to-date ones crash. `slews`: clocks
 * are slewed while clients use locks. `no faults`: such clients meet only starts and epoch changes. `strings`: clients
 * also use TTLs, scripts and users. `clocks apart`: as `strings`, after minutes without a member. `changes`: the
 * membership changes. `two binaries`: members run two binaries, and the cluster is upgraded. A scenario: applications
 * do only that, on the Redis port and the client library. `json`: they use a `jsonMachine`. `no time`: they use
 * transactions while all replicas lack the agreed time for long.
 * `limits`: the key-value store has small allowances and a small memory limit.
 * `regions`: distant replicas contend for keys. `demanding`: the state machine does all that its contract permits.
 * `stranded`: a write is recovered after an interfering one is truncated.
 */
export type Variant =
  | 'absences'
  | 'relay'
  | 'slews'
  | 'no faults'
  | 'strings'
  | 'clocks apart'
  | 'changes'
  | 'two binaries'
  | 'local across regions'
  | 'stale members'
  | 'unnoticed cut'
  | ScenarioName
  | 'json'
  | 'no time'
  | 'limits'
  | 'regions'
  | 'demanding'
  | 'stranded'

/**
 * The check that must kill a mutant: the simulator, over seeds; the model checker, within bounds; a story of changing
 * members; a model of `proof/`, which judges recorded runs; or a test.
 */
export type Detector =
  | {
      readonly by: 'simulator'
      /** Set if the defect is in the reference engine; wasm otherwise. */
      readonly engine?: 'reference'
      /** Only clusters with this many replicas. */
      readonly replicas?: number
      readonly variant?: Variant
      /** A scripted scenario to run instead of drawn options. */
      readonly scenario?:
        | keyof typeof STREAMS
        | keyof typeof LOADS
        | 'fastClock'
        | 'longStrings'
        | 'mixedBinaries'
        | 'watchAndLearner'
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
      readonly by: 'conformance'
      /** The kind of run, which also decides the model. */
      readonly runs: Runs
    }
  | {
      readonly by: 'test'
      /** A path below `test/`, for defects of the protocol that no search reaches in minutes. */
      readonly file: string
      /** Whether the file runs its loops in full. By default, only a fast one does. */
      readonly isFull?: boolean
    }

/** A possible defect: replacements in the source, and the detector that must kill it. */
export interface Mutant {
  readonly name: string
  readonly patches: readonly Patch[]
  readonly detector: Detector
}

/** The result of running a detector on a mutant. */
export interface Detection {
  readonly killed: boolean
  /** What was violated. */
  readonly verdict: string
  /** Seeds run, or states visited. */
  readonly effort: string
}
