import type { Patch } from '../../../support/patches.ts'
import type { Mutant } from '../mutant.ts'

function costly(name: string, patch: Patch): Mutant {
  return {
    name: `cost: ${name}`,
    patches: [patch],
    detector: { by: 'test', file: 'verify/simulator/cost/cost.slow.test.ts' },
  }
}

function missteered(name: string, from: string, to: string): Mutant {
  return {
    name: `cost: the choice of the target ignores ${name}`,
    patches: [{ file: 'consensus/node/clients/writes/conflicts/forwarding-cost.ts', from, to }],
    detector: { by: 'test', file: 'verify/simulator/cost/degraded.slow.test.ts' },
  }
}

/** Defects that change no result, but cost round trips or journal bytes. */
export const COST: readonly Mutant[] = [
  costly('pops do not overlap with other commands', {
    file: 'server/redis/commands/data.ts',
    from: 'isPop: definition.pops !== null,',
    to: 'isPop: definition.pops !== null, isAlone: definition.pops !== null,',
  }),
  costly('each call of a script writes its text to the journal', {
    file: 'server/redis/commands/scripts.ts',
    from: 'script.isKept = true',
    to: '',
  }),
  costly('a hash tag is not learned from an argument', {
    file: 'store/scripting/script-scopes.ts',
    from: 'const FORMS = 2',
    to: 'const FORMS = 1',
  }),
  costly('the library has one group in flight', {
    file: 'client/connection/stream.ts',
    from: 'const group = this.groups[this.#sent]',
    to: 'const group = this.#sent > 0 ? undefined : this.groups[0]',
  }),
  costly('only two ordered embedded calls are in flight', {
    file: 'consensus/node/call-queue.ts',
    from: 'this.#stream === null ||',
    to: 'this.#stream === null || this.#unsettled > 1 ||',
  }),
  missteered('a slow disk', '2 * writeMs + lateMs', 'lateMs'),
  missteered('a slow process', '2 * writeMs + lateMs', '2 * writeMs'),
  missteered('lost links', 'const UNLINKED_MS = 1000', 'const UNLINKED_MS = 0'),
  missteered('flapping links', 'const FIRST_BACKOFF_MS = 4000', 'const FIRST_BACKOFF_MS = 0'),
]
