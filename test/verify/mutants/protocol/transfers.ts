import type { Patch } from '../../../support/patches.ts'
import type { Detector, Mutant } from '../mutant.ts'

const TRANSFERS_FILE = 'consensus/node/member/transfers.ts'
const LIVENESS_FILE = 'core/protocol/liveness.ts'

const SLOW_LINKS: Detector = { by: 'test', file: 'verify/simulator/cost/large-values.slow.test.ts', isFull: true }
const EARLY_FOOTPRINTS: Detector = { by: 'test', file: 'core/protocol/large-batches.test.ts' }

function mutant(name: string, patch: Patch, detector = SLOW_LINKS): Mutant {
  return { name, patches: [patch], detector }
}

/** The rules for large batches. */
export const TRANSFERS: readonly Mutant[] = [
  mutant('transfer: large batches use the main connection', {
    file: TRANSFERS_FILE,
    from: 'batchBytes(message.batch) > this.#largeBytes',
    to: 'false',
  }),
  mutant('transfer: each retry carries the batch', {
    file: TRANSFERS_FILE,
    from: 'isLarge ? withoutBatch(message as BatchMessage) : message',
    to: 'message',
  }),
  mutant(
    'transfer: a missing batch is never sent again',
    { file: TRANSFERS_FILE, from: 'if (isCurrent) this.#remember(from, message, false)', to: '' },
    { by: 'test', file: 'consensus/node/member/transfers.test.ts' },
  ),
  mutant('transfer: a batch on its way is requested from a third member', {
    file: LIVENESS_FILE,
    from: 'isFetched || context.peers.isTransferring(row.row, row.committedPrefix + 1)',
    to: 'false',
  }),
  mutant('transfer: an instance is recovered while its batch is on its way', {
    file: LIVENESS_FILE,
    from: 'context.peers.isTransferring(instance.row, instance.slot)',
    to: 'false',
  }),
  mutant('transfer: no footprint is sent ahead', {
    file: TRANSFERS_FILE,
    from: 'if (receiver === to) this.#sendFootprint(to, transfer)',
    to: '',
  }),
  mutant(
    'transfer: a restart loses an early footprint',
    {
      file: 'core/protocol/snapshot.ts',
      from: 'context.engine.enter(record.row, record.slot, record.footprint)',
      to: 'return',
    },
    EARLY_FOOTPRINTS,
  ),
  mutant(
    'transfer: an early footprint is skipped whatever its keys',
    {
      file: 'core/protocol/core.ts',
      from: '    this.engine.enter(row, slot, footprint)\n',
      to: '    this.engine.enter(row, slot, Uint32Array.of(0))\n',
    },
    EARLY_FOOTPRINTS,
  ),
  mutant('transfer: a stream is reused at once after a large group', {
    file: 'consensus/node/clients/writes/groups/stream-pool.ts',
    from: 'if (bytes > LARGE_BATCH_BYTES) this.#largeChains.add(chain)',
    to: '',
  }),
  mutant('transfer: large writes fill the queue of their replica', {
    file: 'consensus/node/clients/writes/proposer.ts',
    from: 'this.large.proposed(queued)',
    to: 'void 0',
  }),
]
