import type { Mutant } from '../mutant.ts'

const FETCHER = 'consensus/node/checkpoints/checkpoint-fetcher.ts'
const CATCH_UP = 'consensus/node/checkpoints/catch-up.ts'
const GATE = 'consensus/execution/machine-gate.ts'
const byLongLoad = { by: 'simulator', scenario: 'abandonedLoad' } as const

/** Defects in fetching the state of a peer, and in replacing the own state with it (protocol.md §10, §11). */
export const STATE_TRANSFER: readonly Mutant[] = [
  {
    name: 'a state that a peer needs is written at the rate of a background checkpoint',
    patches: [
      {
        file: 'consensus/node/epochs/other-epoch-links.ts',
        from: 'wanted: () => node.member?.checkpointer?.neededByPeer(true) ?? 0,',
        to: 'wanted: () => 0,',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a checkpoint that is needed waits for the end of a pause that began before',
    patches: [
      {
        file: 'consensus/node/checkpoints/pacing.ts',
        from: '    if (this.#resume !== null) this.resumeAfterThrottle()\n',
        to: '',
      },
    ],
    detector: { by: 'story', story: 'a state that a member needs is written at full speed, also in one piece' },
  },
  {
    name: 'a peer whose link has closed is still asked for the state',
    patches: [
      { file: 'consensus/node/epochs/other-epoch-links.ts', from: '    this.#later?.fetcher.down(peer)\n', to: '' },
    ],
    detector: { by: 'story', story: 'a peer that is killed when it is asked for the state is left at once' },
  },
  {
    name: 'a peer that does not start to respond is asked for the state for seconds',
    patches: [{ file: FETCHER, from: ' : FIRST_RESPONSE_MS\n', to: ' : 8 * SILENCE_MS\n' }],
    detector: { by: 'story', story: 'a peer that is stopped when it is asked for the state is left soon' },
  },
  {
    name: 'a capture runs while the state is released',
    patches: [
      {
        file: 'consensus/node/checkpoints/checkpointer.ts',
        from: '    if (this.#member.options.machine.isReleased) return false\n',
        to: '',
      },
      { file: GATE, from: '{\n      capture: refuse,', to: '{\n      capture: () => incremental.capture(),' },
      { file: GATE, from: 'null,\n      capture: refuse,', to: 'null,\n      capture: () => bookkeeping.capture(),' },
    ],
    detector: byLongLoad,
  },
  {
    name: 'a stale read runs while the state is released',
    patches: [
      {
        file: 'consensus/node/member/member.ts',
        from: "    if (this.options.machine.isReleased) return { kind: 'needs checkpoint', text: RELEASED }\n",
        to: '',
      },
      { file: GATE, from: 'this.#current.apply', to: 'this.#machine.apply' },
    ],
    detector: byLongLoad,
  },
  {
    name: 'a checkpoint is loaded although the state is not released',
    patches: [{ file: CATCH_UP, from: '      await this.#release()\n', to: '' }],
    detector: byLongLoad,
  },
  {
    name: 'execution resumes after an abandoned load',
    patches: [
      {
        file: CATCH_UP,
        from: 'if (machine.isReleased) this.#member.fail',
        to: 'if (machine === null) this.#member.fail',
      },
    ],
    detector: byLongLoad,
  },
  {
    name: 'the state is released before the checkpoint is verified',
    patches: [{ file: CATCH_UP, from: 'of STATE_SECTIONS)', to: 'of STATE_SECTIONS.slice(0, 0))' }],
    detector: { by: 'test', file: 'consensus/node/checkpoints/releasing.slow.test.ts' },
  },
  {
    name: 'a received checkpoint is opened while it is being replaced',
    patches: [{ file: 'consensus/storage/checkpoint-store.ts', from: 'this.#receiving !== null || ', to: '' }],
    detector: {
      by: 'story',
      story: 'a learner that hears of a later epoch during its first write of a transfer opens that once',
    },
  },
  {
    name: 'a feed admits its learner after that was removed',
    patches: [
      {
        file: 'consensus/node/epochs/learner-feed.ts',
        from: '!this.hasEnded || memberWith(',
        to: '!this.hasEnded && memberWith(',
      },
    ],
    detector: {
      by: 'story',
      story: 'a learner that was added, has died and was removed can be added again by another member',
    },
  },
]
