import type { Mutant } from './mutant.ts'

const NO_FAULTS = { by: 'simulator', variant: 'no faults' } as const

/** Defects of the agreed time across starts, epochs and slews. */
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
    hunter: { by: 'simulator', variant: 'slews', replicas: 3 },
  },
  {
    name: 'time: an old measurement counts as exact although a clock has moved since',
    patches: [{ file: 'consensus/node/clients/time/agreed-time.ts', from: ' + this.#staleMs\n', to: '\n' }],
    hunter: { by: 'test', file: 'consensus/node/clients/time/agreed-time.test.ts' },
  },
  {
    name: 'time: no request waits while the time is being measured',
    patches: [
      { file: 'consensus/node/clients/time/time-hold.ts', from: '(nowMs)) return true', to: '(nowMs)) return false' },
    ],
    hunter: NO_FAULTS,
  },
  {
    name: 'time: after a clock has jumped, requests are proposed without the time at once',
    patches: [
      {
        file: 'consensus/node/clients/time/time-hold.ts',
        from: '(time.now() !== null) {',
        to: '(!time.isBeingMeasured) {',
      },
    ],
    hunter: { by: 'test', file: 'epochs/time.slow.test.ts' },
  },
  {
    name: 'time: the monotonic clock of a restarted peer is compared with that of its previous process',
    patches: [{ file: 'consensus/node/member/member.ts', from: '    this.time.linked(row)\n', to: '' }],
    hunter: { by: 'test', file: 'epochs/time.slow.test.ts' },
  },
  {
    name: 'time: the next epoch stamps carried requests again, before it has a link',
    patches: [{ file: 'consensus/node/member/epoch-end.ts', from: "deadlineMs, 'carried')", to: 'deadlineMs)' }],
    hunter: NO_FAULTS,
  },
  {
    name: 'time: every epoch begins without the time of the previous one',
    patches: [
      { file: 'consensus/node/epochs/epoch-runner.ts', from: 'keepsTime ? previous.time : undefined', to: 'undefined' },
    ],
    hunter: { by: 'test', file: 'epochs/time.slow.test.ts' },
  },
]
