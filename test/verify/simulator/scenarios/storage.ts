import { crash, injected, type Scenario, scripted } from './scenario.ts'

export const DEMANDING: Scenario = {
  name: 'a demanding state machine is slow, fails its captures, and is restored',
  options: scripted({
    machine: 'list',
    demands: { absent: [], isOneChunk: false },
    durationMs: 1500,
    checkpoints: { minBytes: 100 },
    faults: [crash(700, 1, 300)],
  }),
  reaches: [
    'batches ended',
    'captures that throw',
    'releases that throw',
    'slow commands',
    'snapshots that throw at their end',
    'states restored',
  ].map((path) => `demanding machine: ${path}`),
}

/** Faults of disks and of data directories. */
export const STORAGE: readonly Scenario[] = [
  {
    name: 'disks are slow, full and corrupt',
    options: scripted({
      durationMs: 3500,
      backups: [{ atMs: 500, replica: 0 }],
      checkpoints: { minBytes: 500 },
      clients: { timeoutMs: 200 },
      faults: [
        { atMs: 500, kind: 'slowDisk', replica: 2, addedMs: 50, forMs: 200 },
        { atMs: 700, kind: 'fullCheckpoints', replica: 1, forMs: 700 },
        { atMs: 1500, kind: 'fullDisk', replica: 0, forMs: 300 },
        { atMs: 2000, kind: 'corruptJournal', replica: 1, torn: false, value: 0.5, bit: 0.5, forMs: 200 },
        { atMs: 2500, kind: 'corruptCheckpoint', replica: 2, forMs: 200 },
        { atMs: 3000, kind: 'corruptCheckpoint', replica: 0, forMs: 200 },
      ],
    }),
    reaches: [
      'backups',
      'checkpoints taken',
      'checkpoints abandoned',
      'checkpoints read',
      'checkpoints found corrupt',
      'stopped: storage',
      'stopped: corrupt',
      ...injected('slowDisk', 'fullCheckpoints', 'fullDisk', 'corruptJournal', 'corruptCheckpoint'),
    ],
  },
  {
    name: 'all replicas crash while they write slow checkpoints',
    options: scripted({
      durationMs: 1200,
      clients: { count: 2 },
      checkpoints: { minBytes: 100, sliceBytes: 1, bytesPerMs: 1 },
      faults: [{ atMs: 1000, kind: 'blackout', forMs: 100 }],
    }),
    reaches: ['checkpoints that a crash interrupts', 'histories searched'],
  },
  DEMANDING,
  {
    name: 'another program fills the disks',
    options: scripted({
      durationMs: 2000,
      space: { nearlyFullBytes: 160_000, fullBytes: 128_000 },
      faults: [100_000, 150_000, 150_000].map((leavesBytes, replica) => ({
        atMs: 500,
        kind: 'shortDisk',
        replica,
        leavesBytes,
        forMs: 1000,
      })),
    }),
    reaches: ['refused: disk_full', 'disks: full', 'disks: space', ...injected('shortDisk')],
  },
  {
    name: 'a disk loses its whole reserve between two checks',
    options: scripted({
      durationMs: 1200,
      faults: [{ atMs: 500, kind: 'shortDisk', replica: 0, leavesBytes: 0, forMs: 500 }],
    }),
    reaches: ['disks: journal writes retried'],
  },
  {
    name: 'replicas start on an empty directory, on copies, and from another cluster',
    options: scripted({
      durationMs: 7000,
      clients: { thinkMs: 400 },
      faults: [
        { atMs: 500, kind: 'foreign', replica: 0, forMs: 500 },
        { atMs: 500, kind: 'amnesia', replica: 1, forMs: 1000 },
        crash(1800, 2, 20),
        crash(2200, 2, 20),
        crash(2600, 2, 20),
        { atMs: 3200, kind: 'copyBack', replica: 2, forMs: 800 },
        { atMs: 4500, kind: 'copyBeside', replica: 0, forMs: 800 },
      ],
    }),
    reaches: [
      'foreign replicas refused',
      'copies refused',
      'copies beside a process',
      'stopped: refused_by_peers',
      ...injected('foreign', 'amnesia', 'copyBack', 'copyBeside'),
    ],
  },
  {
    name: 'a disk is lost during the bootstrap, and peers meet both directories',
    options: scripted({
      durationMs: 2500,
      firstStarts: [0, 0, 600],
      faults: [crash(400, 0, 600), { atMs: 500, kind: 'amnesia', replica: 1, forMs: 1500 }],
    }),
    reaches: ['bootstraps delayed', 'amnesiacs before the bootstrap', 'bootstraps that never complete'],
  },
]
