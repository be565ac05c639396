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

const add = (atMs: number): Fault => ({ atMs, kind: 'change', what: 'add', replica: 0, member: 0, force: false })

/** Faults while a replica has released its state, and loads the checkpoint of a peer. */
export const LOADS = {
  crashedLoad: {
    name: 'a replica crashes while it loads a checkpoint',
    options: afterAbsence(3500, [atLoad('crash', 150, 50)]),
    reaches: ['states released', 'loads that a crash interrupts', 'checkpoints installed'],
  },
  failedLoad: {
    name: 'a checkpoint fails to load, and the next one succeeds',
    options: afterAbsence(4000, [atLoad('failLoads', 0, 300)]),
    reaches: ['loads that fail', 'loads that succeed after a failed one'],
  },
  abandonedLoad: {
    name: 'checkpoints fail to load until the others are in the next epoch',
    options: afterAbsence(5000, [atLoad('failLoads', 0, 5000), add(3500)], { changes: {} }),
    reaches: ['stopped: an abandoned load', "epochs entered by a peer's checkpoint"],
  },
  otherLoads: {
    name: 'a load fails on a learner, and on a member that follows into the next epoch',
    options: scripted({
      durationMs: 3000,
      loadMs: 30,
      changes: {},
      clients: { thinkMs: 200 },
      faults: [
        atLoad('failLoads', 0, 100),
        crash(400, 2, 1600),
        add(500),
        { ...atLoad('failLoads', 0, 100), atMs: 2000 },
      ],
    }),
    reaches: ['loads that succeed after a failed one', 'learners that replicate the state', 'stopped: a failed load'],
  },
} satisfies Record<string, Scenario>
