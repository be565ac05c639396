import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SESSION_LIMITS } from '../../../../src/consensus/execution/sweep.ts'
import type { CommandError } from '../../../../src/core/base/errors.ts'
import { readTransactionResult } from '../../../../src/store/encoding/command-results.ts'
import { getCommand, putCommand, transactionCommand } from '../../../../src/store/encoding/commands.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { assertWithin, quickestMs, references } from '../../../support/time-limits.ts'
import { until } from '../../../support/until.ts'

const test = suite('the limit on cached session results')

const SESSIONS = 176
const READS = 3

test('176 sessions with 3 MiB of results each stay within the bound, and the status is quick', async () => {
  // On a busy machine the replicas seem distant, and the chain of forwarded batches would count as a session.
  const options = { requestTimeoutMs: 10_000, availableMemoryBytes: 32 * 2 ** 30, forwarding: false }
  const replicas = await Replicas.open(options)
  try {
    const value = new Uint8Array(1 << 20)
    await replicas.replica(0).propose(putCommand('v', value))
    const then = [{ increment: 'n' }, ...Array.from({ length: READS }, () => ({ get: 'v' }))]
    const propose = (i: number) => {
      return replicas
        .replica(i % 3)
        .propose(transactionCommand({ then }), { session: `s${i}`, first: 1, acknowledged: 0 })
    }
    for (let i = 0; i < SESSIONS; i++) {
      assert.is(readTransactionResult(await propose(i)).results.length, 1 + READS)
      const { bytes } = replicas.replica(0).status().sessions
      assert.ok(bytes <= SESSION_LIMITS.bytes, `${bytes} bytes after ${i + 1} sessions`)
    }
    const tookMs = quickestMs(() => replicas.replica(1).status())
    const { sessions } = replicas.replica(1).status()
    assertWithin(tookMs, references(3), 'the status')
    assert.equal([sessions.open, sessions.requests], [SESSIONS, SESSIONS])

    // A request whose result was swept is not applied again, and fails; a cached result is returned again.
    const gone = await propose(0).catch((error: CommandError) => error)
    assert.equal([(gone as CommandError).code, (gone as CommandError).outcome], ['result_gone', 'unknown'])
    assert.is(readTransactionResult((await propose(SESSIONS - 1)) as Uint8Array).results.length, 1 + READS)
    const count = await replicas.replica(2).propose(getCommand('n'))
    assert.is(Buffer.from(count.subarray(1)).toString(), String(SESSIONS))
    const hashes = () => new Set([0, 1, 2].map((id) => replicas.replica(id).status().stateHash))
    await until(() => hashes().size === 1, 'equal states')
  } finally {
    await replicas.close()
  }
})

test.run()
