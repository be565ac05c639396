/** Checks that what the test clusters of the core do is permitted by proof/epaxos.model. */
import { suite, type Test } from 'uvu'
import { Core } from '../../../../../src/core/protocol/core.ts'
import { Cluster } from '../../../../support/clusters/cluster.ts'
import { replay } from './replay.ts'
import type { Reached } from './steps.ts'
import { RecordingCore, Trace } from './trace.ts'

/** The traces of the current run; null if there is none, or if it is exempt. */
let traces: Map<Cluster, Trace> | null = null

Cluster.makeCore = (options, cluster) => {
  if (traces === null) return new Core(options)
  const trace = traces.get(cluster) ?? new Trace(options.members.quorums)
  traces.set(cluster, trace)
  return new RecordingCore(options, trace)
}

/**
 * Calls `run`, and replays each `Cluster` that it has created on the model. A run that throws is replayed too, because
 * the first refused step explains more than its consequences.
 *
 * @param name identifies the run in an error, with its seed if it has one
 * @param reached counts the actions and the rare states that the run reaches
 * @throws {Nonconformance} with the name, the step and the rule; otherwise whatever `run` throws
 */
export function conform(name: string, run: () => unknown, reached: Reached = new Map()): void {
  traces = new Map()
  try {
    if (run() instanceof Promise) throw new Error(`invalid run: must be synchronous, got a promise from ${name}`)
  } finally {
    const recorded = [...(traces?.values() ?? [])]
    traces = null
    for (const trace of recorded) replay(name, trace, reached)
  }
}

/** Like uvu's `suite`, but each test also fails unless its clusters {@link conform}. */
export function conformingSuite(title: string): { (title: string, run: () => unknown): void; run: Test['run'] } {
  const test = suite(title)
  return Object.assign((name: string, run: () => unknown) => test(name, () => conform(name, run)), { run: test.run })
}

/**
 * Exempts the current test from conformance.
 *
 * @param _reason usually what the test does that no correct replica or disk does, such as forging a message
 */
export function exemptFromModel(_reason: string): void {
  traces = null
}
