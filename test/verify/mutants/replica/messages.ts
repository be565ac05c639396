import type { Mutant } from '../mutant.ts'

const DELIVERIES = 'server/redis/pubsub/deliveries.ts'
const COUNTS = 'server/redis/pubsub/cluster-counts.ts'
const ORDER = { by: 'test', file: 'server/redis/pubsub/order.slow.test.ts' } as const
const COUNTED = { by: 'test', file: 'server/redis/pubsub/counts.slow.test.ts' } as const
const SIMULATOR = { by: 'simulator', variant: 'messages' } as const

function mutant(name: string, file: string, from: string, to: string, detector: Mutant['detector']): Mutant {
  return { name: `pub/sub: ${name}`, patches: [{ file, from, to }], detector }
}

/** Defects that lose, repeat, reorder or miscount pub/sub messages. */
export const PUBSUB: readonly Mutant[] = [
  mutant(
    'a plain message overtakes a logged one',
    DELIVERIES,
    'if (instance === null) return',
    'if (true) return',
    ORDER,
  ),
  mutant(
    'a logged message overtakes a plain one',
    DELIVERIES,
    '= after !== null &&',
    '= false && after !== null &&',
    ORDER,
  ),
  mutant(
    'a script names too early a notice',
    'server/redis/planning/call.ts',
    'session.unsent !== null &&',
    'false &&',
    ORDER,
  ),
  mutant(
    'a message is in no lane',
    'store/commands/operations.ts',
    'orderOf(lane)',
    'orderOf(Math.random() * 2 ** 31)',
    ORDER,
  ),
  mutant(
    'a message before a write is dropped',
    'server/redis/connection/pipeline.ts',
    'if (hasWrites) for',
    'if (false) for',
    ORDER,
  ),
  mutant('a replay delivers again', DELIVERIES, 'if (this.isLive && instance', 'if (instance', SIMULATOR),
  mutant(
    'a checkpoint skips messages in silence',
    'store/keyspace/keyspace.ts',
    'listener.skipped()',
    'void listener',
    SIMULATOR,
  ),
  {
    name: 'pub/sub: a cut link ends the counts',
    // Either end of the link can ask for the sign of life.
    patches: [COUNTS, 'server/redis/pubsub/silent-members.ts'].map((file) => ({
      file,
      from: 'this.#notices.askForAddresses()',
      to: 'void 0',
    })),
    detector: COUNTED,
  },
  mutant('a silent member still counts', COUNTS, 'if (silentMs > OUTAGE_SILENCE_MS) continue', '', COUNTED),
  mutant(
    'every script needs its counts',
    'server/redis/script-runner.ts',
    'if (!run.usesReply)',
    'if (false)',
    COUNTED,
  ),
]
