import { type OpenInitialState, storeInitialState } from '../../../../src/consensus/node/checkpoints/initial-state.ts'
import { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import { Violation } from '../checks/violation.ts'
import { stream } from '../options.ts'
import type { Host } from '../workloads/demanding-machine.ts'
import type { ReplicaRun } from './replica-run.ts'
import type { World } from './world.ts'

/** Connects a demanding machine to the process that runs it. */
export function hostOf(world: World, { boot, process }: ReplicaRun): Host {
  return {
    random: stream(world.options.seed, `machine ${boot.id} ${boot.number}`),
    isFaulty: () => !world.healed,
    works: (ms) => process.works(ms),
    count: (what) => world.counters.add(what),
    violated: (what) => world.fail(new Violation('Contract', `replica ${boot.id}: ${what}`)),
  }
}

/** Stands in for the initial state that a data directory has stored at its first start. */
export function initialStateOf({ workload }: World): OpenInitialState {
  return async () => {
    const checkpoints = new MemoryCheckpoints()
    const open = async () => checkpoints.open()
    await storeInitialState(open, workload.machine())
    return open()
  }
}
