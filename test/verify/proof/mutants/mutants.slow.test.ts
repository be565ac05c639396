/** A model that says too little proves anything. These tests show that each rule matters, and that each can be used. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Model } from '../../../../proof/language.ts'
import { loadModel, MODEL_NAMES, textsOf } from '../../../../proof/models.ts'
import { obligationsOf } from '../../../../proof/obligations.ts'
import { openZ3 } from '../../../../proof/solver.ts'
import { idleActions } from '../idle-actions.ts'
import { CONSENSUS_MUTANTS } from './consensus.ts'
import { ORDER_MUTANTS } from './order.ts'
import { type ModelMutant, tell } from './story.ts'

const test = suite('the mutants of the models')

const MUTANTS = { epaxos: CONSENSUS_MUTANTS, order: ORDER_MUTANTS }

/** With finite sorts, the solver finds an example quickly. */
const SIZES = {
  epaxos: { node: 3, inst: 2, value: 3, set: 4, ids: 1 },
  order: { node: 2, inst: 2, value: 3, set: 2, ids: 4, read: 1 },
}

const z3 = await openZ3(120)
test.after(z3.close)

function checkStory(story: NonNullable<ModelMutant['story']>, mutated: Model, sound: Model): void {
  const { violated, refusal } = tell(mutated, story)
  assert.ok(violated.includes(story.violates), refusal ?? `the story violates only: ${violated}`)
  for (const name of violated) assert.is(mutated.facts.get(name)!.kind, 'theorem', `the story breaks the axiom ${name}`)
  assert.equal(tell(sound, story).violated, [])
}

for (const modelName of MODEL_NAMES) {
  const texts = textsOf(modelName)
  const sound = loadModel(modelName)

  for (const { name, patch, fails, story } of MUTANTS[modelName]) {
    test(`${modelName}: ${name}`, async () => {
      assert.is(texts.model.split(patch[0]).length, 2, 'the patch must fit once')
      const mutated = loadModel(modelName, { ...texts, model: texts.model.replace(...patch) })
      const obligation = obligationsOf(mutated).find((candidate) => candidate.name === fails)
      assert.ok(obligation, `there is no obligation ${fails}`)
      assert.is((await z3.check(obligation.problem(SIZES[modelName]).text)).verdict, 'sat')
      if (story !== undefined) checkStory(story, mutated, sound)
    })
  }

  test(`${modelName}: each action can fire`, async () => {
    assert.equal(await idleActions(sound, z3, SIZES[modelName]), [])
  })
}

test.run()
