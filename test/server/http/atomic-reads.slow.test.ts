import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Replicas } from '../../support/clusters/replicas.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { type CounterOperation, checkCounters } from '../../verify/simulator/applications/atomic-reads.ts'
import { ask } from './ask.ts'

const test = suite('read-only transactions over HTTP')

test('are strictly serializable beside independent writes at all replicas', async () => {
  const [replicas, random] = [await Replicas.open(), new Random(freshSeed())]
  const transact = async (then: object[]) => {
    const { status, text } = await ask(replicas.url(random.below(3)), 'POST', '/transaction', JSON.stringify({ then }))
    if (status !== 200) return null
    const results: { number?: number; value?: string }[] = JSON.parse(text).results
    return String(results.map(({ number, value }) => number ?? Number(value ?? 0)))
  }
  try {
    for (let round = 0; round < 30; round++) {
      const keys = [0, 1, 2, 3].map((at) => `counter${round}.${at}`)
      const history: CounterOperation[] = []
      let moment = 0
      const run = async (input: number | 'read', process: number) => {
        for (let left = input === 'read' ? 3 : 1; left > 0; left--) {
          await pause(random.below(8))
          const calledAt = ++moment
          const output = await transact(input === 'read' ? keys.map((get) => ({ get })) : [{ increment: keys[input] }])
          const returnedAt = output === null ? Number.POSITIVE_INFINITY : ++moment
          history.push({ process, input, calledAt, output, returnedAt })
        }
      }
      await Promise.all(([0, 1, 2, 3, 'read', 'read', 'read'] as const).map(run))
      checkCounters(history)
    }
    const probed = [0, 1, 2].map((id) => replicas.replica(id).metrics().reads.complete ?? 0)
    assert.ok(Math.max(...probed) > 0, 'some have bypassed the log')
  } finally {
    await replicas.close()
  }
})

test.run()
