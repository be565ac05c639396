import type { Mutant } from '../mutant.ts'

function mutant(name: string, from: string, to: string, file = 'scheduler.ts'): Mutant {
  return {
    name: `scheduler: ${name}`,
    patches: [{ file: `consensus/flow/${file}`, from, to }],
    detector: { by: 'test', file: 'consensus/flow/scheduler.test.ts' },
  }
}

/** Returns a mutant that an ordinary application notices. */
function ordinary(name: string, from: string, to: string, file: string): Mutant {
  return {
    ...mutant(name, from, to, file),
    detector: { by: 'test', file: 'system/flood/simulated/ordinary.slow.test.ts', isFull: true },
  }
}

/** Defects after which a crowd starves other connections, or loaders slow down an application. */
export const SCHEDULER: readonly Mutant[] = [
  mutant('metered work is free', 'Math.ceil(this.#meteredNs / UNIT_NS) + resultBytes', 'resultBytes', 'flow.ts'),
  mutant('debt has no cap', 'overdue = this.#isOverdueNext ?', 'overdue = false ?', 'fair-queue.ts'),
  mutant('light connections wait too', 'this.#flightWork + contender.inputWork > LIGHT_WORK', 'true', 'flow.ts'),
  mutant('the quanta of watches leave debt', 'if (isHeavy || extraWork', 'if (heavyWork > 0 || extraWork', 'flow.ts'),
  mutant('without room, no quantum is forced', 'overdue = isForced ?', 'overdue = false ?'),
  mutant('a late request is refused only in its quantum', '    this.#refuseLate(nowMs)\n', ''),
  mutant(
    'a connection stays heavy',
    'Math.max(usual, Math.floor(contender.extraWork / DECAY))',
    'contender.extraWork',
    'flow.ts',
  ),
  mutant('stalled work holds up all quanta', 'return isStalled || ', 'return '),
  mutant(
    'the halves alternate by quanta',
    "(reason === 'debt' ? -work : work)",
    "(reason === 'debt' ? -1 : 1)",
    'fair-queue.ts',
  ),
  mutant('the halves count only predicted work', 'reason, work - heavyWork)', 'reason, 0)'),
  mutant('a newcomer gets a whole slice', ' && !contender.isNewcomer', ''),
  mutant('a quantum is whole while time is scarce', ' && !this.scarcity.isScarce', ''),
  mutant('a small request waits for the window', 'this.#queue.isModest(contender)', 'false'),
  ordinary('no work goes by age', 'this.#leadWork >= 0', 'true', 'fair-queue.ts'),
  ordinary('no work goes by growth', 'this.#growthLeadWork < 0', 'false', 'fair-queue.ts'),
  ordinary('a stream owns the quanta by age', 'this.#growthLeadWork < 0', 'true', 'fair-queue.ts'),
  ordinary('age has no cap', 'MAX_AGE_MS = 1000', 'MAX_AGE_MS = 1e9', 'fair-queue.ts'),
  ordinary('the window follows the queues', 'idleMs / IDLE_FRACTION', 'flightMs', 'sync-time.ts'),
  mutant('a slow reply is followed by no rest', 'tookMs < LONG_MS', 'true', 'rests.ts'),
  mutant('slices do not give way to new connections', '#accepts.update() && mayWait', '#accepts.update() && false'),
  mutant(
    'the time after a response is not owed to new connections',
    '    this.#accepts.worked()\n    if (this.waiting',
    '    if (this.waiting',
  ),
  mutant('the memory of waiting connections holds up replies', ' || account.flow.isWaiting', '', 'memory-budget.ts'),
]
