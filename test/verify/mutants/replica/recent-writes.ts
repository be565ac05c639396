import type { Detector, Mutant } from '../mutant.ts'

const KEYSPACE = 'store/keyspace/keyspace.ts'
const RECENT = 'store/keyspace/recent-writes.ts'
const CONDITION = 'store/key-value/watch-condition.ts'

const SIMULATOR: Detector = { by: 'simulator', variant: 'transactions' }
const STORE: Detector = { by: 'test', file: 'store/keyspace/recent-writes.test.ts' }
const RACES: Detector = { by: 'test', file: 'server/redis/commands/watch-races.slow.test.ts' }

function mutant(name: string, detector: Detector, file: string, from: string, to: string): Mutant {
  return { name: `recent writes: ${name}`, patches: [{ file, from, to }], detector }
}

/** Defects that let `EXEC` miss a write of a watched key, or abort without one. */
export const RECENT_WRITES: readonly Mutant[] = [
  mutant('EXEC compares only values', SIMULATOR, 'server/redis/planning/plan.ts', ', plan.watchId)', ')'),
  mutant(
    'a change in an attempt is not noted',
    SIMULATOR,
    'store/keyspace/listeners.ts',
    'if (isNotified) keyspace.recent',
    'if (false) keyspace.recent',
  ),
  mutant(
    'a learner gets no slots',
    { by: 'simulator', scenario: 'watchAndLearner' },
    'consensus/node/epochs/learner-feed.ts',
    '? entry.slot : 0',
    '? 0 : 0',
  ),
  mutant('a view below the horizon is evaluated', STORE, RECENT, 'slot > (prefix[proposer] as number))', 'false)'),
  mutant(
    'a plain put is not noted',
    STORE,
    KEYSPACE,
    'if (isLogged) return\n    this.recent.note(bytes, start, end)',
    'if (isLogged) return',
  ),
  mutant(
    'a plain deletion is not noted',
    STORE,
    KEYSPACE,
    'expiredKeys++\n    this.recent.note(bytes, start, end)',
    'expiredKeys++',
  ),
  mutant(
    'a deletion from a collection is not noted',
    STORE,
    'store/keyspace/collection-records.ts',
    'if (change === null && !isQuiet)',
    'if (false)',
  ),
  mutant('a renewal is not noted', STORE, KEYSPACE, 'present, present, true)', 'present, present, false)'),
  mutant('a key that is created expired is not noted', STORE, KEYSPACE, 'this.recent.note(copy, 0, copy.length)', ''),
  mutant(
    'a change of a large collection is not noted',
    STORE,
    'store/keyspace/collection-records.ts',
    '!this.#isQuiet)',
    'false)',
  ),
  mutant(
    'a change of a small collection is not noted',
    STORE,
    'store/keyspace/collection-records.ts',
    'record, !isQuiet)',
    'record, false)',
  ),
  mutant(
    'a merged change is not noted',
    STORE,
    'store/keyspace/changes.ts',
    'first.isNotified ||= second.isNotified',
    '',
  ),
  mutant(
    'a checkpoint omits them',
    STORE,
    'store/key-value/bookkeeping.ts',
    'recent.isEmpty ? null : recent.snapshot()',
    'null',
  ),
  mutant(
    'a partly executed instance is in the view',
    STORE,
    RECENT,
    ' || executed?.has(proposer, entry.slot) === false',
    '',
  ),
  mutant('the stamp ignores the local watches', STORE, CONDITION, '? CHANGED : writers', '? writers : writers'),
  mutant('a view of the previous epoch is evaluated', RACES, RECENT, 'epoch < this.#epoch || ', ''),
  mutant(
    'later commands overtake an EXEC that is sent again',
    RACES,
    'store/key-value/transaction.ts',
    ' && !result.isRead) result.halt()',
    ' && false) result.halt()',
  ),
  mutant(
    'a write overtakes a read-only EXEC that is sent again',
    RACES,
    'server/redis/commands/transactions.ts',
    '(onlyReads && watchId !== undefined) || ',
    '',
  ),
  mutant(
    'a trim is not ordered with EXEC',
    RACES,
    'store/commands/operations.ts',
    'keys?.readNamespace(WRITES_KEY, 0, WRITES_KEY.length)',
    '',
  ),
]
