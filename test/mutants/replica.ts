import type { Mutant } from './mutant.ts'

/** Defects of the replica around the core: proposals and their responses. */
export const REPLICA: readonly Mutant[] = [
  {
    name: 'a batch that became a no-op is not proposed again',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: '    this.#queue.addAgain(queued)\n',
        to: '',
      },
    ],
    hunter: { by: 'simulator' },
  },
  {
    name: 'what became a no-op is refused, although others may have applied it',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: '    this.#queue.addAgain(queued)\n',
        to:
          "    const refused = { outcome: 'refused', code: ErrorCode.busy, message: '' } as const\n" +
          '    for (const entry of queued.entries) entry.respondAll(refused)\n' +
          '    this.#queue.addAgain(queued)\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/clients/writes/proposals.test.ts' },
  },
  {
    name: 'a request that timed out is refused, although it may be applied',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: "entry.respondAll({ outcome: 'unknown', code, message, onLateResults })",
        to: "entry.respondAll({ outcome: 'refused', code, message, onLateResults })",
      },
    ],
    hunter: { by: 'simulator' },
  },
  {
    name: 'what has waited for long is refused although it was proposed',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: '  poll(nowMs: number): void {\n    this.#shed(nowMs)\n',
        to:
          '  poll(nowMs: number): void {\n    this.#shed(nowMs)\n' +
          '    for (const { entries, sinceMs } of this.#running.values()) {\n' +
          '      if (nowMs - sinceMs < this.#admission.queueTimeoutMs) continue\n' +
          '      for (const entry of entries) ' +
          "this.#respondAll(entry, { outcome: 'refused', code: ErrorCode.busy, message: '' })\n" +
          '    }\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/clients/writes/proposals.test.ts' },
  },
  {
    name: 'a batch that is refused for its age is proposed all the same',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: 'this.#lose(entry, BUSY)\n',
        to: 'this.#lose(entry, BUSY)\n      overdue.proposedMs = nowMs\n      this.#queue.addAgain(overdue)\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/clients/writes/proposals.test.ts' },
  },
  {
    name: 'a response is that of the next group of its batch',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: '      const own = results.subarray(at, groupEnd(results, at))\n',
        to:
          '      const next = groupEnd(results, at) < results.length ? groupEnd(results, at) : at\n' +
          '      const own = results.subarray(next, groupEnd(results, next))\n',
      },
    ],
    hunter: { by: 'simulator' },
  },
  {
    name: 'all responses for executed instances are sent in one turn',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: '    while (this.#next < this.#executed.length && !budget.spent) {\n',
        to: '    while (this.#next < this.#executed.length) {\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/checkpoints/slices.test.ts' },
  },
  {
    name: 'what had executed before the process was paused is acknowledged after the pause',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: 'of this.#executed.slice(this.#next)) yield entry',
        to: 'of this.#executed.slice(0, 0)) yield entry',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/clients/writes/proposals.test.ts' },
  },
  {
    name: 'a long command hides a pause of any length',
    patches: [
      {
        file: 'consensus/node/member/long-commands.ts',
        from: 'tookMs), creditMs)',
        to: 'tookMs), Infinity)',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/member/long-commands.slow.test.ts' },
  },
  {
    name: 'CPU time hides a pause of any length',
    patches: [{ file: 'consensus/node/member/long-commands.ts', from: 'Math.min(cpuMs, MAX_CPU_MS)', to: 'cpuMs' }],
    hunter: { by: 'test', file: 'consensus/node/member/long-commands.slow.test.ts' },
  },
  {
    name: 'work that is not metered counts as a pause',
    patches: [{ file: 'consensus/node/member/long-commands.ts', from: 'if (creditMs > 0)', to: 'if (false)' }],
    hunter: { by: 'test', file: 'consensus/node/member/long-commands.slow.test.ts' },
  },
  {
    name: 'a long command hides the pause before it',
    patches: [
      {
        file: 'consensus/node/clients/reads/stale-reads.ts',
        from: '    budget.resume()\n    this.#applied.work = 0',
        to: '    this.#applied.work = 0',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/member/long-commands.slow.test.ts' },
  },
  {
    name: 'a long command that the peers finish later times out requests',
    patches: [
      {
        file: 'consensus/node/member/long-commands.ts',
        from: 'if (silentMs > 0) this.#options.discount(silentMs)',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/member/long-commands.slow.test.ts' },
  },
  {
    name: 'a replica takes part although its disk is full',
    patches: [{ file: 'consensus/node/member/member-parts.ts', from: '              this.suspended = full\n', to: '' }],
    hunter: { by: 'simulator' },
  },
  {
    name: 'writes are refused forever once the disk was nearly full',
    patches: [
      {
        file: 'consensus/node/member/member-parts.ts',
        from: '              this.limits.onlyReads = nearlyFull\n',
        to: '              this.limits.onlyReads ||= nearlyFull\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/checkpoints/checkpoints.test.ts' },
  },
  {
    name: 'a change of users is done also if others have changed them meanwhile',
    patches: [
      {
        file: 'store/users/users.ts',
        from: 'isChecked(bytes, keyEnd) && !isCheckedFor(this.hash, bytes, keyEnd)',
        to: 'false',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
]
