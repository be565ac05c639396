import type { Patch } from '../../../support/patches.ts'
import type { STREAMS } from '../../simulator/scenarios/streams.ts'
import type { Mutant } from '../mutant.ts'

const RULES = 'consensus/execution/streams.ts'
const EXECUTION = 'consensus/execution/batch-execution.ts'
const RESENDS = 'consensus/node/clients/writes/groups/resends.ts'
const PORT = 'server/redis/connection/pipeline.ts'

const RESENDS_TEST = 'consensus/node/clients/writes/resends.slow.test.ts'

function simulated(name: string, scenario: keyof typeof STREAMS, ...patches: Patch[]): Mutant {
  return { name, patches, detector: { by: 'simulator', scenario } }
}

function tested(name: string, file: string, patch: Patch): Mutant {
  return { name, patches: [patch], detector: { by: 'test', file } }
}

/** Defects of the order of one client's commands. */
export const STREAM_RULES: readonly Mutant[] = [
  simulated('stream: a command of a session runs early', 'halts', {
    file: RULES,
    from: 'session.isUsed(group.first - 1)',
    to: 'true',
  }),
  simulated('stream: a command of a pooled stream runs early', 'halts', {
    file: RULES,
    from: "position === 'early' ? NOT_NEXT",
    to: "position === 'early' ? null",
  }),
  simulated('stream: a halted command uses up its number', 'halts', {
    file: EXECUTION,
    from: 'if (this.#halt === null) this.#completed++',
    to: 'if (this.#halt !== NOT_NEXT) this.#completed++',
  }),
  simulated('stream: a read does not interfere with its session', 'timeouts', {
    file: 'consensus/node/clients/writes/batches/batching.ts',
    from: "stream === 'session' && writeCommands === 0",
    to: 'false',
  }),
  simulated('stream: a replica abandons the numbers before a resend', 'halts', {
    file: 'consensus/node/clients/writes/groups/remainder.ts',
    from: 'acknowledged: upTo',
    to: 'acknowledged: first - 1',
  }),
  simulated('stream: only the responding replica charges a read', 'halts', {
    file: EXECUTION,
    from: 'account.reserveRead(needed)',
    to: 'account.reserveRead(this.#results === null ? 0 : needed)',
  }),
  simulated(
    'stream: a replica resends a group that is in flight',
    'halts',
    {
      file: RESENDS,
      from: 'stream.entries[stream.sent]?.isParked === true',
      // Without the credit as a bound, the same part would be resent for ever.
      to: 'stream.entries[stream.sent]?.[stream.credit.bytes > 0 ? "remainder" : "isParked"]',
    },
    // The accounts stay correct, so that the simulator has to find the effect on clients.
    { file: RESENDS, from: '\n    this.#unpark(entry)', to: '\n    if (entry.isParked) this.#unpark(entry)' },
  ),
  tested('stream: the library renumbers a command that may have run', 'client/stream.test.ts', {
    file: 'client/connection/stream.ts',
    from: 'if (end >= this.#unusedFrom) group.first = end',
    to: 'if (end > 0) group.first = end',
  }),
  simulated('stream: a command that may have run moves to a new session', 'expiries', {
    file: 'client/connection/pipeline.ts',
    from: 'this.#options.session === true && !mayBeApplied',
    to: 'this.#options.session === true',
  }),
  simulated('stream: a follow-up is resent behind later commands', 'halts', {
    file: PORT,
    from: '    this.#recallAll()\n    this.pending.prepend(group, true, plans)\n',
    to: '    this.pending.prepend(group, true, plans)\n    this.#recallAll()\n',
  }),
  simulated('stream: a write overtakes a read-only script that is sent again', 'halts', {
    file: PORT,
    from: ' || this.#isHeld(group)',
    to: '',
  }),
  tested('stream: the port accepts a write behind an unknown one', 'server/redis/connection/pipeline.slow.test.ts', {
    file: PORT,
    from: 'group.writes && this.#unsettled > 0',
    to: 'false',
  }),
  tested('stream: a stream in use returns to the pool', 'consensus/node/clients/writes/stream-pool.test.ts', {
    file: 'consensus/node/clients/writes/groups/stream-pool.ts',
    from: 'this.#isClosing = this.#unsettled > 0',
    to: 'this.#isClosing = false',
  }),
  tested('stream: resends cost no credit', RESENDS_TEST, {
    file: 'consensus/node/base/resend-credit.ts',
    from: 'Math.max(this.bytes - bytes, 0)',
    to: 'MAX_BYTES',
  }),
  simulated('stream: overlapping quorum reads take effect in any order', 'reads', {
    file: PORT,
    from: 'response.precedesLaterReads !== true',
    to: 'false',
  }),
  simulated('stream: a write overtakes an open quorum read', 'timeouts', {
    file: PORT,
    from: 'this.#stream !== null && this.#hasQuorumReads',
    to: 'false',
  }),
]
