import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../../src/client/index.ts'
import { CONSISTENCIES } from '../../../../../src/consensus/codec/client-messages.ts'
import type { CommandError } from '../../../../../src/core/base/errors.ts'
import { ResultOutcome, readResult } from '../../../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand } from '../../../../../src/store/encoding/commands.ts'
import { Replicas } from '../../../../support/clusters/replicas.ts'
import { faultyReads } from '../../../../support/machines/faulty-reads.ts'
import { rejects, throws } from '../../../../support/throws.ts'

const MEBIBYTE = 1 << 20

const test = suite('proposing to a replica')
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ count: 1 })
})
test.after(() => replicas.close())

test('a request number too far beyond the acknowledged one is not applied, and its outcome is unknown', async () => {
  const replica = replicas.replica(0)
  const session = { session: 'far', first: 2 ** 20 + 1, acknowledged: 0 }
  const refusal = await replica.propose(putCommand('far', 'x'), session).catch((error) => error)
  assert.is(codeAndOutcome(refusal), 'busy unknown')
  assert.is(readResult(await replica.propose(getCommand('far'))).outcome, ResultOutcome.absent)
})

test('a request is applied once, and its outcome is unknown if it is repeated after its acknowledgement', async () => {
  const replica = replicas.replica(0)
  const propose = (first: number, acknowledged: number) =>
    replica.propose(incrementCommand('once', 1), { session: 'once', first, acknowledged })
  for (const expected of ['1', '1']) assert.is(Buffer.from(readResult(await propose(1, 0)).value).toString(), expected)
  await propose(2, 1)
  assert.is(codeAndOutcome(await propose(1, 0).catch((error) => error)), 'session_expired unknown')
})

test('a read at which the machine halts or throws is a bad command, at every consistency level', async () => {
  const own = await Replicas.open({ count: 1, machine: faultyReads })
  try {
    const client = await connect(own.url(0))
    for (const read of [Buffer.from('h'), Buffer.from('t')]) {
      const ways = CONSISTENCIES.map((consistency) => () => client.execute(read, { reads: true, consistency }))
      for (const way of [...ways, () => own.replica(0).propose(read)]) {
        assert.is(codeAndOutcome((await way().catch((error) => error)) as CommandError), 'bad_command refused')
      }
      throws(
        () => own.replica(0).readStale(read),
        read.toString() === 't' ? ['bad_command', /no such account/] : 'bad_command',
      )
    }
    for (const letter of 'plqs') {
      const read = client.execute(Buffer.from(letter), { reads: true })
      assert.is(codeAndOutcome((await read.catch((error) => error)) as CommandError), 'bad_command refused', letter)
    }
    await rejects(client.watch('', { present: true })[Symbol.asyncIterator]().next(), 'bad_command')
    assert.equal([...(await client.execute(Buffer.from('w')))], [1])
    await client.close()
  } finally {
    await own.close()
  }
})

// This test is last: its turn is so long that a slow machine detects a pause, which fails the next request.
test('reads whose results do not fit into one instance are resent, and every call gets its result', async () => {
  const replica = replicas.replica(0)
  await replica.propose(putCommand('large', new Uint8Array(MEBIBYTE)))
  // One turn, so one batch.
  const reads = Array.from({ length: 80 }, () => replica.propose(getCommand('large')))
  const number = replica.propose(incrementCommand('n', 1))
  const values = await Promise.all(reads)
  assert.is(Buffer.from(readResult(await number).value).toString(), '1')
  for (const value of values) assert.is(readResult(value).value.length, MEBIBYTE)
})

function codeAndOutcome({ code, outcome }: CommandError): string {
  return `${code} ${outcome}`
}

test.run()
