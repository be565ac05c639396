import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { closeMachine } from '../../../../src/consensus/execution/lifecycle.ts'
import type { StateMachine, Watchable } from '../../../../src/consensus/execution/machine.ts'
import { beginMachineRestore, captureMachine } from '../../../../src/consensus/execution/machine-snapshot.ts'
import type { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { ResultReader, ResultWriter, Status } from '../../../../src/consensus/execution/results.ts'
import { decodeWatch, Watch } from '../../../../src/consensus/execution/watch.ts'
import { checkedSecrets } from '../../../../src/consensus/node/options.ts'
import type { Replica } from '../../../../src/consensus/node/replica.ts'
import type { EpaxosError } from '../../../../src/core/base/errors.ts'
import { keyspaceWith } from '../../../support/machines/capabilities.ts'
import { throws } from '../../../support/throws.ts'
import { until } from '../../../support/until.ts'
import { machineWith, openAlone } from './lone-replica.ts'

const test = suite('application code that throws, returns promises, keeps buffers or calls its replica')

const [READ, WRITE] = [Uint8Array.of(0), Uint8Array.of(1)]

async function using(members: Partial<StateMachine>, act: (replica: Replica) => unknown, options = {}): Promise<void> {
  const replica = await openAlone(machineWith(members), options)
  try {
    await act(replica)
  } finally {
    await replica.close()
  }
}

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'done',
    ({ code, message }: EpaxosError) => `${code}: ${message}`,
  )

function throwing(thrown: unknown): () => never {
  return () => {
    throw thrown
  }
}

/** Returns the error with which the replica stops after a write. */
async function failureOf(members: Partial<StateMachine>): Promise<Error> {
  let failure: Error | undefined
  const write = async (replica: Replica) => {
    await outcomeOf(replica.propose(WRITE))
    await until(() => failure !== undefined, 'the replica to fail')
  }
  await using(members, write, { onFailure: (error: Error) => (failure = error) })
  return failure as Error
}

test('whatever apply throws for a write, the replica stops with an Error', async () => {
  for (const thrown of [null, undefined, 'text', Object.create(null)]) {
    const failure = await failureOf({ apply: throwing(thrown) })
    assert.instance(failure, Error)
    assert.is(failure.cause, thrown)
  }
})

test('a value without a prototype that is thrown for a read or in footprint only refuses the command', async () => {
  for (const method of ['apply', 'footprint']) {
    await using({ [method]: throwing(Object.create(null)) }, async (replica) => {
      assert.match(await outcomeOf(replica.propose(READ)), /^bad_command/)
      throws(() => replica.readStale(READ), 'bad_command')
      assert.is(replica.notReady, null)
    })
  }
})

test('a method that returns a promise counts as one that throws', async () => {
  const rejecting = () => Promise.reject(new Error('too late'))
  assert.match((await failureOf({ apply: rejecting })).message, 'apply must not return a promise')
  const timestamps = { stamp: rejecting, expiries: null }
  for (const members of [{ apply: rejecting }, { footprint: rejecting }, { timestamps }]) {
    await using(members, async (replica) => {
      assert.match(await outcomeOf(replica.propose(READ)), /^bad_command.*must not return a promise/)
    })
  }
})

test('endBatch, restore and finish must not return a promise either', async () => {
  const late = () => Promise.resolve()
  const machines = {
    endBatch: machineWith({ lifecycle: { endBatch: late, close: () => {} } }),
    restore: machineWith({ restore: late }),
    finish: machineWith({
      incremental: { capture: throwing(null), beginRestore: () => ({ steps: [], finish: late }) },
    }),
  }
  for (const [method, machine] of Object.entries(machines)) {
    const restore = async () => beginMachineRestore(machine, () => []).finish()
    assert.match(await outcomeOf(restore()), `${method} must not return a promise`)
  }
})

test('a value without a prototype that snapshot or close throws fails only that call', async () => {
  const fail = throwing(Object.create(null))
  throws(() => captureMachine(machineWith({ snapshot: fail })), 'storage')
  const warnings: string[] = []
  await closeMachine(machineWith({ lifecycle: { endBatch: () => {}, close: fail } }), (text) => warnings.push(text))
  assert.is(warnings.length, 1)
})

test('within endBatch, close waits for the end of the turn', async () => {
  let inner: () => void = () => {}
  await using({ lifecycle: { endBatch: () => inner(), close: () => {} } }, async (replica) => {
    const seen: unknown[] = []
    inner = () => {
      void replica.close()
      seen.push(replica.notReady)
    }
    await replica.propose(WRITE)
    assert.is(seen[0], null)
  })
})

test('an exception in the work of a timer stops the replica, not the process', async () => {
  let isDue = false
  const maintenance = {
    get isDue() {
      return isDue
    },
    step: throwing(null),
  }
  const apply = () => {
    isDue = true
  }
  const failure = await failureOf({ keyspace: keyspaceWith({ maintenance }), apply })
  assert.is(failure.cause, null)
})

test('an exception in hides refuses the watch, and stops no replica', async () => {
  const watches: Watchable = { changed: null, order: () => null, each: () => true, hides: throwing(new Error('no')) }
  await using(
    { watches, apply: (bytes, start, end) => watches.changed?.(bytes, start, end, null) },
    async (replica) => {
      const batches = replica.watch('').batches()
      await batches.next()
      await replica.propose(WRITE)
      assert.match(await outcomeOf(batches.next()), /^bad_command/)
      assert.is(replica.notReady, null)
    },
  )
})

test('an exception in expiries.before refuses the command', async () => {
  const expiries = { nextMs: 0, due: () => [], isExpireCommand: () => false, before: throwing(new Error('no')) }
  await using({ timestamps: { stamp: () => {}, expiries } }, async (replica) => {
    assert.match(await outcomeOf(replica.propose(WRITE)), /^bad_command/)
  })
})

const echo: StateMachine['apply'] = (bytes, start, end, result) => result.bytes(bytes, start, end)

test('a proposal from within footprint is refused, and leaves the command that is being prepared intact', async () => {
  let inner: () => void = () => {}
  const footprint: StateMachine['footprint'] = (bytes, start, end, keys) => {
    if (bytes[start] === 1) inner()
    keys.write(bytes, start, end)
  }
  await using({ footprint, apply: echo }, async (replica) => {
    const calls: Promise<Uint8Array>[] = []
    inner = () => calls.push(replica.propose(Uint8Array.of(2)))
    assert.equal([...(await replica.propose(WRITE))], [1])
    assert.match(await outcomeOf(calls[0] as Promise<Uint8Array>), /^bad_command: invalid call/)
  })
})

test('within apply, a stale read is refused, and close waits for the command', async () => {
  let inner: () => void = () => {}
  await using({ apply: (bytes, start) => void (bytes[start] === 1 && inner()) }, async (replica) => {
    const seen: unknown[] = []
    inner = () => {
      seen.push(outcomeOf((async () => replica.readStale(READ))()))
      void replica.close()
      seen.push(replica.notReady)
    }
    await replica.propose(WRITE)
    assert.match((await seen[0]) as string, /^bad_command: invalid stale read/)
    assert.is(seen[1], null)
  })
})

const MISUSES: Readonly<Record<string, (result: ResultBuffer) => void>> = {
  'text as bytes': (result) => result.bytes('text' as never),
  'an ArrayBuffer': (result) => result.bytes(new ArrayBuffer(4) as never),
  'a reversed range': (result) => result.bytes(new Uint8Array(8), 6, 2),
  'a range beyond the end': (result) => result.bytes(new Uint8Array(8), 6, 9),
  'a patch before the result': (result) => result.patchU32(-9, 0),
  'a patch after the result': (result) => result.patchU32(0, 0),
  'work that is not a number': (result) => result.addWork(Number.NaN),
  'an unknown resource': (result) => result.exceed('time' as never, 1),
}

/** Returns the statuses and results of a group: one result of 7, what `between` adds, and one result of 8. */
function resultsAround(between: (writer: ResultWriter, kept: ResultBuffer) => void): number[][] {
  const writer = new ResultWriter()
  writer.beginGroup()
  const kept = writer.begin()
  kept.u8(7)
  writer.end(Status.applied)
  between(writer, kept)
  writer.add(Status.applied, Uint8Array.of(8))
  writer.endGroup()
  const reader = new ResultReader(writer.take())
  const all: number[][] = []
  while (reader.next()) all.push(reader.status === Status.applied ? [...reader.result] : [-reader.status])
  return all
}

for (const [name, misuse] of Object.entries(MISUSES)) {
  test(`a read that passes ${name} fails alone`, () => {
    const machine = machineWith({ apply: (_bytes, _start, _end, result) => misuse(result) })
    assert.equal(
      resultsAround((writer) => writer.read(machine, READ, 0, 1)),
      [[7], [-Status.failed], [8]],
    )
  })
}

test('a result buffer that is written after apply has returned changes no result', () => {
  assert.equal(
    resultsAround((_, kept) => kept.text('late')),
    [[7], [8]],
  )
})

test('readStale checks its argument, leaves it unchanged, and returns bytes that the caller owns', async () => {
  const timestamps = { stamp: (bytes: Uint8Array, start: number) => void bytes.set([9], start + 1), expiries: null }
  await using({ timestamps, apply: (_bytes, _start, _end, result) => result.u8(5) }, (replica) => {
    const command = Uint8Array.of(0, 0)
    replica.readStale(command).fill(6)
    assert.equal([...replica.readStale(command), ...command], [5, 0, 0])
    throws(() => replica.readStale('text' as never), /must be a Uint8Array/)
  })
})

test('a watch and a secret do not keep the Buffer of the caller', async () => {
  const buffer = Buffer.from('12345678')
  const secret = checkedSecrets(buffer) as Uint8Array
  let prefix: Uint8Array = buffer
  const watch = new Watch(
    buffer,
    {},
    {
      clock: { now: () => 0, wall: () => 0 },
      async poll(group) {
        prefix = decodeWatch(group).prefix
        return null
      },
    },
  )
  buffer.fill(0)
  await watch.batches().next()
  assert.equal([Buffer.from(prefix).toString(), Buffer.from(secret).toString()], ['12345678', '12345678'])
})

test('a logger that throws or rejects loses its lines, and is reported', async () => {
  for (const fail of [throwing(new Error('no space')), () => Promise.reject(new Error('no space'))]) {
    const warned = once(process, 'warning')
    await using({}, (replica) => replica.propose(WRITE), { logger: { info: fail, warn: fail, error: fail } })
    assert.is((await warned)[0].message, 'failed to log a line: no space')
  }
})

test('options of a wrong type are refused', async () => {
  const logger = { info: () => {}, warn: () => {} }
  const wrong = { logger, onFailure: 'exit', bootstrap: 'false', exitIfRefused: 'false', requestTimeoutMs: '2000' }
  for (const [name, value] of Object.entries(wrong)) {
    assert.match(await outcomeOf(using({}, () => {}, { [name]: value })), `configuration: invalid ${name}: must`)
  }
})

test('a membership change of a wrong shape is refused', async () => {
  const wrong = [
    [null, false],
    [{ kind: 'delete', id: 0 }, false],
    [{ kind: 'remove', id: '0' }, false],
    [{ kind: 'writes', readOnly: true }, false],
    [{ kind: 'remove', id: 0 }, 'false'],
  ] as [never, never][]
  await using({}, async (replica) => {
    for (const given of wrong)
      assert.match(await outcomeOf(replica.change(...given)), /^bad_change: invalid \w+ of a change/)
  })
})

test.run()
