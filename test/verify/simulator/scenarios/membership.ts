import { UPGRADED } from '../checks/epochs.ts'
import type { Stage } from '../cluster/replica-run.ts'
import type { Fault } from '../faults/fault-plan.ts'
import { crash, injected, isolate, type Scenario, scripted, sent } from './scenario.ts'

function add(atMs: number): Fault {
  return { atMs, kind: 'change', what: 'add', replica: 0, member: 0, force: false }
}

function remove(atMs: number, member: number, asked = 0): Fault {
  return { atMs, kind: 'change', what: 'remove', replica: asked, member, force: false }
}

/** Hits the first replica that reaches the stage after `atMs`. */
function atStage(atMs: number, stage: Stage, what: (Fault & { kind: 'atStage' })['what']): Fault {
  return { atMs, kind: 'atStage', stage, what, afterMs: 0, forMs: 200 }
}

export const MIXED_BINARIES: Scenario = {
  name: 'clients contend for one key while the members run different binaries',
  options: scripted({
    machine: 'list',
    durationMs: 2000,
    changes: {},
    clients: { count: 6, withSession: 0, thinkMs: 100 },
    keys: { hot: 1, reads: 0 },
    network: { distanceMs: 10 },
    upgrades: { everyMs: 600, afterMs: 1e9 },
  }),
  reaches: ['upgraded binaries'],
}

/** Membership changes, rollovers and upgrades. */
export const MEMBERSHIP: readonly Scenario[] = [
  MIXED_BINARIES,
  {
    name: 'a learner joins, and another one crashes while it fetches the state',
    options: scripted({
      durationMs: 2500,
      changes: {},
      faults: [add(500), atStage(1500, 'fetches', 'crash'), add(1600)],
    }),
    reaches: [
      'epochs closed by the own checkpoint',
      'learners that replicate the state',
      'learners that join with the replicated state',
      'learners that crash while they fetch',
      ...injected('change', 'atStage'),
      ...sent('logAsk', 'logEntry', 'logEnd'),
    ],
  },
  {
    name: 'two removals compete under load',
    options: scripted({
      replicas: 4,
      durationMs: 1200,
      changes: {},
      clients: { count: 8, window: 4, thinkMs: 20 },
      keys: { reads: 0.7 },
      network: { jitterMs: 10 },
      faults: [remove(700, 3), remove(700, 2, 1)],
    }),
    reaches: ['one of two changes at a time is refused', 'void commands carried', 'reads carried'],
  },
  {
    name: 'a removed replica crashes while it leaves',
    options: scripted({ durationMs: 1000, changes: {}, faults: [atStage(0, 'leaves', 'crash'), remove(500, 2)] }),
    reaches: ['removed replicas that start again, and leave'],
  },
  {
    name: 'replicas fail at each step of closing an epoch',
    options: scripted({
      replicas: 5,
      durationMs: 4500,
      changes: {},
      clients: { thinkMs: 200 },
      faults: [
        atStage(0, 'closes', 'crash'),
        remove(500, 4),
        atStage(1500, 'closes', 'fullCheckpoints'),
        remove(1600, 3),
        atStage(3400, 'has closed', 'crash'),
        add(3500),
      ],
    }),
    reaches: [
      'closing checkpoints that a crash interrupts',
      'closing checkpoints that a full disk refuses',
      'crashes between closing and the next epoch',
    ],
  },
  {
    name: 'a replica crashes after a rollover, before it has a checkpoint with the state',
    options: scripted({
      durationMs: 2500,
      changes: { backlogLimitBytes: 1000 },
      clients: { timeoutMs: 200 },
      faults: [crash(500, 2, 2000), atStage(0, 'has closed', 'crash')],
    }),
    reaches: ['restarts that execute the epoch before once more'],
  },
  {
    name: 'two members miss several epochs, and one of them is removed',
    options: scripted({
      replicas: 5,
      durationMs: 3500,
      changes: {},
      clients: { thinkMs: 100, timeoutMs: 200 },
      faults: [
        crash(500, 3, 2500),
        crash(500, 4, 2500),
        remove(1100, 4),
        { atMs: 1500, kind: 'endWrites', forMs: 800 },
      ],
    }),
    reaches: [
      "epochs entered by a peer's checkpoint",
      'epochs jumped over',
      'removed replicas that learn it late',
      'read-only epochs',
      'refused: read_only',
      ...injected('endWrites'),
    ],
  },
  {
    name: 'an epoch rolls over while an isolated member proposes a removal',
    options: scripted({
      replicas: 5,
      durationMs: 3000,
      changes: { backlogLimitBytes: 1000 },
      clients: { timeoutMs: 200 },
      faults: [
        isolate(700, 4, 2000),
        { atMs: 700, kind: 'change', what: 'remove', replica: 4, member: 3, force: true },
      ],
    }),
    reaches: ['rollovers', 'a rollover while another change is proposed'],
  },
  {
    name: 'a member loses its disk, and later changes are made while members are down',
    options: scripted({
      replicas: 5,
      durationMs: 1500,
      changes: { rounds: 4 },
      clients: { thinkMs: 200 },
      faults: [{ atMs: 600, kind: 'loseDisk', replica: 2 }],
    }),
    reaches: [
      'members with lost disks that were replaced',
      'changes that some miss before others crash',
      ...injected('loseDisk'),
    ],
  },
  {
    name: 'an operator upgrades the members, and tries to roll them back',
    options: scripted({
      machine: 'list',
      durationMs: 10_000,
      changes: {},
      clients: { thinkMs: 400 },
      upgrades: { everyMs: 250, afterMs: 1e9, restartsOften: true, interrupts: true },
    }),
    reaches: [
      UPGRADED,
      'upgraded binaries',
      'binaries that roll back',
      'binaries that cannot roll back',
      'binaries that roll back between the two steps',
      ...sent('versionRequired'),
    ],
  },
]
