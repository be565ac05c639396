import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { counterexample } from '../../../proof/counterexample.ts'
import { ModelError } from '../../../proof/language.ts'
import { loadModel, readModel, textsOf } from '../../../proof/models.ts'
import { obligationsOf } from '../../../proof/obligations.ts'
import { prove } from '../../../proof/prove.ts'
import { openZ3 } from '../../../proof/solver.ts'
import { throws } from '../../support/throws.ts'
import { FALSE_MODELS, SORTS } from './false-models.ts'
import { idleActions } from './idle-actions.ts'

const test = suite('the checker of the proofs')

const z3 = await openZ3(5)
test.after(z3.close)

/** The first obligation that fails, an action that cannot fire, or the checker's error. Null if all is proved. */
async function refusalOf(text: string, proof = ''): Promise<string | null> {
  try {
    const model = readModel({ model: SORTS + text, proof })
    for await (const { obligation, failure } of prove(obligationsOf(model), z3, 1)) {
      if (failure !== null) return failure.startsWith('error') ? failure : obligation.name
    }
    const [idle] = await idleActions(model, z3, { node: 2, set: 2 })
    return idle === undefined ? null : `${idle} cannot fire`
  } catch (error) {
    if (error instanceof ModelError) return `refused: ${error.message}`
    throw error
  }
}

for (const [title, expected, model, proof] of FALSE_MODELS) {
  test(`refuses a false model: ${title}`, async () => {
    const refusal = (await refusalOf(model, proof)) ?? 'PROVED'
    // A single word is the name of an obligation, which an error may contain by chance.
    if (refusal.startsWith('refused') && expected.includes(' ')) assert.match(refusal, expected)
    else assert.is(refusal, expected)
  })
}

test('proves a true model', async () => {
  const model = `var on(p)  var warm(p)  action light(p) { on(p) := true  warm(p) := true }
    theorem safe: !warm(P) -> !on(P) by follows`
  assert.is(await refusalOf(model, 'invariant follows: on(P) -> warm(P)'), null)
})

test('an obligation fails unless the solver says unsat with every seed', async () => {
  const obligations = obligationsOf(readModel({ model: 'theorem t: true', proof: '' }))
  for (const verdict of ['sat', 'unknown', 'unsat\nerror', '']) {
    const solver = { ...z3, check: async (_: string, seed?: number) => ({ verdict: seed === 2 ? verdict : 'unsat' }) }
    const { value } = await prove(obligations, solver, 3).next()
    assert.is(value.failure, `${verdict}, with seed 2`)
  }
})

test('Z3 gives no verdict on a text that it cannot read to its end', async () => {
  assert.match((await z3.check('(assert false) (assert unknown)')).verdict, /^error/)
})

test('a theorem that the model lacks is an error, even if the proof has a fact of its name', () => {
  const { model, proof } = textsOf('order')
  const texts = { model: model.replace('theorem NoCycle', 'theorem Other'), proof: `${proof} lemma NoCycle: true` }
  throws(() => loadModel('order', texts), [ModelError, /order.model lacks the theorem NoCycle/])
})

test('order.model cannot give the theorems of consensus another meaning', () => {
  const { model, proof } = textsOf('order')
  const load = (changed: string) => () => loadModel('order', { model: changed, proof })
  throws(load(model.replace('>= n - f', '>= f')), [ModelError, /define slow differently/])
  throws(load(`${model} def Agreement = false`), [ModelError, /Agreement is declared twice/])
})

test('a counterexample gives the arguments, the state before the step, and the changes', async () => {
  const text = `${SORTS} var level(p): int  var on(p)  const strong(p)  axiom all: strong(P)
    action raise(p, b) { require strong(p) & !on(p) & level(p) = 0 & b = 7  level(p) := b  on(p) := true }
    invariant low: level(P) < 7`
  const model = readModel({ model: text, proof: '' })
  const obligation = obligationsOf(model).find(({ name }) => name === 'low after raise')!
  assert.equal(await counterexample(model, obligation, z3), [
    'Values:',
    '  p = node0, b = 7, P = node0',
    'State (all else is false):',
    '  strong(node0)',
    '  level(node0) = 0',
    'Changes:',
    "  level'(node0) = 7",
    "  on'(node0) = true",
  ])
})

test.run()
