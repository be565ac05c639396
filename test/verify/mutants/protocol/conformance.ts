import type { Detector, Mutant } from '../mutant.ts'
import { DURABILITY } from './durability.ts'
import { ONE_SYNC } from './one-sync.ts'
import { RECOVERY } from './recovery.ts'
import { THRIFTY } from './thrifty.ts'
import { TRUNCATION } from './truncation.ts'

const RANDOM_RUNS: Detector = { by: 'conformance', runs: 'core' }

/** Mutants that have another detector, and that the model must also find in random runs. */
const ALSO_BY_MODEL = [
  // These eight break a rule of recovery, and survive the checks of `orphans`.
  'a Waiting ends another wait, however few agree',
  'Waiting counts the initial coordinator',
  'a Waiting ends the wait of an instance that it depends on',
  'a promise proves that nothing was committed before it',
  'a coordinator that comes late, and may have committed, ends the recovery',
  'case b takes any accepted value, not that of the highest vote ballot',
  'Validate without its phase guard',
  'I is computed with the dependencies instead of the initial ones',
  // These break a rule of durability or truncation.
  'a fast commit is executed and acknowledged before it is durable',
  'a late PreAccept is not raised to what was truncated since',
  'a PreAccept is sent before its slot is reserved',
  'a checkpoint holds the highest own slot in use, not the last one that is reserved',
]

function alsoByModel(name: string): Mutant {
  const mutant = [...RECOVERY, ...DURABILITY, ...ONE_SYNC, ...THRIFTY, ...TRUNCATION].find(
    (other) => other.name === name,
  )
  if (mutant === undefined) throw new Error(`mutant not found: ${name}`)
  return { name: `conformance: ${name}`, patches: mutant.patches, detector: RANDOM_RUNS }
}

/** Defects that make the core take a step which proof/epaxos.model does not permit, whether or not harm follows. */
export const CONFORMANCE: readonly Mutant[] = [
  ...ALSO_BY_MODEL.map(alsoByModel),
  {
    name: 'a checkpoint omits promises',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: 'if (ballot > (records.length > 0 ? voteBallot : 0))',
        to: 'if (false)',
      },
    ],
    detector: RANDOM_RUNS,
  },
  {
    name: 'a proposal is not raised to the floor',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'union(context.engine.dependencies(row, slot, footprint), context.floor) as number[]',
        to: '[...context.engine.dependencies(row, slot, footprint)]',
      },
    ],
    detector: RANDOM_RUNS,
  },
  {
    name: 'a replay restores the commits of other rows without their dependencies',
    patches: [
      {
        file: 'core/protocol/snapshot.ts',
        from: '  instance.comNumber = number\n',
        to:
          '  instance.comNumber = number\n' +
          '  if (record.row !== context.id) instance.deps = record.deps.map(() => 0)\n',
      },
    ],
    detector: RANDOM_RUNS,
  },
  {
    name: 'a replica stores another batch than the one in the Commit',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: '    learnBatch(context, instance, message.batch)\n',
        to:
          '    const commands = message.batch.commands.map((byte) => byte ^ 1)\n' +
          '    learnBatch(context, instance, { ...message.batch, commands })\n',
      },
    ],
    // The model has no batches, so only the checks of the runs themselves can see this.
    detector: { by: 'test', file: 'core/protocol/explore/explore.slow.test.ts' },
  },
]
