import { crash, injected, isolate, type Scenario, scripted } from './scenario.ts'

/** A tick of 500 ms far exceeds the time to commit a claim, which hides an early end of the ticks that seeds draw. */
export const FAST_CLOCK: Scenario = {
  name: 'the clock of one member runs twice as fast while sessions age',
  options: scripted({
    durationMs: 2000,
    sessionTtlMs: 12_000,
    clockRates: [2, 1, 1],
    clients: { count: 3, withSession: 3, opens: true, thinkMs: 100 },
  }),
  reaches: ['ticks of sessions'],
}

export const LONG_STRINGS: Scenario = {
  name: 'clients write long keys and paged strings through an upgrade, a catch-up and a blackout',
  options: scripted({
    durationMs: 5000,
    changes: { backlogLimitBytes: 1000 },
    upgrades: { everyMs: 250, afterMs: 1e9, fromFormat: 13 },
    clients: { operations: 1 },
    strings: { clients: 1, thinkMs: 200, wallOffMs: [], longKeyBytes: 2049 },
    checkpoints: { minBytes: 100, sliceBytes: 1 << 20, bytesPerMs: 1000 },
    faults: [crash(2000, 2, 2200), { atMs: 4800, kind: 'blackout', forMs: 100 }],
  }),
  reaches: [
    'refused: too_large',
    'errors of an older format',
    'upgrades from a format that is not served',
    'writes of long keys',
    'writes beyond 1 MiB',
    'writes of strings rolled back',
    'watched strings changed',
    "epochs entered by a peer's checkpoint",
  ],
}

/** Sessions, TTLs, scripts and the limits of commands. */
export const CLIENTS: readonly Scenario[] = [
  FAST_CLOCK,
  LONG_STRINGS,
  {
    name: 'sessions keep too many results while their requests are repeated',
    options: scripted({
      durationMs: 3000,
      sessions: { bytes: 1000 },
      clients: { count: 6, withSession: 6, window: 8, thinkMs: 50, timeoutMs: 1500 },
      keys: { reads: 0.1 },
      // The peers recover and apply the writes of replica 0, which cannot respond to its clients.
      faults: [
        ...[1, 2].map((from) => ({ atMs: 600, kind: 'cut', from, to: 0, how: 'silent', forMs: 2400 }) as const),
        isolate(750, 0, 2250),
      ],
    }),
    reaches: ['sessions whose results a sweep dropped', 'responses without the result'],
  },
  {
    name: 'sessions have too many requests in flight',
    options: scripted({
      durationMs: 1500,
      sessions: { numbers: 10 },
      clients: { count: 6, withSession: 6, window: 8, thinkMs: 20, timeoutMs: 200, hedge: 0.5 },
      network: { jitterMs: 30, loss: 0.05, ordered: false },
    }),
    reaches: ['sessions cut by a sweep'],
  },
  {
    name: 'there are too many sessions, and the unused ones expire',
    options: scripted({
      durationMs: 2000,
      sessionTtlMs: 1200,
      changes: {},
      sessions: { sessions: 3 },
      clients: { count: 6, withSession: 6, opens: true, thinkMs: 100 },
    }),
    reaches: [
      'sessions opened by a command',
      'sessions expired by a sweep',
      'refused by a closed session',
      'outcomes lost in a sweep',
      'ticks of sessions',
      'sessions that aged',
    ],
  },
  {
    name: 'clients use locks, scripts and users while one replica after the other is cut off',
    options: scripted({
      durationMs: 6000,
      clients: { operations: 1 },
      strings: { clients: 20, thinkMs: 50, wallOffMs: [] },
      network: { jitterMs: 10 },
      faults: [0, 1, 2].map((id) => isolate(1500 + 1500 * id, id, 800)),
    }),
    reaches: [
      'locks taken',
      'locks extended',
      'locks extended again',
      'locks released',
      'scripts done',
      'scripts rolled back',
      'watched keys unchanged',
      'watched keys changed',
      'changes of users',
      'changes of users that came too late',
    ],
  },
  {
    name: 'a clock is slewed and a machine sleeps, after a member was down for minutes',
    options: scripted({
      durationMs: 2000,
      clients: { operations: 1 },
      strings: { clients: 3, thinkMs: 100, wallOffMs: [], absence: { replica: 2, forMs: 120_000 } },
      faults: [
        { atMs: 500, kind: 'slew', replica: 0, rate: 0.05, forMs: 500 },
        { atMs: 1600, kind: 'sleep', replica: 1, forMs: 300 },
      ],
    }),
    reaches: ['minutes without a member', ...injected('slew', 'sleep')],
  },
  {
    name: 'commands on collections exceed every limit',
    options: scripted({
      durationMs: 2000,
      clients: { window: 4, thinkMs: 10, operations: 100 },
      strings: { clients: 10, thinkMs: 20, wallOffMs: [] },
      limits: [
        { maxCommandWorkMs: 0.02, maxCommandMemoryBytes: 8 << 20, maxReplyBytes: 1 << 20 },
        { maxCommandWorkMs: 1, maxCommandMemoryBytes: 4 << 10, maxReplyBytes: 400 },
        { maxCommandWorkMs: 3, maxCommandMemoryBytes: 8 << 20, maxReplyBytes: 100 },
      ].map((commandLimits) => ({ commandLimits, memoryLimitBytes: 5000 })),
    }),
    reaches: [
      ...['work', 'reply', 'growth'].map((reason) => `groups halted: ${reason}`),
      ...['work', 'memory', 'reply', 'growth'].map((resource) => `commands refused: ${resource}`),
    ],
  },
  {
    name: 'the results of a group do not fit into one response',
    options: scripted({
      durationMs: 1500,
      clients: { window: 16, thinkMs: 5, operations: 150 },
      keys: { pools: [3], transactions: 0.3 },
      limits: [
        {
          commandLimits: { maxCommandWorkMs: 0.003, maxCommandMemoryBytes: 1 << 20, maxReplyBytes: 64 },
          memoryLimitBytes: 1e6,
        },
      ],
    }),
    reaches: ['responses with deferred commands'],
  },
]
