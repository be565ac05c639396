import type { Mutant } from '../mutant.ts'

const READS = 'core/protocol/reads.ts'

const NODE_READS = 'consensus/node/clients/reads/reads.ts'

const MULTI_KEY_TESTS = { by: 'test', file: 'server/redis/connection/multi-key-reads.slow.test.ts' } as const

const UNCHECKED = {
  file: NODE_READS,
  from: ' && this.#member.core?.countUnwritten(reads, orderedSince as Vector) === reads.length',
  to: '',
}

/** Defects of reads without the log (protocol.md §7). */
export const READ_MUTANTS: readonly Mutant[] = [
  {
    name: 'a quorum read counts one response too few',
    patches: [
      {
        file: READS,
        from: '  return countVotes(responded) >= context.quorums.slow\n',
        to: '  return countVotes(responded) >= context.quorums.slow - 1\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --reads 1' },
  },
  {
    name: 'a reader counts itself, and leaves its own index out',
    patches: [
      {
        file: READS,
        from: '    writers: writersBeyond(context, keys, executed),\n    floor',
        to: '    writers: [],\n    floor',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --reads 1' },
  },
  {
    name: 'the number of a probe is reused',
    patches: [
      {
        file: READS,
        from: '  const number = ++context.reads.number\n',
        to: '  const number = 1\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --reads 2' },
  },
  {
    name: 'a probe does not name its start',
    patches: [
      {
        file: READS,
        from: 'message.start === context.options.start ? context.reads.probes.get(message.number) : undefined',
        to: 'context.reads.probes.get(message.number)',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --restarts 1 --reads 2' },
  },
  {
    name: 'a read waits only for the writes that it knows',
    patches: [
      {
        file: READS,
        from: '  if (instance === undefined) return false\n',
        to: '  if (instance === undefined) return true\n',
      },
      {
        file: READS,
        from: '  if (!instance.isIndexed || read.everything) return false\n',
        to: '  if (!instance.isIndexed) return true\n  if (read.everything) return false\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --reads 1' },
  },
  {
    name: 'a read waits for the highest slot of each row only',
    patches: [
      {
        file: READS,
        from: 'Math.max(waiting.slot, executed + 1)',
        to: 'Math.max(waiting.slot, executed + 1, last)',
      },
    ],
    detector: { by: 'conformance', runs: 'relay' },
  },
  {
    name: 'a read does not wait for the execution of what is committed',
    patches: [
      {
        file: READS,
        from: '  if (instance.committed && instance.command === CommandKind.noop) return true\n  if (!instance',
        to: '  if (instance.committed) return true\n  if (!instance',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a read takes every known payload for one of another key',
    patches: [
      {
        file: READS,
        from: '  return beyond || !writes(',
        to: '  return instance.isIndexed || !writes(',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --reads 1' },
  },
  {
    name: 'a replica does not name what it has executed itself',
    patches: [
      {
        file: READS,
        from: '  const writers = writersBeyond(context, keys, executed)\n  context.sendNow',
        to:
          '  const writers = writersBeyond(context, keys, union(context.executed.vector, executed))\n' +
          '  context.sendNow',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --reads 1' },
  },
  {
    name: 'a replica names committed writes only',
    patches: [
      {
        file: READS,
        from: '    writers.push({ key, row, slot })\n',
        to: '    if (context.find(row, slot)?.committed) writers.push({ key, row, slot })\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --reads 1' },
  },
  {
    name: 'a replica that was restarted names only what it has journaled since',
    patches: [
      {
        file: READS,
        from: '    writers.push({ key, row, slot })\n',
        to: '    if (context.find(row, slot)?.gate) writers.push({ key, row, slot })\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 0 --restarts 1 --reads 1' },
  },
  {
    name: 'a read that arrives after a probe was sent is served by it',
    patches: [
      {
        file: NODE_READS,
        from: 'known !== undefined && known.turn === this.#turn && known.lo',
        to: 'known !== undefined && !known.done && known.lo',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a group of reads is served when its first read completes',
    patches: [
      {
        file: 'consensus/node/clients/reads/read-groups.ts',
        from: 'if (--group.left === 0 && group.open)',
        to: 'if (--group.left >= 0 && group.open)',
      },
    ],
    detector: { by: 'test', file: 'consensus/node/clients/reads/reads.test.ts' },
  },
  {
    name: 'a read of several keys probes only the first',
    patches: [
      {
        file: 'core/engine/footprint.ts',
        from: '    if (this.#namespaceAt < 0) {\n      for',
        to: '    if (words > 2) {} else if (this.#namespaceAt < 0) {\n      for',
      },
    ],
    detector: { by: 'simulator', variant: 'atomic' },
  },
  {
    name: 'a read of several keys is not checked',
    patches: [UNCHECKED],
    detector: { by: 'simulator', variant: 'atomic' },
  },
  {
    name: 'conformance: a read of several keys is not checked',
    patches: [UNCHECKED],
    detector: { by: 'conformance', runs: 'atomic' },
  },
  {
    name: 'a read of several keys overlooks a half-applied batch',
    patches: [
      {
        file: READS,
        from: 'at += 3) written.add(found[at] as number)\n',
        to: `at += 3) {
          const row = found[at + 1]
          if (context.executed.prefix(row) > executed[row] || context.executed.beyond(row).length > 0)
            written.add(found[at])
        }
        if (written.size === 0) return reads.length\n`,
      },
    ],
    detector: { by: 'conformance', runs: 'atomic' },
  },
  {
    name: 'a read of several keys overlooks a truncated writer',
    patches: [{ file: READS, from: 'truncated > (executed[row] as number))) return 0', to: 'false)) return 0' }],
    detector: { by: 'conformance', runs: 'atomic' },
  },
  {
    name: 'a read of several keys overlooks their namespaces',
    patches: [
      {
        file: NODE_READS,
        from: '#footprint = new FootprintBuilder()',
        to: '#footprint = Object.assign(new FootprintBuilder(), { readNamespace() {} })',
      },
    ],
    detector: { by: 'simulator', variant: 'atomic' },
  },
  {
    name: 'a read of several keys is served from the current state',
    patches: [
      UNCHECKED,
      { file: NODE_READS, from: 'return !this.#hotKeys', to: 'return true || !this.#hotKeys' },
      {
        file: NODE_READS,
        from: 'group.isMultiKey = this.#isMultiKey\n',
        to: 'if ((group.isMultiKey = this.#isMultiKey)) upTo = executed.vector\n',
      },
    ],
    detector: MULTI_KEY_TESTS,
  },
  {
    name: 'the first attempt of a blocking XREAD reads the local state',
    patches: [
      {
        file: 'server/redis/commands/blocking.ts',
        from: '!session.isDismissed ? this.#attempting :',
        to: '!session.isDismissed ? { ...this.#attempting, isLocal: this.#attempt.reads } :',
      },
    ],
    detector: { by: 'simulator', variant: 'atomic' },
  },
  {
    name: 'a read of several keys is lost when the epoch ends',
    patches: [
      {
        file: NODE_READS,
        from: 'return [...this.#keys.groups].map(',
        to: 'return [...this.#keys.groups].filter(({ isMultiKey }) => !isMultiKey).map(',
      },
    ],
    detector: MULTI_KEY_TESTS,
  },
  {
    name: 'a read of several keys bypasses the log across regions',
    patches: [
      { file: NODE_READS, from: 'upTo !== null || core?.peers.floorMs === 0', to: 'true' },
      { file: 'server/redis/commands/data.ts', from: 'needsLog: keys.length > 1', to: 'needsLog: false' },
    ],
    detector: MULTI_KEY_TESTS,
  },
  {
    name: 'a read of several keys bypasses the log whatever it costs',
    patches: [{ file: NODE_READS, from: 'MAX_COMMAND_WORK = 2 * WORK_PER_MS', to: 'MAX_COMMAND_WORK = Infinity' }],
    detector: MULTI_KEY_TESTS,
  },
  {
    name: 'ordered reads overlook a write of their namespace',
    patches: [{ file: READS, from: ' || written.has(namespace))', to: ')' }],
    detector: { by: 'test', file: 'core/protocol/reads/namespace-reads.test.ts' },
  },
  {
    name: 'a min read is served from the current state',
    patches: [
      {
        file: 'core/protocol/core.ts',
        from: 'settle(this, read, upTo)',
        to: 'if (upTo.length > 0) this.markReadReady(read)',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a min read of several keys is served from the current state',
    patches: [
      {
        file: NODE_READS,
        from: 'group.mayLag = upTo !== null\n',
        to: 'if ((group.mayLag = upTo !== null) && group.isMultiKey && core) upTo = core.executed.vector\n',
      },
    ],
    detector: { by: 'test', file: 'consensus/node/library/local-calls.slow.test.ts' },
  },
  {
    name: 'a feed continues from a position of another history',
    patches: [
      {
        file: 'client/watches/feed.ts',
        from: 'previous !== (page.at(-1)?.position ?? position)',
        to: 'entry.seq !== next + page.length',
      },
    ],
    detector: { by: 'test', file: 'client/feed.slow.test.ts' },
  },
  {
    name: 'a token leaves out what has executed after a gap',
    patches: [
      {
        file: 'core/protocol/executed.ts',
        from: 'if (slot > highest) highest = slot\n',
        to: 'if (slot < 0) highest = slot\n',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/truncation/executed.test.ts' },
  },
  {
    name: 'the age of a stale read counts from the last check, finished or not',
    patches: [
      {
        file: 'consensus/node/clients/reads/freshness.ts',
        from: '    this.#begunMs = nowMs\n',
        to: '    this.#begunMs = nowMs\n    this.#fresh = begun\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a read of everything waits for unknown payloads only',
    patches: [
      {
        file: READS,
        from: '  if (!instance.isIndexed || read.everything) return false\n',
        to: '  if (!instance.isIndexed) return false\n',
      },
    ],
    detector: { by: 'simulator' },
  },
]
