import type { Mutant } from '../mutant.ts'

function mutant(name: string, source: string, from: string, to: string, test = 'seeds.slow'): Mutant {
  return {
    name: `RawNode: ${name}`,
    patches: [{ file: `core/${source}.ts`, from, to }],
    detector: { by: 'test', file: `core/raw-node/${test}.test.ts` },
  }
}

/** Defects in the rules of protocol.md §9–11 that `RawNode` follows itself. */
export const RAW_NODE: readonly Mutant[] = [
  mutant(
    'a record counts as durable at once',
    'raw-node',
    'this.#onDurable.push(onDurable)',
    'onDurable()',
    'raw-node',
  ),
  mutant(
    'a member speaks before its epoch is durable',
    'raw-node',
    'this.#epochRecord = this.#lastRecord',
    '',
    'raw-node',
  ),
  mutant(
    'commands execute during a snapshot',
    'raw-node',
    'if (!mayChangeState) return',
    'if (!mayChangeState) return epoch.execute()',
    'raw-node',
  ),
  mutant('an install refuses the open proposals', 'raw-node', "close('unknown')", "close('refused')", 'raw-node'),
  mutant('the core acts as without a journal', 'raw-epoch', 'isJournaled: true', 'isJournaled: false'),
  mutant('instances execute after a rollover', 'raw-epoch', 'if (closes) return', 'if (closes)'),
  mutant(
    'a snapshot omits the votes',
    'raw-node',
    'persistSnapshot({ state, parts })',
    "persistSnapshot({ state, parts: parts.filter(({ kind }) => kind !== 'open') })",
  ),
  mutant(
    'the end of an epoch serves its open reads',
    'raw-epoch',
    'this.#options.queue.unshift(...this.#reads)',
    "for (const { request } of this.#reads) this.#options.emit({ type: 'read', request })",
    'raw-node',
  ),
]
