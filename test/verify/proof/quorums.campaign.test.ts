/** Checks the facts about quorums in two ways that do not use the Venn diagrams of proof/counting.ts. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine } from '../../../proof/machine.ts'
import { loadModel, MODEL_NAMES } from '../../../proof/models.ts'
import { openCvc5 } from '../../../proof/solver.ts'
import { requiring } from '../../support/requirements.ts'
import { COMMON_CONSTANTS, upTo } from './mutants/story.ts'

const test = suite('the facts about quorums')

const MAX_REPLICAS = 6

/** The bounds of epaxos.model, in cvc5's theory of finite sets. They are relaxed by `lacking` replicas. */
const setting = (lacking: number) => `(set-option :sets-ext true) (declare-sort Node 0)
  ${['All', 'Q', 'R', 'F'].map((set) => `(declare-const ${set} (Set Node))`).join(' ')}
  (declare-const P Node) (declare-const W Bool) (declare-const f Int) (declare-const e Int) (declare-const e2 Int)
  (define-fun n () Int (set.card All))
  (assert (and (set.subset Q All) (set.subset R All) (set.subset F All) (set.member P All)))
  (assert (and (<= 0 e2 e f) (>= (+ n ${lacking}) (+ f f 1)) (>= (+ n ${lacking}) (- (+ e e f) 1))))
  (define-fun spare () Int (ite W e2 e))
  (define-fun fast () Bool (>= (set.card F) (- n spare)))
  (define-fun slow ((S (Set Node))) Bool (>= (set.card S) (- n f)))
  (define-fun some ((S (Set Node))) Bool (> (set.card S) 0))
  (define-fun outside ((S (Set Node))) Bool (not (set.member P S)))`

/** The facts of the model, stated again so that this check shares no translation with the proof. */
const FACTS = {
  slowMeet: '(=> (slow Q) (slow R) (some (set.inter Q R)))',
  fastIsSlow: '(=> fast (not W) (slow F))',
  supersets: '(=> (slow Q) (set.subset Q R) (slow R))',
  caseDCounts: '(=> fast (< (set.card R) (- (set.card Q) spare)) (some (set.minus (set.inter F Q) R)))',
  minimalCounts: `(=> fast (= (set.card R) (- (set.card Q) spare)) (outside Q) (outside F)
    (some (set.minus (set.inter F Q) R)))`,
  waitingCounts: `(=> fast (ite W (>= (set.card R) e2) (> (set.card R) (- n f e))) (outside R) (outside F)
    (some (set.inter R F)))`,
}

test('the proofs have no other facts about quorums', () => {
  const facts = MODEL_NAMES.flatMap((name) => [...loadModel(name).facts.values()])
  const names = facts.filter(({ kind }) => kind === 'quorums').map(({ name }) => name)
  assert.equal(names, Object.keys(FACTS))
})

requiring(test, 'cvc5')('they hold for finite sets of any size, but not with one replica fewer', async () => {
  const cvc5 = openCvc5(300)
  const verdictOf = async (fact: string, lacking: number) =>
    (await cvc5.check(`${setting(lacking)} (assert (not ${fact}))`)).verdict
  for (const [name, fact] of Object.entries(FACTS)) assert.is(await verdictOf(fact, 0), 'unsat', name)
  for (const fact of [FACTS.slowMeet, FACTS.waitingCounts]) assert.is(await verdictOf(fact, 1), 'sat')
})

test(`their text holds for all sets of up to ${MAX_REPLICAS} replicas`, () => {
  const model = loadModel('epaxos')
  for (let n = 1; n <= MAX_REPLICAS; n++) {
    const domains = { node: upTo(n), set: upTo(2 ** n) }
    const choices = upTo(n).flatMap((f) => upTo(n).flatMap((e) => upTo(n).map((e2) => ({ f, e, e2 }))))
    const machines = choices.map(({ f, e, e2 }) => {
      const constants = { ...COMMON_CONSTANTS, n: () => n, f: () => f, e: () => e, e2: () => e2 }
      return { machine: new Machine(model, { constants, domains }), title: `n ${n}, f ${f}, e ${e}, e2 ${e2}` }
    })
    const allowed = machines.filter(({ machine }) => machine.holds('sizes'))
    assert.ok(allowed.length > 0)
    for (const { machine, title } of allowed) {
      for (const name of Object.keys(FACTS)) assert.ok(machine.holds(name), `${name}, with ${title}`)
    }
  }
})

test.run()
