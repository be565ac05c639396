/**
 * Defects of proof/epaxos.model. Their stories have two instances that interfere: x of replica 0, and y of the last
 * replica. Neither has initial dependencies.
 */
import type { World } from '../../../../proof/machine.ts'
import { COMMON_CONSTANTS, type ModelMutant, upTo } from './story.ts'

function worldOf({ n, f, e, e2 }: Record<'n' | 'f' | 'e' | 'e2', number>): World {
  return {
    constants: {
      ...COMMON_CONSTANTS,
      n: () => n,
      f: () => f,
      e: () => e,
      e2: () => e2,
      row: (x: string) => (x === 'x' ? 0 : n - 1),
      earlier: () => false,
      interfere: (x: string, y: string) => x !== y,
      thrifty: () => false,
      chosen: () => 0,
      owner: (ballot: number) => (ballot - 1) % n,
    },
    domains: { node: upTo(n), set: upTo(2 ** n), inst: ['x', 'y'], value: ['noop', '-', 'x', 'y'] },
    initial: { value: '-' },
  }
}

function proposes(x: string, agreeing: number[] = []): string {
  return [`reserve ${x}; propose ${x} true`, ...agreeing.map((p) => `onPreAccept ${p} ${x} - true`)].join(';')
}

function recovers(x: string, ballot: number, quorum: number[]): string {
  return [`startRecovery ${x} ${ballot}`, ...quorum.map((p) => `onRecover ${p} ${x} ${ballot}`)].join(';')
}

function validates(x: string, ballot: number, open: string, quorum: number[]): string {
  return quorum.map((p) => `onValidate ${p} ${x} ${ballot} ${open}; onValidateOk ${p} ${x} ${ballot} ${open}`).join(';')
}

function decides(x: string, ballot: number, value: string, quorum: number[]): string {
  const votes = quorum.map((p) => `onAccept ${p} ${x} ${ballot} ${value}`)
  return [...votes, `commitSlow ${x} ${ballot} ${value} {${quorum}}`].join(';')
}

export const CONSENSUS_MUTANTS: ModelMutant[] = [
  {
    name: 'one ballot field',
    patch: [
      '  toldAccepted(p, x, b) := accepted(p, x)\n  toldBallot(p, x, b) := voteBallot(p, x)',
      '$&\n  when accepted(p, x) { voteBallot(p, x) := b }',
    ],
    fails: 'lastVote after onRecover',
    story: {
      world: worldOf({ n: 3, f: 1, e: 1, e2: 0 }),
      steps: `${proposes('x')}; ${proposes('y')}; onPreAccept 2 x y true; goSlow x {0,2} y; onAccept 0 x 0 y;
        ${recovers('x', 2, [1, 2])}; fixQuorum x 2 {1,2} {} false; caseD x 2; ${decides('x', 2, 'noop', [1, 2])};
        ${recovers('x', 4, [0])}; ${recovers('x', 7, [0, 1])}; caseB x 7 {0,1} 0; ${decides('x', 7, 'y', [0, 1])}`,
      violates: 'Agreement',
    },
  },
  {
    name: 'Validate does not store',
    patch: ['  do store(p, x)\n  validateOk', '  validateOk'],
    fails: 'reports after onValidate',
    story: {
      world: worldOf({ n: 5, f: 2, e: 2, e2: 1 }),
      steps: `${proposes('x', [1])}; ${recovers('x', 2, [1, 2, 3])}; fixQuorum x 2 {1,2,3} {1} false; caseE x 2 1;
        ${validates('x', 2, '-', [1, 2, 3])}; proposeBatch x 2 {1,2,3};
        ${proposes('y', [2, 3])}; commitFast y - {2,3,4} true; ${decides('x', 2, '-', [1, 2, 3])}`,
      violates: 'Visibility',
    },
  },
  {
    name: 'case c ignores maybeCommitted',
    patch: ['require recoverOk(row(x), x, b, false) &', 'require responded(row(x), x, b) &'],
    fails: 'keepsFast after caseC',
    story: {
      world: worldOf({ n: 3, f: 1, e: 1, e2: 0 }),
      steps: `${proposes('x', [1, 2])}; commitFast x - {0,1,2} false; restart 0 x true;
        ${recovers('x', 1, [0, 1])}; fixQuorum x 1 {0,1} {0,1} true; caseC x 1; ${decides('x', 1, 'noop', [0, 1])}`,
      violates: 'Agreement',
    },
  },
  {
    name: 'case d off by one',
    patch: ['size(R) < size(Q)', 'size(R) <= size(Q)'],
    fails: 'caseDCounts',
    story: {
      world: worldOf({ n: 3, f: 1, e: 1, e2: 0 }),
      steps: `${proposes('x', [1])}; commitFast x - {0,1} true;
        ${recovers('x', 2, [1, 2])}; fixQuorum x 2 {1,2} {1} false; caseD x 2; ${decides('x', 2, 'noop', [1, 2])}`,
      violates: 'Agreement',
    },
  },
  {
    name: 'the Waiting threshold off by one',
    patch: ['size(K) > n - f - e', 'size(K) >= n - f - e'],
    fails: 'waitingCounts',
    story: {
      world: worldOf({ n: 5, f: 2, e: 2, e2: 1 }),
      steps: `${proposes('x', [1, 2])}; commitFast x - {0,1,2} true; ${proposes('y', [3])};
        ${recovers('y', 2, [1, 2, 3])}; fixQuorum y 2 {1,2,3} {3} false; caseE y 2 3; sendWaiting y 2 {3};
        ${recovers('x', 2, [1, 2, 3])}; fixQuorum x 2 {1,2,3} {1,2} false; caseE x 2 1; ${validates('x', 2, 'y', [3])};
        onWaiting x 2 y {3} -; ${decides('x', 2, 'noop', [1, 2, 3])}`,
      violates: 'Agreement',
    },
  },
  {
    name: 'the wide Waiting threshold off by one',
    patch: ['size(K) >= e2', 'size(K) >= e2 - 1'],
    fails: 'waitingCounts',
  },
  { name: 'n = 2e + f - 2', patch: ['n >= 2 * e + f - 1', 'n >= 2 * e + f - 2'], fails: 'waitingCounts' },
  { name: 'n = 2f', patch: ['n >= 2 * f + 1', 'n >= 2 * f'], fails: 'slowMeet' },
  {
    name: 'any fast quorum commits with one sync',
    patch: ['require isSynced | fast(f, true) & !thrifty(x)', 'require isSynced | !thrifty(x)'],
    fails: 'lostCommits after commitFast',
  },
  {
    name: 'a thrifty instance commits with one sync',
    patch: ['fast(f, true) & !thrifty(x)', 'fast(f, true)'],
    fails: 'lostCommits after commitFast',
  },
  {
    name: 'ballot 0 is resumed',
    patch: ['  stopped(Y) := stopped(Y) | row(Y) = p & preAccept(Y)\n', ''],
    fails: 'restarted after restart',
  },
  {
    name: 'no row floor',
    patch: ['stopped(x) := true  rowFloor(x) := true', 'stopped(x) := true'],
    fails: 'coordinators after propose',
  },
  {
    name: 'no floor rule',
    patch: ['require indexed(p, Y) & interfere', 'require indexed(p, Y) & !everywhere(Y) & interfere'],
    fails: 'chancesShrink after onPreAccept',
  },
  {
    name: 'truncation before all have executed',
    patch: ['require committed(M, x)', 'require committed(row(x), x)'],
    fails: 'floors after raiseFloor',
  },
  {
    name: 'no-ops leave the index',
    patch: [
      'require indexed(p, Y) & interfere',
      'require indexed(p, Y) & !(committed(p, Y) & outcome(p, Y) = noop) & interfere',
    ],
    fails: 'chancesShrink after onPreAccept',
  },
  {
    name: 'a proposal omits its own row',
    patch: ['  require earlier(Y, x) -> has(init(x), Y)\n', ''],
    fails: 'coordinators after propose',
  },
  {
    name: 'case b takes any accepted value',
    patch: [' & toldBallot(M, x, b) <= toldBallot(p, x, b)', ''],
    fails: 'keepsSlow after caseB',
  },
  {
    name: 'the witness rule without |R| = |Q| - e',
    patch: [' & minimal(setQ(x, b), setR(x, b), maybe(x, b))', ''],
    fails: 'keepsFast after witnessOutside',
  },
  {
    name: 'the witness rule with a coordinator in Q',
    patch: [' & !(row(y) in setQ(x, b))', ''],
    fails: 'keepsFast after witnessOutside',
  },
  {
    name: 'Waiting counts the coordinator',
    patch: ['M in setR(x, b) & M != row(x)', 'M in setR(x, b)'],
    fails: 'waitings after sendWaiting',
  },
  {
    name: 'a Waiting ends the wait of a dependency',
    patch: [' & !has(d, x)\n  do', '\n  do'],
    fails: 'keepsFast after onWaiting',
  },
  {
    name: 'no wait',
    patch: ['  require inI(x, b, Y) -> committed(owner(b), Y) & harmless(outcome(owner(b), Y), x)\n', ''],
    fails: 'acceptsBacked after proposeBatch',
  },
  {
    name: 'I uses the accepted dependencies',
    patch: ['& !has(init(Y), x)\n  do', '& !has(if accepted(p, Y) then vote(p, Y) else init(Y), x)\n  do'],
    fails: 'reports after onValidate',
  },
  {
    name: 'an unchosen replica responds ok',
    patch: ['if thrifty(x) then w -> p in chosen(x) else w', 'thrifty(x) | w'],
    fails: 'preRecords after onPreAccept',
  },
  {
    name: 'a recovery goes on after the commit',
    patch: [' & !committed(owner(b), x)', ''],
    fails: 'keepsFast after invalidHere',
  },
  {
    name: 'a slot need not be reserved',
    patch: ['require reserved(x) & !used(x)', 'require !used(x)'],
    fails: 'usedSlots after propose',
    story: {
      world: worldOf({ n: 3, f: 1, e: 1, e2: 0 }),
      steps: 'propose x false; restart 0 x false; propose x true',
      violates: 'ProposedOnce',
    },
  },
  {
    name: 'a restart uses its reserved slots again',
    patch: ['if row(Y) = p then reserved(Y) else used(Y)', 'if row(Y) = p then pre(p, Y) else used(Y)'],
    fails: 'usedSlots after restart',
    story: {
      world: worldOf({ n: 3, f: 1, e: 1, e2: 0 }),
      steps: 'reserve x; propose x false; restart 0 x false; propose x true',
      violates: 'ProposedOnce',
    },
  },
]
