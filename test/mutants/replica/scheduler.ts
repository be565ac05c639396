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
  mutant('metered work is free', 'Math.ceil(this.meteredNs / UNIT_NS) + resultBytes', 'resultBytes'),
  mutant('debt has no cap', '(this.#isOverdueNext && nowMs', '(false && nowMs'),
  mutant('light connections wait too', 'this.#flightWork + this.inputWork > LIGHT_WORK', 'true'),
  mutant('the turns of watches leave debt', 'if (isHeavy || extraWork', 'if (heavyWork > 0 || extraWork'),
  mutant('without room, no turn is forced', 'if (!isForced || startMs', 'if (true || startMs'),
  mutant('a late request is refused only in its turn', '    this.#refuseLate(nowMs)\n', ''),
  mutant('a connection stays heavy', 'Math.max(usual, Math.floor(this.extraWork / DECAY))', 'this.extraWork'),
  mutant('stalled work holds up all turns', 'return isStalled || ', 'return '),
  mutant('a slow reply is followed by no rest', 'tookMs < 5 * SLICE_MS', 'true'),
  mutant('slices do not give way to new connections', 'return this.#acceptMs > 0 &&', 'return false &&'),
  mutant(
    'the time after a response is not owed to new connections',
    '    this.#wasHeavy = true\n    // Work',
    '    // Work',
  ),
  mutant(
    'the memory of waiting connections holds up replies',
    ' || account.share.onTurn !== null',
    '',
    'memory-budget.ts',
  ),
]
