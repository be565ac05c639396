import type { Mutant } from '../mutant.ts'

const NO_FAULTS = { by: 'simulator', variant: 'no faults' } as const

/** Defects of the agreed time across starts, epochs and slews, and of key expiry. */
export const TIME: readonly Mutant[] = [
  {
    name: 'time: a clock is compared only with the previous heartbeat',
    patches: [
      {
        file: 'consensus/node/clients/time/agreed-time.ts',
        from: 'isNoise ? offsetMs - Math.sign(differenceMs) * excessMs : offsetMs',
        to: 'offsetMs',
      },
    ],
    detector: { by: 'simulator', variant: 'slews', replicas: 3 },
  },
  {
    name: 'time: no request waits while the time is being measured',
    patches: [
      {
        file: 'consensus/node/clients/time/time-hold.ts',
        from: '    if (!asksForTime(',
        to: '    if (this.#mayWait(nowMs, this.#sinceMs ?? nowMs)) return false\n    if (!asksForTime(',
      },
    ],
    detector: NO_FAULTS,
  },
  {
    name: 'time: the next epoch stamps carried requests again, before it has a link',
    patches: [{ file: 'consensus/node/member/epoch-end.ts', from: "deadlineMs, 'carried')", to: 'deadlineMs)' }],
    detector: NO_FAULTS,
  },
  {
    name: 'locks by clocks that ran apart while a member was down',
    patches: [
      {
        file: 'consensus/node/clients/time/agreed-time.ts',
        from: '    if (isInexact) return',
        to: '    if (isInexact && nowMs < 0) return',
      },
    ],
    detector: { by: 'simulator', variant: 'clocks apart' },
  },
  {
    name: 'keys that expire half a second early',
    patches: [
      {
        file: 'consensus/node/clients/time/agreed-time.ts',
        from: '    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS)\n',
        to: '    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS) + 500\n',
      },
    ],
    detector: { by: 'simulator', variant: 'strings' },
  },
]
