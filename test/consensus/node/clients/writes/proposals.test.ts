import { createHmac } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { COMMAND_LIMITS } from '../../../../../src/consensus/execution/allowance.ts'
import { Budget, UNLIMITED } from '../../../../../src/consensus/execution/batch-execution.ts'
import { GroupReader } from '../../../../../src/consensus/execution/group-reader.ts'
import { encodeGroup, encodeOpen, type GroupOptions } from '../../../../../src/consensus/execution/groups.ts'
import { ResultWriter, Status } from '../../../../../src/consensus/execution/results.ts'
import { realClock } from '../../../../../src/consensus/node/base/clock.ts'
import { MaxAllowances } from '../../../../../src/consensus/node/base/max-allowances.ts'
import {
  ANY_REQUESTER,
  type GroupResponse,
  REPLICA_ITSELF,
  type Requester,
  type Respond,
  whenSettled,
} from '../../../../../src/consensus/node/base/requests.ts'
import { WINDOW } from '../../../../../src/consensus/node/clients/writes/batches/pacer.ts'
import { WriteLimits } from '../../../../../src/consensus/node/limits/write-limits.ts'
import { fromLatin1 } from '../../../../../src/core/base/bytes.ts'
import { hashed, hashKey } from '../../../../../src/core/engine/footprint.ts'
import { Instance } from '../../../../../src/core/protocol/instance.ts'
import type { Batch } from '../../../../../src/core/protocol/messages.ts'
import { putCommand } from '../../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { utf8 } from '../../../../store/support.ts'
import { proposalsOnLan } from '../../../../support/clusters/lan.ts'
import { throws } from '../../../../support/throws.ts'

const test = suite('proposals of clients')

const TIMEOUT_MS = 1000

class Client {
  readonly responses: string[] = []
  slot = 0
  last: Batch | null = null
  /** Words of the footprints of what was proposed. */
  #words: number[] = []
  readonly limits = new WriteLimits({ has: () => true, areFinal: () => false }, false)
  readonly longCommands = { awakeMs: 0 }
  readonly proposals = proposalsOnLan({
    core: {
      id: 2,
      slot: 2 ** 40 + 7,
      unexecutedWriters: (keys) => this.#writersOf(keys),
      propose: (batch: Batch) => {
        this.#words.push(batch.footprint.length)
        this.last = batch
        return new Instance(2, ++this.slot)
      },
    },
    options: {
      machine: new KeyValueMachine(),
      clock: realClock,
      requestTimeoutMs: TIMEOUT_MS,
      maxAllowances: new MaxAllowances(COMMAND_LIMITS),
    },
    limits: this.limits,
    longCommands: this.longCommands,
  })

  /** Instances that have not executed, `row.slot`, by the key that they write. */
  readonly unexecuted = new Map<string, readonly [row: number, slot: number]>()

  #writersOf(keys: Uint32Array): Float64Array {
    const found = [...this.unexecuted].flatMap(([key, instance]) => {
      hashKey(utf8(key))
      const at = keys.findIndex((lane, i) => i % 2 === 0 && lane === hashed.lo)
      return at < 0 ? [] : [at / 2, ...instance]
    })
    return Float64Array.from(found)
  }

  submit(keys: readonly string[], session?: GroupOptions, nowMs = 0): void {
    const group = encodeGroup(
      // A key with a hash tag adds no namespace to the footprint, whose words these tests count.
      keys.map((key) => putCommand(`{${key}}`, 'v')),
      session,
    )
    this.longCommands.awakeMs = nowMs
    this.proposals.submit(group, nowMs, (response: GroupResponse) => this.responses.push(response.outcome))
  }

  /** Executes the instance, and responds to its clients. */
  executed(slot: number, results: Uint8Array, nowMs: number): void {
    this.proposals.proposer.executed(slot, results, nowMs)
    this.proposals.responses.run(UNLIMITED)
  }

  /** Words of the footprints of all that can be proposed, which is proposed. */
  propose(nowMs = 0): number[] {
    this.#words = []
    this.proposals.turn(nowMs)
    return this.#words
  }
}

const FIRST: GroupOptions = { session: 's', first: 1, acknowledged: 0 }

function resultsOf(groups: number): Uint8Array {
  const results = new ResultWriter()
  for (let group = 0; group < groups; group++) {
    results.beginGroup()
    results.add(Status.applied, new Uint8Array(1))
    results.endGroup()
  }
  return results.take()
}

test('a retry of a request in flight joins it, and leaves none of its keys to the next batch', () => {
  const client = new Client()
  const keys = Array.from({ length: 1000 }, (_, i) => `k${i}`)
  client.submit(keys, FIRST)
  assert.equal(client.propose(), [1 + 2 * 1001])
  for (let retry = 0; retry < 3; retry++) client.submit(keys, FIRST)
  client.submit(['a'])
  assert.equal(client.propose(), [1 + 2 * 1])
})

test('a retry after an unknown outcome also joins it, and gets a response when it has executed', () => {
  const client = new Client()
  client.submit(['a'], FIRST)
  client.propose()
  client.proposals.poll(1000)
  assert.equal(client.responses, ['unknown'])
  client.submit(['a'], FIRST, 2000)
  assert.equal(client.propose(), [])
  client.proposals.poll(2999)
  assert.equal(client.responses, ['unknown'])
  client.executed(1, resultsOf(1), 0)
  assert.equal(client.responses, ['unknown', 'done'])
  client.submit(['a'], FIRST, 2000)
  assert.is(client.propose(2000).length, 1)
})

test('waiting requests are counted, and abandoned, once', () => {
  const client = new Client()
  client.submit(['a'])
  client.submit(['b'])
  assert.is(client.proposals.waiting, 2)
  client.propose()
  client.proposals.abandon('closed', 'closed')
  assert.is(client.proposals.waiting, 0)
  client.executed(1, resultsOf(2), 0)
  assert.equal(client.responses, ['unknown', 'unknown'])
})

/** Three groups have executed; the turn had time to respond to one. */
function withPendingResponses(): Client {
  const client = new Client()
  for (const key of ['a', 'b', 'c']) client.submit([key])
  client.propose()
  client.proposals.proposer.executed(1, resultsOf(3), 0)
  client.proposals.responses.run(new Budget({ work: 1, ms: Number.POSITIVE_INFINITY, now: () => 0 }))
  assert.equal(client.responses, ['done'])
  assert.is(client.proposals.waiting, 2)
  return client
}

test('an executed request has no deadline, and gets its response before the epoch ends', () => {
  const client = withPendingResponses()
  client.proposals.poll(2 * TIMEOUT_MS)
  assert.equal(client.responses, ['done'])
  assert.equal(client.proposals.handOver(true), [])
  assert.equal(client.responses, ['done', 'done', 'done'])
  assert.not.ok(client.proposals.responses.pending)
})

test('an executed request without a response yet is unknown after a process pause', () => {
  const client = withPendingResponses()
  client.proposals.abandon('timeout', 'the process of the replica was paused during the request')
  client.proposals.responses.run(UNLIMITED)
  assert.equal(client.responses, ['done', 'unknown', 'unknown'])
})

test('while only reads are accepted, a write is refused without side effects, unless it is already in flight', () => {
  const client = new Client()
  client.submit(['running'], FIRST)
  client.propose()
  client.limits.onlyReads = true
  throws(() => client.submit(['a']), 'disk_full')
  client.submit(['running'], FIRST)
  client.executed(1, resultsOf(1), 0)
  assert.equal(client.responses, ['done', 'done'])
  client.limits.onlyReads = false
  client.submit(['b'])
  assert.equal(client.propose(), [1 + 2 * 1])
})

test('each opened session gets a unique name from row, slot, count and cluster', () => {
  const client = new Client()
  const names: string[] = []
  for (let i = 0; i < 3; i++) client.proposals.submit(encodeOpen(), 0, () => {})
  client.propose()
  const { commands } = client.last as Batch
  const reader = new GroupReader()
  for (let at = 0; at < commands.length; at = reader.end) {
    reader.open(commands, at)
    names.push(Buffer.from(fromLatin1(reader.session())).toString('hex'))
  }
  const slot = '000107000000'
  const tailOf = (count: number) =>
    createHmac('sha256', new Uint8Array(16))
      .update(`cluster 2 0 ${2 ** 40 + 7} ${count}`)
      .digest('hex')
      .slice(0, 16)
  assert.equal(
    names,
    [0, 1, 2].map((count) => `0002${slot}0${count}00000000000000${tailOf(count)}`),
  )
})

/** A client whose window is full, so that what it submits waits. */
function stalled(): Client {
  const client = new Client()
  for (let i = 0; i < WINDOW; i++) {
    client.submit([`first ${i}`])
    client.propose()
  }
  return client
}

test('while the oldest command has waited for long, new ones are refused, and retries join the first', () => {
  const client = stalled()
  client.submit(['old'], FIRST, 0)
  client.propose()
  client.submit(['young'], undefined, TIMEOUT_MS / 4)
  throws(() => client.submit(['late'], undefined, TIMEOUT_MS / 4 + 1), 'busy')
  client.submit(['old'], FIRST, TIMEOUT_MS / 4 + 1)
  client.executed(1, resultsOf(1), 0)
  client.executed(2, resultsOf(1), 0)
  assert.is(client.propose(TIMEOUT_MS / 4 + 1).length, 2)
  client.submit(['late'], undefined, TIMEOUT_MS / 4 + 1)
})

test('a queue that large groups have filled still admits small ones, up to a fraction of its bytes', () => {
  const client = stalled()
  const large = encodeGroup([putCommand('large', new Uint8Array(100_000))])
  const submitLarge = (nowMs: number) => {
    client.longCommands.awakeMs = nowMs
    client.proposals.submit(large, nowMs, () => {})
  }
  for (let i = 0; i < 10; i++) submitLarge(0)
  client.propose()
  const lateMs = TIMEOUT_MS / 4 + 1
  throws(() => submitLarge(lateMs), 'busy')
  let admitted = 0
  throws(() => {
    for (; admitted < 1000; admitted++) client.submit(['small'], undefined, lateMs)
  }, 'busy')
  assert.ok(admitted > 100, `${admitted} were admitted`)
})

/** A client with as many large writes of the key `large` in flight as are admitted, and more that wait. */
function saturated(route: 'free' | 'blocked'): Client {
  const client = new Client()
  if (route === 'blocked') client.unexecuted.set('large', [0, 7])
  const put = putCommand('{large}', new Uint8Array(1_000_000))
  for (let i = 0; i < 7; i++) client.proposals.submit(encodeGroup([put, put]), 0, () => {})
  assert.is(client.propose().length, 5)
  return client
}

for (const route of ['free', 'blocked'] as const) {
  test(`small groups overtake ${route} large ones, unless they interfere with a group that waits`, () => {
    const client = saturated(route)
    client.unexecuted.set('hot', [0, 8])
    for (const keys of [['a'], ['large', 'b'], ['b'], ['hot']]) client.submit(keys)
    assert.equal(client.propose(), [1 + 2 * 2])
    client.executed(client.slot, resultsOf(2), 0)
    assert.equal(client.responses, ['done', 'done'])
    client.submit(['b'])
    assert.equal(client.propose(), [])
  })
}

test('overtaking batches keep their order after no-ops, and leave half of the window to the others', () => {
  const client = saturated('free')
  const proposed = Array.from({ length: WINDOW }, (_, i) => {
    client.submit(i === 0 ? ['a'] : ['a', 'b'])
    return client.propose()
  })
  assert.is(proposed.flat().length, WINDOW / 2)
  for (const slot of [7, 6]) client.proposals.proposer.rejected(slot)
  assert.equal(client.propose(), [1 + 2 * 1, 1 + 2 * 2])
})

for (const route of ['free', 'blocked'] as const) {
  test(`after slow flights with large results, few ${route} commands are in flight`, () => {
    const client = new Client()
    if (route === 'blocked') client.unexecuted.set('k', [0, 7])
    const results = new ResultWriter()
    for (const nowMs of [0, 5000]) {
      client.submit(['k'], undefined, nowMs)
      client.propose(nowMs)
      results.beginGroup()
      results.add(Status.applied, new Uint8Array(200_000))
      results.endGroup()
      client.executed(client.slot, results.take(), nowMs + 5000)
    }
    client.submit(['k'], undefined, 10_000)
    client.proposals.proposer.queue.close()
    for (let i = 0; i < 500; i++) client.submit(['k'], undefined, 10_000)
    const commands = client.propose(10_000).reduce((sum, words) => sum + (words - 1) / 2, 0)
    assert.ok(commands > 0 && commands < 64, `${commands} commands`)
  })
}

test('a long turn does not count as queueing time', () => {
  const client = new Client()
  client.submit(['a'], undefined, 0)
  client.submit(['b'], undefined, 2 * TIMEOUT_MS)
  assert.equal(client.propose(4 * TIMEOUT_MS), [1 + 2 * 2])
  assert.equal(client.responses, [])
})

test('batches that became no-ops are proposed again in order, here or in the next epoch', () => {
  const client = new Client()
  const batches = [['k'], ['k', 'a'], ['k', 'a', 'b']]
  for (const keys of batches) {
    client.submit(keys)
    client.propose()
  }
  client.submit(['k', 'a', 'b', 'c'])
  for (const slot of [1, 2]) client.proposals.proposer.rejected(slot)
  const again = client.propose()
  assert.equal(
    again,
    again.toSorted((a, b) => a - b),
  )
  assert.is(again.length, 3)
  client.proposals.proposer.rejected(4)
  const sizes = client.proposals.handOver(true).map(({ group }) => group.length)
  assert.equal(
    sizes,
    sizes.toSorted((a, b) => a - b),
  )
  assert.is(sizes.length, 4)
})

test('a batch queued for too long is refused and never proposed, unless it was proposed before', () => {
  const client = stalled()
  client.submit(['a'], FIRST, 0)
  client.propose()
  client.submit(['b'], undefined, TIMEOUT_MS / 4)
  client.propose(TIMEOUT_MS / 4)
  client.proposals.proposer.rejected(1)
  client.proposals.poll(TIMEOUT_MS / 2 + 1)
  assert.equal(client.responses, ['refused'])
  client.proposals.poll(TIMEOUT_MS)
  assert.equal(client.responses.slice(0, 2), ['refused', 'refused'], 'b waited, too')
  client.submit(['a'], FIRST, TIMEOUT_MS)
  assert.equal(new Set(client.responses.slice(2)), new Set(['unknown']), 'the rest was proposed')
  assert.is(client.responses.length, 2 + WINDOW)
  for (let slot = 2; slot <= WINDOW; slot++) client.executed(slot, resultsOf(1), TIMEOUT_MS)
  assert.is(client.propose(TIMEOUT_MS).length, 1, 'the repetition of a; no client awaits what became a no-op')
})

test('after a cut, a no-op is proposed again without the groups of remote clients', () => {
  const client = new Client()
  const { proposals } = client
  const submit = (key: string, requester: Requester) => {
    const settled: Respond = ({ outcome }) => client.responses.push(`${key} ${outcome}`)
    proposals.submit(encodeGroup([putCommand(key, '')]), 0, (response) => whenSettled(response, settled), requester)
  }
  const again = () => {
    proposals.proposer.rejected(client.slot)
    client.propose()
    return ['remote', 'embedded', 'put-back'].filter((key) => Buffer.from(client.last?.commands ?? []).includes(key))
  }
  submit('remote', { ...ANY_REQUESTER, signal: { aborted: true } })
  submit('embedded', { ...ANY_REQUESTER, origin: 'application' })
  submit('put-back', REPLICA_ITSELF)
  client.propose()
  assert.equal(again(), ['remote', 'embedded', 'put-back'], 'a client that has only disconnected is served')
  proposals.abandonRemote('cut off')
  assert.equal(again(), ['embedded', 'put-back'])
  proposals.poll(TIMEOUT_MS)
  assert.equal(again(), ['put-back'])
  client.executed(client.slot, resultsOf(1), TIMEOUT_MS)
  assert.equal(client.responses, ['remote refused', 'embedded refused', 'put-back done'])
})

test('groups that wait for other replicas get their own, later instance, with the groups that follow them', () => {
  const client = new Client()
  client.unexecuted.set('hot', [0, 7])
  for (const keys of [['a'], ['b', 'hot'], ['c'], ['b'], ['d', 'e']]) client.submit(keys)
  assert.equal(client.propose(), [1 + 2 * 4, 1 + 2 * 3])
  client.executed(2, resultsOf(2), 0)
  assert.equal(client.responses, ['done', 'done'])
  client.executed(1, resultsOf(3), 0)
  assert.is(client.responses.length, 5)
})

test('a group that waits for an own instance is blocked only if that instance waits for other replicas', () => {
  const client = new Client()
  client.unexecuted.set('hot', [0, 7])
  client.submit(['a'], { session: 's', first: 1, acknowledged: 0 })
  client.submit(['hot'], { session: 't', first: 1, acknowledged: 0 })
  assert.is(client.propose().length, 2)
  client.unexecuted.clear()
  client.unexecuted.set('session:s', [2, 1])
  client.unexecuted.set('session:t', [2, 2])
  client.submit(['b'], { session: 's', first: 2, acknowledged: 0 })
  client.submit(['c'], { session: 't', first: 2, acknowledged: 0 })
  client.submit(['d'])
  assert.equal(client.propose(), [1 + 2 * 3, 1 + 2 * 2])
})

test('a request submitted from the callback of an abandoned write is not abandoned with it', () => {
  const { proposals } = new Client()
  const outcomes: string[] = []
  const write = (key: string) =>
    proposals.submit(encodeGroup([putCommand(key, 'v')]), 0, ({ outcome }) => {
      outcomes.push(`${key} ${outcome}`)
      // Like a Redis client with a long pipeline, submit the next commands immediately.
      if (outcomes.length < 5) write(`behind ${key}`)
    })
  write('a')
  proposals.abandon('timeout', 'the process of the replica was paused during the request')
  assert.equal(outcomes, ['a unknown'])
  assert.is(proposals.waiting, 1)
})

test.run()
