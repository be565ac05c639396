import type { Patch } from '../../../support/patches.ts'
import type { Mutant } from '../mutant.ts'

const SNAPSHOT = 'consensus/execution/machine-snapshot.ts'

function simulated(name: string, patch: Patch): Mutant {
  return { name: `contract: ${name}`, patches: [patch], detector: { by: 'simulator', variant: 'demanding' } }
}

/** Defects that the key-value store would not notice, and that break the contract of `StateMachine`. */
export const CONTRACT: readonly Mutant[] = [
  simulated('the chunks of a capture are not copied', {
    file: SNAPSHOT,
    from: "copied(measured(checked(snapshot.chunks, 'capture()')))",
    to: "measured(checked([...snapshot.chunks], 'capture()'))",
  }),
  simulated('a restore gets the chunks as they were stored', {
    file: SNAPSHOT,
    from: 'const keepsLengths = machine.keyspace === undefined',
    to: 'const keepsLengths = false',
  }),
  simulated('a failed capture is not released', {
    file: SNAPSHOT,
    from: 'ignoringErrors(() => snapshot.release())',
    to: '',
  }),
  simulated('a capture that throws stops the replica', {
    file: 'consensus/node/checkpoints/checkpointer.ts',
    from: 'execution === undefined && !isSnapshotFailure(error)',
    to: 'execution === undefined',
  }),
  simulated('a batch stays open after a turn', {
    file: 'consensus/execution/executor.ts',
    from: 'if (this.#hasApplied) endBatch(this.#options.machine)',
    to: '',
  }),
  simulated('a start without a checkpoint restores nothing', {
    file: 'consensus/node/checkpoints/restore.ts',
    from: 'if (openInitialState !== undefined)',
    to: 'if (false)',
  }),
]
