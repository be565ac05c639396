import type { Fault } from '../faults/fault-plan.ts'
import { crash, type Scenario, type Script, scripted } from './scenario.ts'

/** Replica 2 is down for so long that it needs a checkpoint, and clients keep writing while it loads one. */
function afterAbsence(durationMs: number, faults: readonly Fault[], script: Script = {}) {
  return scripted({
    durationMs,
    loadMs: 200,
    clients: { thinkMs: 100, operations: 100 },
    checkpoints: { minBytes: 100, sliceBytes: 1 << 20, bytesPerMs: 1000, longFactor: 0 },
    faults: [crash(500, 2, 1200), ...faults],
    ...script,
  })
}

function atLoad(what: (Fault & { kind: 'atStage' })['what'], afterMs: number, forMs: number): Fault {
  return { atMs: 0, kind: 'atStage', stage: 'loads', what, afterMs, forMs }
}

/** Faults while a replica has released its state, and loads the checkpoint of a peer. */
export const LOADS: readonly Scenario[] = [
  {
    name: 'a replica crashes while it loads a checkpoint',
    options: afterAbsence(3500, [atLoad('crash', 150, 50)]),
    reaches: ['states released', 'loads that a crash interrupts', 'checkpoints installed'],
  },
  {
    name: 'a checkpoint fails to load, and the next one succeeds',
    options: afterAbsence(4000, [atLoad('failLoads', 0, 300)]),
    reaches: ['loads that fail', 'loads that succeed after a failed one'],
  },
  {
    name: 'checkpoints fail to load until the others are in the next epoch',
    options: afterAbsence(
      5000,
      [atLoad('failLoads', 0, 5000), { atMs: 3500, kind: 'change', what: 'add', replica: 0, member: 0, force: false }],
      { changes: {} },
    ),
    reaches: ['stopped: an abandoned load', "epochs entered by a peer's checkpoint"],
  },
]
