import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { volume } from '../../support/volumes.ts'
import type { Sabotage } from './faults/sabotage.ts'
import { SABOTAGES } from './faults/sabotages.ts'
import { drawOptions } from './options.ts'
import { Shrinker } from './shrink.ts'
import { Simulation, type SimulationOutcome } from './simulation.ts'

const test = suite('what the simulator must find')

const MAX_SEEDS = 60

async function firstFailure(sabotage: Sabotage): Promise<SimulationOutcome | null> {
  for (let seed = 1; seed <= MAX_SEEDS; seed++) {
    volume('simulations of sabotaged replicas', 1)
    const outcome = await new Simulation(drawOptions(seed, 2000), wasmEngine, sabotage).run()
    if (outcome.failure !== null) return outcome
  }
  return null
}

for (const { name, sabotage } of SABOTAGES) {
  test(`finds ${name}`, async () => {
    const found = await firstFailure(sabotage)
    assert.is(found?.failure?.name, 'Violation', String(found?.failure?.stack))
  })
}

test('shrinks a failure to a shorter run that still fails', async () => {
  const { sabotage } = SABOTAGES[0] as (typeof SABOTAGES)[number]
  const found = (await firstFailure(sabotage)) as SimulationOutcome
  const { outcome } = await new Shrinker(found, wasmEngine, sabotage).run()
  assert.ok(outcome.failure !== null)
  assert.ok(outcome.events < found.events)
  const again = await new Simulation(outcome.options, wasmEngine, sabotage).run()
  assert.is(again.failure?.message, outcome.failure.message)
})

test.run()
