import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../../../../src/consensus/execution/result-buffer.ts'
import { onlyResult } from '../../../../../src/consensus/execution/results.ts'
import { Change, encodeWatch, readChanges } from '../../../../../src/consensus/execution/watch.ts'
import { realClock } from '../../../../../src/consensus/node/base/clock.ts'
import { Watches } from '../../../../../src/consensus/node/clients/watches/watches.ts'
import { ErrorCode } from '../../../../../src/core/base/errors.ts'
import { ExecutedSet } from '../../../../../src/core/protocol/executed.ts'
import { putCommand } from '../../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { utf8 } from '../../../../store/support.ts'
import { testBudget } from '../../../../support/clusters/test-budget.ts'
import { throws } from '../../../../support/throws.ts'

const test = suite('idle watches')

const MIB = 'x'.repeat(1 << 20)

/** The watches of a replica with a change log of 1 MiB by default, on a clock that only the test advances. */
class Peer {
  readonly executed = new ExecutedSet(1)
  readonly watches: Watches
  /** A turn reads the clock after each request that it checks, so this counts its work. */
  clockReads = 0
  readonly #store = new KeyValueMachine()
  #nowMs = 0

  constructor(firstName = 0, logBytes = 1 << 20) {
    let name = firstName
    const now = () => {
      this.clockReads++
      return this.#nowMs
    }
    this.watches = new Watches({
      core: this,
      freshness: { ageMs: null, freshMs: null, want() {}, hurry() {} },
      executor: { unfinished: null },
      options: {
        machine: this.#store,
        clock: { ...realClock, now },
        memoryBudget: testBudget(),
        random: () => name++ / 100,
        logBytes,
      },
      epoch: 1,
      clusterId: 'ab'.repeat(16),
      arm: () => {},
    })
    this.watches.keep()
  }

  turn(afterMs = 0): void {
    this.#nowMs += afterMs
    this.watches.turned(this.#nowMs)
  }

  /** Applies a put, and leaves its instance unfinished. */
  put(key: string, value = ''): void {
    const command = putCommand(key, value)
    const result = new ResultBuffer()
    result.begin()
    this.#store.apply(command, 0, command.length, result)
  }

  /** Reports a change as a custom state machine would, without storing it. */
  report(key: Uint8Array, value: Uint8Array): void {
    this.#store.watches.changed?.(key, 0, key.length, value)
  }

  /** Applies a put that ends an instance. */
  write(key: string, value = ''): void {
    this.put(key, value)
    const slot = this.executed.prefix(0) + 1
    this.executed.add(0, slot)
    this.watches.executed(0, slot)
  }

  /** Submits one request. The returned object collects its responses, each as a line of keys and marks. */
  poll(prefix: string, token: string = this.poll('', '').token): { token: string; responses: string[] } {
    const polled = { token, responses: [] as string[] }
    this.watches.submit(encodeWatch(utf8(prefix), token), (response) => {
      if (response.outcome !== 'done') return void polled.responses.push(response.code)
      const read = readChanges(onlyResult(response.results))
      const changes = read.changes.map((change) => new Change(change))
      polled.token = read.token
      polled.responses.push(changes.map(({ key, type }) => key || type).join(' '))
    })
    this.turn()
    return polled
  }
}

test('a write costs the same work beside 5,000 watches of other keys', () => {
  const workBeside = (idle: number) => {
    const peer = new Peer()
    const { token, responses } = peer.poll('key/')
    for (let i = 0; i < idle; i++) peer.poll(`key/${i}`, token)
    peer.clockReads = 0
    peer.write('key/written')
    peer.turn()
    assert.equal(responses, ['key/written'])
    return peer.clockReads
  }
  assert.is(workBeside(5000), workBeside(0))
})

test('a write reaches the watches of all prefixes of its key, and no others', () => {
  const peer = new Peer()
  const key = 'é'.repeat(512)
  const matching = ['', 'é', 'é', key.slice(1), key].map((prefix) => peer.poll(prefix))
  const others = ['e', 'éè', `${key}é`].map((prefix) => peer.poll(prefix))
  peer.write(key)
  peer.turn()
  for (const { responses } of matching) assert.equal(responses, [key])
  for (const { responses } of others) assert.equal(responses, [])
})

test('a watch that starts in the middle of an instance gets the earlier changes of that instance', () => {
  const peer = new Peer()
  peer.put('b')
  peer.put('a')
  const { responses } = peer.poll('a')
  peer.write('b')
  peer.turn()
  assert.equal(responses, ['a'])
})

test('an idle watch is not compacted when the log overflows, and its next token is valid on another replica', () => {
  const [here, there] = [new Peer(), new Peer(50)]
  const [woken, idle] = [here.poll('a'), here.poll('b')]
  for (const peer of [here, there]) {
    peer.write('other', MIB)
    // This value fills a response, which therefore ends before the log does.
    peer.write('a1', MIB.slice(0, 300_000))
    peer.write('a2')
  }
  here.turn(5000)
  assert.equal([woken.responses, idle.responses], [['a1'], ['']])
  there.write('b')
  assert.equal([there.poll('a', woken.token).responses, there.poll('b', idle.token).responses], [['a2'], ['b']])
})

test('an instance that is too large for the log compacts only the watches that need a dropped value', () => {
  const peer = new Peer(0, 32 << 20)
  const { token } = peer.poll('', '')
  const [early, idle] = [peer.poll('a'), peer.poll('b')]
  peer.put('a')
  peer.put('medium', MIB.slice(0, 100_000))
  for (let i = 0; i < 100; i++) peer.put(`large${i % 2}`, MIB)
  const late = peer.poll('a')
  peer.put('large2', 'small')
  peer.write('a')
  // The next instance has the whole limit again.
  peer.write('b', MIB)
  peer.turn()
  for (const { responses } of [early, late]) assert.equal(responses, ['a a'])
  assert.equal(idle.responses, ['b'])
  const resumed = ['medium', 'large2', 'large1', ''].map((prefix) => peer.poll(prefix, token).responses[0])
  assert.equal(resumed, ['medium', 'large2', 'compacted large1', 'a medium compacted a b'])
})

test('changes that are too many even without values compact only the watches of their common prefix', () => {
  const peer = new Peer(0, 32 << 20)
  const { token } = peer.poll('', '')
  peer.put('first')
  const key = utf8('many/0')
  for (let i = 0; i < 1_000_000; i++) peer.report(key.fill(0x30 + (i % 2), 5), key)
  peer.write('many/2')
  peer.write('next')
  const polls = ['first', 'next', 'mb', 'many/2', 'm'].map((prefix) => peer.poll(prefix, token))
  peer.turn()
  const resumed = polls.map(({ responses }) => responses[0])
  assert.equal(resumed, ['first', 'next', undefined, 'compacted many/2 current', 'compacted many/2 current'])
})

test('a single value above the limit of an instance is dropped alone', () => {
  const peer = new Peer(0, 32 << 20)
  const { token } = peer.poll('', '')
  peer.put('a', MIB)
  peer.report(utf8('huge'), new Uint8Array(20 << 20))
  peer.write('b')
  const resumed = ['a', 'b', 'huge'].map((prefix) => peer.poll(prefix, token).responses[0])
  assert.equal(resumed, ['a', 'b', 'compacted current'])
})

test('a watch that is ahead of the replica does not get again what it has seen', () => {
  const [ahead, behind] = [new Peer(), new Peer(50)]
  ahead.write('a1')
  const { responses } = behind.poll('a', ahead.poll('a').token)
  behind.write('a1')
  behind.write('a2')
  behind.turn()
  assert.equal(responses, ['a2'])
})

test('an idle watch is compacted when the state is replaced', () => {
  const peer = new Peer()
  const { responses } = peer.poll('a')
  peer.watches.restart()
  peer.turn()
  assert.equal(responses, ['compacted current'])
})

test('each idle watch gets one response, 5 s after its own request', () => {
  const peer = new Peer()
  const first = peer.poll('a')
  peer.turn(1000)
  const second = peer.poll('a')
  assert.is(peer.watches.dueMs, 5000)
  peer.turn(4000)
  assert.equal([first.responses, second.responses, peer.watches.dueMs], [[''], [], 6000])
  peer.write('a')
  peer.turn()
  assert.equal([first.responses, second.responses, peer.watches.dueMs], [[''], ['a'], Number.POSITIVE_INFINITY])
})

test('idle watches count towards the limit, and are refused once when the process was paused', () => {
  const peer = new Peer()
  const { token, responses } = peer.poll('a')
  for (let i = 1; i < 10_000; i++) peer.poll('a', token)
  throws(() => peer.poll('a'), 'busy')
  peer.watches.abandon(ErrorCode.timeout, 'paused')
  peer.write('a')
  assert.equal([peer.poll('a', token).responses, responses], [['a'], ['not_ready']])
})

test.run()
