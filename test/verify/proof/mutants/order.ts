/**
 * Defects of proof/order.model. Their stories have three replicas, and the instances y < x < z, of which x and y
 * interfere. The one read is at replica 0, of a key that x writes.
 */
import { COMMON_CONSTANTS, type ModelMutant } from './story.ts'

const SETS = ['-', 'y', 'x', 'xy', 'z', 'yz', 'xz', 'xyz']
const DOMAINS = {
  node: [0, 1, 2],
  inst: ['y', 'x', 'z'],
  value: [...SETS, 'noop'],
  ids: SETS,
  set: [0, 1, 2, 3, 4, 5, 6, 7],
  read: [0],
  // A sync takes the highest number that it may.
  int: [3, 2, 1],
}

/** `closing` is the instance that closes the epoch, if there is one. All of `interfering` interfere. */
function violating(theorem: string, steps: string, { closing = '', interfering = 'xy' } = {}) {
  const constants = {
    ...COMMON_CONSTANTS,
    n: () => 3,
    f: () => 1,
    interfere: (x: string, y: string) =>
      x !== y && ([x, y].includes(closing) || (interfering.includes(x) && interfering.includes(y))),
    less: (x: string, y: string) => DOMAINS.inst.indexOf(x) < DOMAINS.inst.indexOf(y),
    closes: (x: string) => x === closing,
    reader: () => 0,
    writes: (x: string) => x === 'x' || x === closing,
    final: (x: string) => new RegExp(`decide ${x} ([-\\w]+)`).exec(steps)?.[1] ?? '-',
  }
  return { world: { constants, domains: DOMAINS, initial: { value: '-' } }, steps, violates: theorem }
}

const decides = (x: string, deps: string) => `propose ${x}; store 1 ${x}; store 2 ${x}; decide ${x} ${deps}`
const gets = (p: number, x: string, deps: string) => `learn ${p} ${x}; onCommit ${p} ${x} ${deps}`
const getsRing = (p: number) => `${gets(p, 'y', 'x')}; ${gets(p, 'x', 'z')}; ${gets(p, 'z', 'y')}`
const syncs = (p: number) => `write ${p}; sync ${p}`
const saves = (p: number) => `beginCheckpoint ${p}; endCheckpoint ${p}`

/** Applies a component in the order of its letters. */
function runs(p: number, component: string): string {
  return [`take ${p} ${component}`, ...[...component].map((x) => `apply ${p} ${x}`), `finish ${p}`].join(';')
}

/** The replica executes x, and says so in a heartbeat. */
function reports(p: number, deps = '-'): string {
  return `learn ${p} z; ${gets(p, 'x', deps)}; ${runs(p, 'x')}; ${syncs(p)}; heartbeat ${p}`
}

/** x is truncated, and y is then decided without it. */
function stranded(deps = '-'): string {
  return `${reports(1, deps)}; ${reports(2, deps)}; raiseFloor x; ${decides('y', '-')}; ${gets(0, 'y', '-')}`
}

const CYCLE = `${decides('x', 'y')}; ${decides('y', 'x')};
  ${gets(0, 'x', 'y')}; ${gets(0, 'y', 'x')}; ${gets(1, 'x', 'y')}; ${gets(1, 'y', 'x')}`
const CHAIN = `${decides('x', '-')}; ${decides('y', 'x')}; ${gets(1, 'x', '-')}; ${runs(1, 'x')}; ${gets(0, 'y', 'x')}`
const INSTALLS_Z = `${decides('z', '-')}; ${gets(1, 'z', '-')}; ${runs(1, 'z')}; offer 1; install 0 z;
  ${decides('x', 'z')}; ${gets(0, 'x', 'z')}; ${runs(0, 'x')}; ${syncs(0)}`
const AFTER_INSTALL = `heartbeat 0; restart 0; replayValue 0; endReplay 0;
  ${stranded('z').replace('learn 1 z; ', '')}; ${runs(0, 'y')}`
const WRITTEN = `${decides('x', '-')}; ${gets(1, 'x', '-')}; ${runs(1, 'x')}`
const PROBES = 'onProbe 0 0 -; onProbe 0 1 x; serve 0'
const CONFIRMS = `${PROBES}; confirm 0`

const REPLAY_RULE = '  require exhausted(p)    # the rule of §10\n'

export const ORDER_MUTANTS: ModelMutant[] = [
  {
    name: 'a replay executes only at its end',
    patch: [REPLAY_RULE, ''],
    fails: 'exception after replayValue',
    story: violating(
      'OneOrder',
      `${decides('x', '-')}; ${reports(0)}; ${stranded()}; ${syncs(0)}; restart 0; replayValue 0; replayValue 0;
      ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'a replay does not execute after its checkpoint',
    patch: [REPLAY_RULE, '  require exhausted(p) | last(p) = savedNumber(p)\n'],
    fails: 'exception after replayValue',
    story: violating(
      'OneOrder',
      `${decides('x', '-')}; ${gets(0, 'x', '-')}; ${syncs(0)}; ${saves(0)}; ${runs(0, 'x')}; heartbeat 0;
      ${stranded()}; ${syncs(0)}; restart 0; replayValue 0; ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'messages are handled before the replay has executed',
    patch: [' & due(p, s) & exhausted(p)', ' & due(p, s)'],
    fails: 'caughtUp after endReplay',
    story: violating(
      'OneOrder',
      `${decides('x', '-')}; ${reports(0)}; restart 0; replayValue 0; endReplay 0; ${stranded()}; ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'a footprint is not journaled',
    patch: ['  idxAt(p, x) := written(p) + 1\n', ''],
    fails: 'footprints after learn',
    story: violating(
      'OneOrder',
      `${decides('x', 'z')}; ${reports(0, 'z')}; restart 0; replayValue 0; endReplay 0; ${stranded('z')};
      ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'E waits only for the own COM',
    patch: ['then last(p) else needs', 'then comAt(p, X) else needs'],
    fails: 'supported after take',
    story: violating(
      'OneOrder',
      `${decides('x', 'z')}; ${gets(0, 'x', 'z')}; ${syncs(0)}; learn 0 z; ${runs(0, 'x')}; heartbeat 0; restart 0;
      replayValue 0; endReplay 0; ${stranded('z')}; ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'E does not wait for the journal',
    patch: [' & needs(p, x) <= durable(p)', ''],
    fails: 'kept after heartbeat',
    story: violating(
      'OneOrder',
      `${decides('x', '-')}; ${gets(0, 'x', '-')}; ${runs(0, 'x')}; heartbeat 0; restart 0; endReplay 0;
      ${stranded()}; ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'E does not wait for an install',
    patch: [' & !blocked(p, x) & needs', ' & needs'],
    fails: 'kept after heartbeat',
    story: violating('OneOrder', `${INSTALLS_Z}; ${AFTER_INSTALL}`),
  },
  {
    name: 'any checkpoint settles an install',
    patch: [' & (installed(p, X) -> savedDone(p, X))', ''],
    fails: 'origins after settle',
    story: violating('OneOrder', `${INSTALLS_Z}; settle 0; ${AFTER_INSTALL}`),
  },
  {
    name: 'a restart falls back behind an install',
    patch: [
      'action restart(p) {',
      `action fallBack(p) {
        savedNumber(p) := 0  savedDone(p, X) := false  savedKnown(p, X) := false  savedCommitted(p, X) := false
      }
      $&`,
    ],
    fails: 'kept after fallBack',
    story: violating(
      'OneOrder',
      `${INSTALLS_Z}; ${saves(0)}; settle 0; ${AFTER_INSTALL.replace('restart', 'fallBack 0; restart')}`,
    ),
  },
  {
    name: 'an install may lack what has executed',
    patch: ['  require done(p, X) -> lists(i, X)\n', ''],
    fails: 'caughtUp after install',
    story: violating(
      'OneOrder',
      `offer 1; ${decides('x', '-')}; ${reports(0)}; ${stranded()}; install 0 -; ${runs(0, 'y')}`,
    ),
  },
  {
    name: 'a checkpoint within a component',
    patch: ['!closed(p) & !busy(p)\n  require lists', '!closed(p)\n  require lists'],
    fails: 'closedSets after beginCheckpoint',
    story: violating(
      'OneOrder',
      `${decides('y', 'x')}; ${decides('x', 'z')}; ${decides('z', 'y')}; ${getsRing(0)}; ${getsRing(1)};
      ${runs(1, 'yxz')}; take 0 yxz; apply 0 y; ${saves(0)}; restart 0; ${runs(0, 'z')}`,
      { interfering: 'xyz' },
    ),
  },
  {
    name: 'the floor needs only one member',
    patch: ['require reported(M, x)', 'require exists M. reported(M, x)'],
    fails: 'floors after raiseFloor',
    story: violating('OneOrder', `${decides('x', '-')}; ${stranded()}; ${runs(0, 'y')}`),
  },
  {
    name: 'an unknown member of a prefix blocks nothing',
    patch: ['| known(p, y) & !interfere(x, y)', '| !known(p, y) | !interfere(x, y)'],
    fails: 'closedSets after take',
    story: violating('OneOrder', `${CHAIN}; ${runs(0, 'y')}`),
  },
  {
    name: 'an open instance is skipped whatever its keys',
    patch: ['known(p, y) & !interfere(x, y)', 'known(p, y) & (!interfere(x, y) | !committed(p, y))'],
    fails: 'closedSets after take',
    story: violating('OneOrder', `${CHAIN}; learn 0 x; ${runs(0, 'y')}`),
  },
  {
    name: 'a component need not be minimal',
    patch: ['  require !cuts(p, S, c)\n', ''],
    fails: 'takesNoMore after take',
    story: violating('OneOrder', `${CHAIN}; ${gets(0, 'x', '-')}; ${runs(0, 'yx')}`),
  },
  {
    name: 'any order within a component',
    patch: ['  require current(p, Y) & !done(p, Y) & Y != x -> less(x, Y)\n', ''],
    fails: 'reasons after apply',
    story: violating('OneOrder', `${CYCLE}; ${runs(0, 'xy')}; ${runs(1, 'yx')}`),
  },
  {
    name: 'without Agreement',
    patch: ['  require Agreement\n', ''],
    fails: 'agreed after decide',
    story: violating(
      'OneOrder',
      `${decides('x', 'y')}; ${decides('y', 'x')}; decide x -; ${gets(0, 'x', '-')}; ${runs(0, 'x')};
      ${gets(1, 'x', 'y')}; ${gets(1, 'y', 'x')}; ${runs(1, 'yx')}`,
    ),
  },
  {
    name: 'without Visibility',
    patch: ['  require Visibility\n', ''],
    fails: 'visible after decide',
    story: violating('OneOrder', `${WRITTEN}; ${decides('y', '-')}; ${gets(0, 'y', '-')}; ${runs(0, 'y')}`),
  },
  {
    name: 'without Validity and Known',
    patch: ['  require Validity\n  require Known\n', ''],
    fails: 'valid after decide',
    story: violating(
      'RealTime',
      `decide y -; ${decides('x', 'y')}; ${gets(0, 'y', '-')}; ${runs(0, 'y')}; ${gets(0, 'x', 'y')};
      ${runs(0, 'x')}; propose y`,
    ),
  },
  {
    name: 'without Known',
    patch: ['  require Known\n', ''],
    fails: 'indexed after decide',
    story: violating('FreshReads', 'propose x; decide x -; beginRead 0; onProbe 0 0 -; onProbe 0 1 -; serve 0'),
  },
  {
    name: 'a read skips an unknown slot',
    patch: ['known(p, x) & !writes(x, r)', '!known(p, x) | !writes(x, r)'],
    fails: 'seesAll',
    story: violating('FreshReads', `${WRITTEN}; beginRead 0; ${PROBES}`),
  },
  {
    name: 'a read sees what has not run',
    patch: ['saw(r, X) := done(reader(r), X)', 'saw(r, X) := true'],
    fails: 'seen after serve',
    story: violating('ReadsSeeDecided', 'beginRead 0; onProbe 0 0 -; onProbe 0 1 -; serve 0'),
  },
  {
    name: 'a read counts too few responses',
    patch: ['reading(r) & slow(q) & ', 'reading(r) & '],
    fails: 'fresh after serve',
    story: violating('FreshReads', `${WRITTEN}; beginRead 0; onProbe 0 0 -; serve 0`),
  },
  {
    name: 'a read shares an earlier probe',
    patch: ['require begun(r) & !responded', 'require !responded'],
    fails: 'readers after onProbe',
    story: violating('FreshReads', `onProbe 0 0 -; onProbe 0 1 -; ${WRITTEN}; beginRead 0; serve 0`),
  },
  {
    name: 'a read survives a restart',
    patch: ['  reading(R) := reading(R) & reader(R) != p\n', ''],
    fails: 'readers after restart',
    story: violating(
      'FreshReads',
      `${WRITTEN}; ${gets(0, 'x', '-')}; ${runs(0, 'x')}; beginRead 0; restart 0; endReplay 0; onProbe 0 0 -;
      onProbe 0 1 -; serve 0`,
    ),
  },
  {
    name: 'a read of several keys is not checked',
    patch: ['  require inIndex(reader(r), X) & writes(X, r) -> had(r, X)\n', ''],
    fails: 'atomic after confirm',
    story: violating('AtomicReads', `beginRead 0; ${WRITTEN}; ${gets(0, 'x', '-')}; ${runs(0, 'x')}; ${CONFIRMS}`),
  },
  {
    name: 'a read of several keys overlooks an install',
    patch: [' | done(p, x) & !commit(x, noop)', ''],
    fails: 'atomic after confirm',
    story: violating('AtomicReads', `beginRead 0; ${WRITTEN}; offer 1; install 0 x; ${CONFIRMS}`),
  },
  {
    name: 'a read of several keys does not wait',
    patch: ['  require waited(r)\n', ''],
    fails: 'atomic after confirm',
    story: violating('AtomicReads', `${WRITTEN}; beginRead 0; confirm 0`),
  },
  {
    name: 'a read is served within the closing component',
    patch: ['  require !closing(reader(r))\n', ''],
    fails: 'notServed after serve',
    story: violating(
      'NoReadOfOldEpoch',
      `${WRITTEN}; beginRead 0; ${gets(0, 'x', '-')}; take 0 x; apply 0 x; ${PROBES}`,
      { closing: 'x' },
    ),
  },
  {
    name: 'an epoch closes within its component',
    patch: [
      'busy(p) & (current(p, X) -> done(p, X))',
      'busy(p) & (current(p, X) & (closes(X) | !closing(p)) -> done(p, X))',
    ],
    fails: 'closedSets after finish',
    story: violating('OneClosing', `${CYCLE}; ${runs(1, 'yx')}; take 0 yx; apply 0 y; finish 0`, { closing: 'y' }),
  },
  {
    name: 'instances execute after the closing component',
    patch: ['require !busy(p) & !closed(p)\n  require lists(c', 'require !busy(p)\n  require lists(c'],
    fails: 'components after take',
    story: violating('OneClosing', `${CHAIN}; ${gets(1, 'y', 'x')}; ${runs(1, 'y')}`, { closing: 'x' }),
  },
]
