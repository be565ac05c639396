import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import { memoryShares } from '../../../../src/consensus/system/memory.ts'
import { putCommand, transactionCommand } from '../../../../src/store/encoding/commands.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('sessions with little memory')

test('with the smallest share, many sessions, a long pipeline and a burst of large results all work', async () => {
  const availableMemoryBytes = 256 << 20
  const replicas = await Replicas.open({ availableMemoryBytes })
  try {
    const db = await connect(replicas.url(0), { requestTimeoutMs: 120_000 })
    const other = replicas.replica(1)
    await other.propose(putCommand('v', new Uint8Array(1 << 20)))
    let peak = 0
    const propose = async (session: string, command: Uint8Array) => {
      await other.propose(command, { session, first: 1, acknowledged: 0 })
      peak = Math.max(peak, other.metrics().sessionMemoryBytes)
    }
    const small = transactionCommand({ then: [{ increment: 'small' }] })
    await Promise.all(Array.from({ length: 2000 }, (_, i) => propose(`small${i}`, small)))
    const large = transactionCommand({ then: [{ increment: 'large' }, { get: 'v' }, { get: 'v' }] })
    const burst = Array.from({ length: 24 }, (_, i) => propose(`large${i}`, large))
    const counts = await Promise.all(Array.from({ length: 20_000 }, () => db.increment('pipelined')))
    await Promise.all(burst)
    assert.ok(counts.every((count, i) => count === i + 1))
    assert.equal([await db.get('small'), await db.get('large')], ['2000', '24'])
    assert.ok(peak <= memoryShares(availableMemoryBytes).sessionBytes, `${peak} bytes`)
    await db.close()
  } finally {
    await replicas.close()
  }
})

test.run()
