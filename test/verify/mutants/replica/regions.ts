import type { Patch } from '../../../support/patches.ts'
import type { Mutant, Variant } from '../mutant.ts'

const CHAINS = 'consensus/execution/chains.ts'

function simulated(name: string, variant: Variant, patch: Patch): Mutant {
  return { name, patches: [patch], detector: { by: 'simulator', variant } }
}

function tested(name: string, file: string, patch: Patch): Mutant {
  return { name, patches: [patch], detector: { by: 'test', file } }
}

/** Defects of forwarding, and of the chains that order forwarded batches. */
export const REGIONS: readonly Mutant[] = [
  simulated('regions: a forwarded batch is applied twice', 'regions', {
    file: 'consensus/execution/batch-execution.ts',
    from: "    return position === 'next'\n",
    to: "    return position === 'next' || position === 'past'\n",
  }),
  simulated('regions: a forwarded batch is overtaken by its successor', 'regions', {
    file: 'consensus/node/clients/writes/conflicts/forwarder.ts',
    from: 'after: (oldest?.number ?? number) - 1',
    to: 'after: number - 1',
  }),
  tested('regions: a copy is applied after its chain has expired', 'consensus/execution/chains.test.ts', {
    file: CHAINS,
    from: "isStale ? 'closed' : ",
    to: '',
  }),
  tested('regions: a write overtakes a forwarded one', 'consensus/node/clients/writes/regions.slow.test.ts', {
    file: 'consensus/node/clients/writes/conflicts/held-batches.ts',
    from: 'const forwarded = [this.#keys.steered, forwarder.keys]',
    to: 'const forwarded = [this.#keys.steered]',
  }),
]
