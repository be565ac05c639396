import { strandedWrite } from '../faults/stranded.ts'
import { withRelay } from '../options.ts'
import { crash, injected, isolate, type Scenario, scripted, sent } from './scenario.ts'

/** Faults of processes and of the network. */
export const REPLICATION: readonly Scenario[] = [
  {
    name: 'writes contend for one key on a network that loses and repeats frames',
    options: scripted({
      durationMs: 2500,
      workPerTurn: 1,
      thrifty: 0,
      clients: { window: 2, thinkMs: 20, hedge: 0.2, timeoutMs: 200 },
      keys: { pools: [1] },
      timing: { retryMs: 20, recoverMs: 10, askMs: 10 },
      network: { jitterMs: 10, loss: 0.1, duplicate: 0.1, lostCommit: 0.3, ordered: false, split: true },
    }),
    reaches: [
      'fast',
      'slow',
      'duplicates',
      'frames lost',
      'frames as differences',
      'components > 1',
      'blocked executions',
      'turns that end within a component',
      'reads without the log',
      'reads that waited',
      'reads that waited for an unknown payload',
      'requests sent again',
      'results replayed from a session',
      ...sent('preAccept', 'preAcceptOk', 'accept', 'acceptOk', 'commit', 'tryRecover', 'ask', 'probe', 'probeOk'),
    ],
  },
  {
    name: 'coordinators crash while they propose',
    options: scripted({
      durationMs: 3500,
      keys: { reads: 0.2 },
      faults: [
        { atMs: 500, kind: 'crashSending', replica: 0, messageType: 'commit', afterMs: 0, forMs: 700 },
        { atMs: 1500, kind: 'duel', proposers: [1, 2], silent: [1], afterMs: 1, forMs: 700 },
        crash(2600, 2, 100),
        { atMs: 3000, kind: 'blackout', forMs: 100 },
      ],
    }),
    reaches: [
      'coordinators crashed while sending',
      'recovered',
      'no-ops decided',
      'restarts',
      'instances truncated',
      'min reads',
      'stale reads',
      'stale reads with an age',
      ...injected('crashSending', 'duel', 'crash', 'blackout'),
      ...sent('recover', 'recoverOk', 'validate', 'validateOk'),
    ],
  },
  {
    name: 'replicas are cut off and paused while requests wait',
    options: scripted({
      durationMs: 6000,
      requestTimeoutMs: 500,
      window: 1,
      clients: { count: 9, window: 4, thinkMs: 100, timeoutMs: 700 },
      faults: [
        isolate(500, 0, 1200),
        { atMs: 2000, kind: 'cut', from: 1, to: 2, how: 'silent', forMs: 600 },
        isolate(2800, 1, 400),
        { atMs: 3100, kind: 'pause', replica: 1, forMs: 1600 },
        { atMs: 4800, kind: 'longTurns', replica: 2, turnMs: 600, gapMs: 50, times: 1 },
        { atMs: 5500, kind: 'jump', replica: 0, byMs: 3000 },
        { atMs: 5500, kind: 'clientEnds', client: 0 },
      ],
    }),
    reaches: [
      'reads: timedOut',
      'pauses below the outage threshold',
      'outages after a pause',
      'outcomes unknown',
      'false suspicions',
      'refused: busy',
      'proposed again',
      ...injected('partition', 'cut', 'pause', 'longTurns', 'jump', 'clientEnds'),
    ],
  },
  {
    name: 'links are too slow for the load',
    options: scripted({
      durationMs: 1500,
      clients: { count: 6, window: 16, thinkMs: 0, operations: 60 },
      network: { bytesPerMs: 5, congestedBytes: 1 << 10, mostBufferedBytes: 2 << 10 },
    }),
    reaches: ['links behind', 'links closed by their backlog'],
  },
  {
    name: 'two members return after a long absence, and the senders of their checkpoints crash',
    options: withRelay(scripted({}), true),
    reaches: [
      'checkpoints installed',
      'two senders crashed after installs',
      ...sent('checkpointAsk', 'checkpointChunk', 'notYet', 'truncated', 'nack'),
    ],
  },
  {
    name: 'two members return after a long absence, and must vote at once',
    options: withRelay(scripted({}), false),
    reaches: ['votes of members that lag beyond the reach'],
  },
  {
    name: 'a write is recovered after an interfering one is truncated, and all replicas restart',
    options: strandedWrite(scripted({})),
    reaches: ['decided without knowing what ran everywhere'],
  },
]
