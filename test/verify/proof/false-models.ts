/** Models that claim something false. Each aims at a mistake that a checker could make. */

/** `refusal` is a part of the checker's error, or the name of the first obligation that fails. */
export type FalseModel = [title: string, refusal: string, model: string, proof?: string]

export const SORTS = 'sort node: p, m  sort set: q, r, f  sort int: b  sort bool: w\n'
const LIGHT = 'var on(p)  action light(p) { on(p) := true }\n'
const ONCE = 'var done  action finish { require !done  done := true }\n'
const SIZES = `bound sizes: 0 <= e2 & e2 <= e & e <= f & n >= 2 * f + 1
  count slow(Q) = size(Q) >= n - f
  count fast(Q, W) = size(Q) >= n - (if W then e2 else e)\n`
const DARK = 'invariant dark: !on(P)'
const FINE = 'invariant fine: !bad'

/** Each model follows {@link SORTS}. */
// biome-ignore format: one case on a line is easier to compare.
export const FALSE_MODELS: FalseModel[] = [
  // A proof must not change its model.
  ['the proof adds an axiom', 'cannot declare the axiom', 'theorem t: false', 'axiom extra: false'],
  ['the proof adds a bound', 'cannot declare the bound', SIZES, 'bound extra: f = 0  quorums all: slow(Q) -> P in Q'],
  ['the proof adds a count', 'cannot declare the count', SIZES, 'count all(Q) = size(Q) = n'],
  ['the proof states a theorem', 'cannot declare the theorem', LIGHT, 'theorem dark: true'],
  ['the proof replaces an action', 'cannot declare the action', LIGHT + DARK, 'action light(p) { require false }'],
  ['the proof replaces a definition', 'declared twice',
    `${LIGHT} def safe(p) = !on(p)  theorem dark: safe(P)`, 'def safe(p) = true'],
  ['the proof continues a theorem', 'expected a name', 'theorem t: false', '| true'],
  ['the proof defines a word of a theorem', 'unknown name safe', 'theorem t: safe', 'def safe = true'],
  ['the proof defines a contradiction', 'liar is recursive', 'theorem t: false by l',
    'opaque liar = !liar  lemma l: liar & !liar by liar'],
  ['the proof has a false lemma', 'l', 'theorem t: false by l', 'lemma l: false'],
  ['a variable hides a definition', 'declared twice', `${LIGHT} def lit(p) = on(p)  var lit(p)  invariant i: !lit(P)`],

  // Counting.
  ['a compound argument', 'wide', `${SIZES} quorums wide: fast(F, W) -> fast(F, !W)`],
  ['equality of replicas', 'cannot use a replica',
    `${SIZES} quorums alone: slow(Q) -> forall M. forall P. M in Q & P in Q -> M = P`],
  ['equality within a definition', 'cannot use a replica',
    'def same(m, p) = m = p  quorums alone: true & forall M, P. same(M, P)'],
  ['a number named f', 'anything but replicas',
    `${SIZES} quorums signs: forall f: int. f >= 0  theorem t: false by signs`],
  ['a constant named e', 'reserved for counting', 'const e: int  quorums sign: e >= 0'],
  ['a constant in a fact about quorums', 'cannot use odd', 'const odd(p)  quorums all: odd(P)'],
  ['a count reads a variable', 'reads the variable on', `${LIGHT} count lit(P) = on(P)  step s: lit'(P) <-> lit(P)`],
  ['minorities meet', 'meet', `${SIZES} quorums meet: slow(Q) & !slow(R) -> exists M. M in Q & M in R`],
  ['three majorities meet', 'meet',
    `${SIZES} quorums meet: slow(Q) & slow(R) & slow(F) -> exists M. M in Q & M in R & M in F`],
  ['two replicas are one', 'one', `${SIZES} quorums one: P in Q -> M in Q`],
  ['a replica is in no set', 'none', `${SIZES} quorums none: !(P in Q)`],
  ['no region is empty', 'some', `${SIZES} quorums some: exists M. M in Q`],
  ['swapped arguments', 'swap',
    `${SIZES} count less(Q, R) = size(Q) < size(R)  quorums swap: less(Q, R) -> less(R, Q)`],
  ['a constant flag', 'wide', `${SIZES} quorums wide: fast(F, false) -> fast(F, true)`],

  // Cycles, primes and steps.
  ['a step used in the next state', "cannot use open'", `${ONCE} step open: !done  invariant never: !done by open'`],
  ['an invariant uses itself primed', 'circular proof', `${LIGHT}${DARK} by dark'`],
  ['two invariants use each other primed', 'circular proof', `${LIGHT}${DARK} by c'  invariant c: !on(P) by dark'`],
  ['a cycle through a primed lemma', 'circular proof', `${LIGHT}${DARK} by l'  lemma l: !on(P) by dark`],
  ['a cycle through a step', 'circular proof', `${LIGHT}${DARK} by s  step s: !on'(P) by l'  lemma l: !on(P) by dark`],
  ['a cycle through two lemmas', 'circular proof',
    `${LIGHT}${DARK} by l'  lemma l: !on(P) by k  lemma k: !on(P) by dark`],
  ['a lemma uses itself', 'circular proof', `${LIGHT} lemma l: false by l`],
  ['a step uses itself', 'circular proof', `${LIGHT} step s: false by s`],
  ['a lemma uses a step', 'cannot use s', `${ONCE} step s: !done  lemma l: !done by s`],
  ['a lemma with a prime', 'cannot be primed', `${LIGHT} lemma l: on'(P) <-> on(P)`],
  ['a prime inside a definition', 'cannot be primed', `${LIGHT} def later(p) = on'(p)  step s: later(P) <-> on(P)`],
  ['an axiom reads a variable', 'reads the variable on',
    `${LIGHT} def lit(p) = on(p)  axiom a: !lit(P)  theorem t: !on(P)`],
  ['the initial state uses a hint', 'a initially', `${LIGHT} invariant a: on(P) by c  invariant c: on(P) by a`],
  ['a hint is a contradiction', 'a initially', 'invariant a: false by c  invariant c: false by a'],

  // Capture and quantifiers.
  ['a bound variable named a', 'dark after light',
    `var on(p)  action light { on(P) := exists a: node. a != P } ${DARK}`],
  ['capture by a definition', 'alone', 'def other(p) = exists M. M != p  theorem alone: true & forall M. !other(M)'],
  ['capture by a nested definition', 'alone',
    'def other(p) = exists M. M != p  def inner(m) = other(m)  theorem alone: true & forall M. !inner(M)'],
  ['capture by an opaque definition', 'alone', 'opaque other(m) = exists M. M != m  theorem alone: !other(M) by other'],
  ['capture by a macro', 'dark after light',
    `var on(p)  macro put(p, m) { on(p) := p != m }  action light(p, m) { do put(m, p) } ${DARK}`],
  ['a variable of a step is named like an argument', 's after light', `${LIGHT} step s: forall p. on'(p)`],
  ['a capital parameter', 'is a capital',
    `var on(p)  var both(p)  action light(p) { require !on(M)  on(p) := true }
    action use(P) { require on(P)  both(P) := true }
    invariant one: on(P) & on(M) -> P = M  invariant alone: both(P) -> P = M by one`],
  ['a parameter hides a variable', 'hides another name',
    `var ok(p)  var bad  action a(p, ok: bool) { require ok & !ok(p)  bad := true } ${FINE}`],
  ['two parameters of one name', 'hides another name', 'def same(p, p) = p = p  theorem t: same(P, M)'],
  ['a free capital in a definition', 'unknown name P', `${LIGHT} def dark = !on(P)  invariant i: dark`],
  ['a free capital in when', 'unknown name P', `var on(p)  var bad  action a { when !on(P) { bad := true } } ${FINE}`],
  ['a free capital in a value', 'unknown name P', `var on(p)  var bad  action a { bad := !on(P) } ${FINE}`],
  ['a capital inside a target', 'must be an argument',
    `const next(p): node  var on(p)  action a { on(next(P)) := true } ${DARK}`],
  ['a capital under a negation', 'dark after a', `var on(p)  action a(p) { require !on(M)  on(p) := true } ${DARK}`],
  ['a target with too few arguments', 'expected (node, node), got (node)',
    'var link(p, m)  action a(p) { link(p) := true }  invariant all: link(P, P) -> link(P, M)'],
  ['a constant is assigned', 'cannot be assigned',
    'const on(p)  axiom off: !on(P)  action a(p) { on(p) := true }  theorem dark: !on(P)'],

  // Precedence.
  ['a chain of comparisons', 'a chain of comparisons', 'theorem t: 0 <= B <= 1'],
  ['a chain of equivalences', 'a chain of comparisons', 'theorem t: false <-> false <-> true'],
  ['an axiom after a line separator in a comment', 'expected a name', '# note\u2028 axiom a: false\n theorem t: false'],
  ['a formula after a carriage return in a comment', 'expected a name', 'theorem t: false # note\r | true'],
  ['and before or', 't', 'theorem t: !(true | true & false)'],
  ['not before and', 't', 'theorem t: !false & false'],
  ['arrows to the right', 't', 'theorem t: !(false -> false -> false)'],
  ['minus to the left', 't', 'theorem t: 3 - 2 - 1 = 2'],

  // Frames, versions and the initial state.
  ['a read through two definitions', 'i after light', `${LIGHT} def a(p) = on(p)  def c(p) = a(p)  invariant i: !c(P)`],
  ['a read in an argument', 'dark after light', `${LIGHT} def not(w) = !w  invariant dark: not(on(P))`],
  ['a macro under when', 'dark after a',
    `var on(p)  macro put(p) { on(p) := true }  action a(p, w) { when w { do put(p) } } ${DARK}`],
  ['a require under when', 'fine after a', `var bad  action a(w) { when w { require false }  bad := true } ${FINE}`],
  ['a read after a write', 'fine after a',
    `var one  var bad  action a { one := true  bad := one  one := false } ${FINE} & !one`],
  ['a guard that its body changes', 'fine after a',
    `var one  var bad  action a { when !one { one := true  bad := true } } ${FINE}`],
  ['an opaque definition never changes', 's after light', `${LIGHT} opaque lit(p) = on(p)  step s: lit'(P) <-> lit(P)`],
  ['an unfolded definition', 'i after light', `${LIGHT} opaque lit(p) = on(p)  invariant i: !lit(P) by lit`],
  ['nested opaque definitions', 's after light',
    `${LIGHT} opaque lit(p) = on(p)  opaque outer(p) = lit(p)  step s: outer'(P) <-> outer(P) by outer`],
  ['an opaque definition at the start', 'i initially', 'var on(p)  opaque lit(p) = on(p)  invariant i: lit(P) by lit'],
  ['a constant at the start', 'dark initially', `const on(p) ${DARK}`],
  ['a function at the start', 'own initially', 'var boss(p): node  invariant own: boss(P) = P'],

  // Assumptions and the solver.
  ['axioms that contradict each other', 'light cannot fire',
    `${LIGHT} const odd(p)  axiom a: odd(P)  axiom c: !odd(P) ${DARK}`],
  ['bounds that contradict each other', 'light cannot fire',
    `${LIGHT} bound sizes: n < 0  quorums none: false ${DARK} by none`],
  ['impossible bounds give a possible fact', 'light cannot fire',
    `${LIGHT} bound sizes: n < 0  theorem t: P in Q by all`, 'quorums all: P in Q'],
  ['bounds that allow no replica', 'light cannot fire',
    `${LIGHT}${SIZES.replace('2 * f + 1', 'f & n = 0')} theorem t: slow(Q) by all`, 'quorums all: slow(Q)'],
  ['a set as a replica', 'expected (node), got (set)', `${LIGHT} theorem t: on(Q)`],
  ['a formula as a number', 'expected (int, int), got (bool, int)', 'theorem t: (0 <= B) <= 1'],
  ['too hard for the solver', 't', 'const g(b): int  axiom up: g(B + 1) > g(B) * g(B)  theorem t: g(0) > 5'],
]
