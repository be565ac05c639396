import type { Mutant } from '../mutant.ts'

function mutant(name: string, from: string, to: string, file = 'scheduler.ts'): Mutant {
  return {
    name: `scheduler: ${name}`,
    patches: [{ file: `consensus/node/flow/${file}`, from, to }],
    detector: { by: 'test', file: 'consensus/node/flow/scheduler.test.ts' },
  }
}

/** Defects after which a crowd starves other connections. */
export const SCHEDULER: readonly Mutant[] = [
  mutant('metered work is free', 'Math.ceil(this.#meteredNs / UNIT_NS) + resultBytes', 'resultBytes', 'share.ts'),
  mutant('debt has no cap', '(this.#isOverdueNext && best', '(false && best', 'fair-queue.ts'),
  mutant('light connections wait too', 'this.#flightWork + contender.inputWork > LIGHT_WORK', 'true', 'share.ts'),
  mutant('the turns of watches leave debt', 'if (isHeavy || extraWork', 'if (heavyWork > 0 || extraWork', 'share.ts'),
  mutant('without room, no turn is forced', 'next = isForced ?', 'next = false ?'),
  mutant('a late request is refused only in its turn', '    this.#refuseLate(nowMs)\n', ''),
  mutant(
    'a connection stays heavy',
    'Math.max(usual, Math.floor(contender.extraWork / DECAY))',
    'contender.extraWork',
    'share.ts',
  ),
  mutant('stalled work holds up all turns', 'return isStalled || ', 'return '),
  mutant('a slow reply is followed by no rest', 'tookMs < LONG_MS', 'true', 'rests.ts'),
  mutant('slices do not give way to new connections', 'return this.#owedMs > 0', 'return false', 'accept-share.ts'),
  mutant(
    'the time after a response is not owed to new connections',
    '    this.#acceptDebt.incur()\n    if (this.waiting',
    '    if (this.waiting',
  ),
  mutant('the memory of waiting connections holds up replies', ' || account.share.isWaiting', '', 'memory-budget.ts'),
]
