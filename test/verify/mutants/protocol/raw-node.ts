import type { Detector, Mutant } from '../mutant.ts'

const CONFORMANCE: Detector = { by: 'conformance', runs: 'raw-node' }

/** @param by a detector, or the name of a test of `RawNode` */
function mutant(name: string, source: string, from: string, to: string, by: Detector | string = 'seeds.slow'): Mutant {
  return {
    name: `RawNode: ${name}`,
    patches: [{ file: `core/${source}.ts`, from, to }],
    detector: typeof by === 'string' ? { by: 'test', file: `core/raw-node/${by}.test.ts`, isFull: true } : by,
  }
}

/** Defects in the rules of protocol.md §9–11 that `RawNode` follows itself. */
export const RAW_NODE: readonly Mutant[] = [
  mutant(
    'a record counts as durable at once',
    'raw-node',
    'this.#onDurable.push(onDurable)',
    'onDurable()',
    'raw-node.slow',
  ),
  mutant(
    'a member speaks before its epoch is durable',
    'raw-node',
    'this.#epochRecord = this.#lastRecord',
    '',
    'raw-node.slow',
  ),
  mutant(
    'commands execute during a snapshot',
    'raw-node',
    'if (!mayChangeState) return',
    'if (!mayChangeState) return epoch.execute()',
    'raw-node.slow',
  ),
  mutant('an install refuses the open proposals', 'raw-node', "close('unknown')", "close('refused')", 'raw-node.slow'),
  mutant('the core acts as without a journal', 'raw-epoch', 'isJournaled: true', 'isJournaled: false'),
  mutant('a replay executes only at its end', 'raw-epoch', '      this.#executeReplayed()\n', '', CONFORMANCE),
  mutant(
    'a replay executes the commits of its snapshot with the first record',
    'raw-epoch',
    'this.#executeReplayed()\n    for',
    'for',
    CONFORMANCE,
  ),
  mutant('a replay executes after a rollover', 'raw-epoch', 'if (this.isClosed) return', '', 'replay.slow'),
  mutant('instances execute after a rollover', 'raw-epoch', 'if (closes) return', 'if (closes)', CONFORMANCE),
  mutant(
    'a snapshot omits the votes',
    'raw-node',
    'persistSnapshot({ state, parts })',
    "persistSnapshot({ state, parts: parts.filter(({ kind }) => kind !== 'open') })",
  ),
  mutant(
    'the end of an epoch serves its open reads',
    'raw-epoch',
    'this.#options.queue.reads.unshift(...this.#reads)',
    "for (const { request } of this.#reads) this.#options.emit({ type: 'read', request })",
    'raw-node.slow',
  ),
  mutant(
    'a member votes while it rejoins',
    'raw-node',
    'if (isClosed || epoch < this.#firstEpoch) return',
    'if (isClosed) return',
    'rejoin.slow',
  ),
  mutant(
    'a rollover from before the request grants',
    'raw-epoch',
    'new Map(this.rejoiners)',
    'this.rejoiners',
    'rejoin.slow',
  ),
  mutant('a grant for another start counts', 'raw-node', 'if (start === this.#start) this', 'this', 'rejoin.slow'),
  mutant(
    'a snapshot from before the granted epoch counts',
    'raw-node',
    ' && epoch >= this.#firstEpoch ?',
    ' ?',
    'rejoin.slow',
  ),
  mutant('pieces of two snapshots mix', 'raw-transfer', 'if (id !== this.#id)', 'if (this.#id === null)', 'load.slow'),
  mutant('a held proposal is overtaken', 'raw-epoch', 'blocked.count(proposal.footprint, 1)', '', 'raw-node.slow'),
  mutant(
    'a withdrawn instance is refused',
    'raw-epoch',
    'this.core.withdraw(slot)',
    "this.#fail(slot, 'refused')",
    'raw-node.slow',
  ),
]
