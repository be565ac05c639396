/**
 * The kinds of runs that `proof/order.model` judges. Each returns what the run of a seed has reached, and throws
 * `Nonconformance` if the model refuses it.
 */
import type { Host } from '../../../../core/raw-node/hosts.ts'
import { simulate } from '../../../../core/raw-node/simulation.ts'
import { type EngineMaker, engineMakers } from '../../../../support/clusters/engine-makers.ts'
import { Counters } from '../../../simulator/counters.ts'
import { drawOptions, type Options } from '../../../simulator/options.ts'
import { ATOMIC_READS } from '../../../simulator/scenarios/applications.ts'
import { Simulation } from '../../../simulator/simulation.ts'
import { withAbsences, withChanges } from '../../../simulator/variants.ts'
import { conform } from './conform.ts'
import { Recording } from './recording.ts'
import { Relay } from './relay.ts'
import { UNMODELLED } from './simulator.ts'

const engineOf = (seed: number) => engineMakers[seed % engineMakers.length] as EngineMaker

/** The tests' cluster, which has one epoch, and keeps its disks. */
export async function conformRelay(seed: number, engine = engineOf(seed)): Promise<Counters> {
  const counters = new Counters()
  const recording = new Recording({ diskOf: () => '', hasClosed: () => false })
  await conform(seed, recording, counters, () => new Relay(seed, engine).run())
  return counters
}

/** The simulation of `RawNode`, whose own counts are included. */
export async function conformRawNode(seed: number): Promise<Counters> {
  const counters = new Counters()
  let hosts: readonly Host[] = []
  const recording = new Recording({
    diskOf: ({ id }) => `${hosts[id]?.erasures ?? 0}`,
    // Only a rollover has no commands.
    hasClosed: (core, { row, slot }) => core.batchToExecute(row, slot)?.commands.length === 0,
    renumbers: true,
  })
  const onHosts = (created: readonly Host[]) => {
    hosts = created
  }
  await conform(seed, recording, counters, async () => {
    counters.addAll(Object.entries(await simulate(seed, { onHosts })))
  })
  return counters
}

/** A short simulation of whole replicas. Members are absent and change, so that they install and close epochs. */
export function conformSimulation(seed: number): Promise<Counters> {
  const drawn = withChanges(withAbsences(drawOptions(seed, 2000)))
  const faults = drawn.faults.filter(({ kind }) => !UNMODELLED.includes(kind))
  return conformOptions({ ...drawn, faults })
}

/** A simulation in which Redis clients read several keys while others write them. */
export function conformAtomicReads(seed: number): Promise<Counters> {
  return conformOptions({ ...ATOMIC_READS.options, seed })
}

async function conformOptions(options: Options): Promise<Counters> {
  const simulation = new Simulation({ ...options, conforms: true }, engineOf(options.seed))
  const { failure, counters } = await simulation.run()
  if (failure !== null) throw failure
  return counters
}
