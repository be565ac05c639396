import type { Patch } from '../../../support/patches.ts'
import type { Mutant } from '../mutant.ts'

function simulated(what: string, patch: Patch): Mutant {
  return { name: `long strings: ${what}`, patches: [patch], detector: { by: 'simulator', scenario: 'longStrings' } }
}

/** Defects of long keys and paged strings, which the simulator's workload for them must find. */
export const LONG_STRINGS: readonly Mutant[] = [
  simulated('a record keeps 11 bits of the length of its key', {
    file: 'store/keyspace/records/records.ts',
    from: 'const KEY_LENGTH_MASK = 0x3fff',
    to: 'const KEY_LENGTH_MASK = 0x7ff',
  }),
  simulated('a write clears the rest of its page', {
    file: 'store/keyspace/paged-string.ts',
    from: 'else newPage.set(present)',
    to: 'else newPage.fill(0)',
  }),
  simulated('a rollback keeps the pages', {
    file: 'store/keyspace/collection.ts',
    from: 'wasLarge ? this.#keyspace.undo : null',
    to: "wasLarge && this.type !== 'string' ? this.#keyspace.undo : null",
  }),
  simulated('the store follows the format of the binary', {
    file: 'store/key-value/machine.ts',
    from: 'keyspace.format = formatOf(format)',
    to: 'keyspace.format = LATEST_FORMAT',
  }),
]
