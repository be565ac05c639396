import * as assert from 'uvu/assert'
import { suite } from '../../support/suite.ts'
import {
  anomaliesOf,
  longestPauseMs,
  OUTAGE_MS,
  type Outcome,
  PLANNED,
  SATURATED,
  SLOW,
  violationsOf,
} from './outcome.ts'
import { CLIENTS, CLUSTER_CLIENTS, readRecipes, SHARDS_PAGE } from './recipes.ts'

const test = suite('the checks of the failover recipes')

test('lost, repeated and late writes are found, and a failed write may be applied or not', () => {
  assert.equal(anomaliesOf([1, 4], [1, 3, 2, 4]), { lost: 0, twice: 0, late: 0 })
  assert.equal(anomaliesOf([1, 2, 3], [1, 3, 3]), { lost: 1, twice: 1, late: 0 })
  assert.equal(anomaliesOf([1, 3], [1, 3, 2]), { lost: 0, twice: 0, late: 1 })
  assert.equal(anomaliesOf([1, 2], [1, 2, 1]), { lost: 0, twice: 1, late: 1 })
})

test('the pause of a client that never resumes lasts until the end', () => {
  assert.is(longestPauseMs([0, 110, 120, 900], 100, 500), 380)
})

function count(change: Partial<Outcome>): number {
  const names = { system: 'epaxos', event: PLANNED, via: 'HAProxy', client: 'RQ', version: '2' }
  return violationsOf({ ...names, pauseMs: 0, errors: 0, exits: 0, lost: 0, twice: 0, late: 0, ...change }).length
}

test('each broken promise is a violation', () => {
  assert.equal(
    [{ lost: 1 }, { twice: 1 }, { late: 1 }, { exits: 1 }, { pauseMs: OUTAGE_MS }].map(count),
    [1, 1, 1, 1, 1],
  )
  assert.equal([{}, { event: 'kill', pauseMs: 11_000 }, { event: SLOW, pauseMs: 11_000 }].map(count), [0, 0, 1])
})

test('a queue may lose only the one job that is being delivered, and none that the replica can put back', () => {
  const events = ['kill', 'freeze', 'lost machine', 'cut from peers', SLOW, PLANNED, SATURATED]
  const violations = (client: string, lost: number) => events.map((event) => count({ event, client, lost }))
  assert.equal(violations('Sidekiq', 1), [0, 0, 0, 1, 1, 1, 1])
  for (const client of ['Celery', 'RQ']) assert.equal(violations(client, 1), [0, 0, 0, 0, 0, 1, 1])
  assert.equal(violations('RQ', 2), [1, 1, 1, 1, 1, 1, 1])
  assert.equal(violations('BullMQ', 1), [1, 1, 1, 1, 1, 1, 1])
})

test('the page gives every client a recipe for HAProxy', () => {
  const recipes = readRecipes().filter(({ via, source }) => via === 'HAProxy' && source.includes('6400'))
  assert.equal(
    recipes.map(({ client }) => client),
    CLIENTS,
  )
})

test('the page on shards gives every cluster client a recipe', () => {
  const clients = readRecipes(SHARDS_PAGE, CLUSTER_CLIENTS).map(({ client }) => client)
  assert.equal(clients, CLUSTER_CLIENTS)
})

test.run()
