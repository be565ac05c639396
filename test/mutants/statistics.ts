import type { Mutant } from './mutant.ts'

function mutant(name: string, test: string, file: string, from: string, to: string): Mutant {
  const hunter = { by: 'test', file: `server/redis/${test}.test.ts` } as const
  return { name: `statistics: ${name}`, patches: [{ file, from, to }], hunter }
}

/** Defects in `INFO`, `SLOWLOG` and the commands that reach the clients of all replicas. */
export const STATISTICS: readonly Mutant[] = [
  mutant(
    'the profiles of a resend replace earlier ones',
    'statistics.slow',
    'consensus/node/clients/writes/batch-queue.ts',
    'all[first + at]',
    'all[at]',
  ),
  mutant(
    'counting a hit charges the meter',
    'statistics.slow',
    'store/commands/apply.ts',
    'meter.unmetered(() => {',
    ';[0].forEach(() => {',
  ),
  mutant('the slow log has passwords', 'statistics.slow', 'server/redis/state/slow-log.ts', 'at < visible', 'true'),
  mutant(
    'a removed TTL is still counted',
    'statistics.slow',
    'store/keyspace/records/records.ts',
    'this.#countExpiry(record, this.expiries.at(position), -1)',
    '',
  ),
  mutant(
    'a queued command counts as rejected',
    'statistics.slow',
    'server/redis/planning/execute.ts',
    'pending.command = null',
    '',
  ),
  mutant('replicas use the same client IDs', 'clients.slow', 'server/redis/admin/clients.ts', '(replica.id ?? 0)', '0'),
  mutant('members use the same query IDs', 'notices', 'server/redis/pubsub/notices.ts', '{this.#replica.id}.', '{9}.'),
]
