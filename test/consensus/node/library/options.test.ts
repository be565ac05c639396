import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { type ReplicaOptions, resolveOptions } from '../../../../src/consensus/node/options.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { PrintingMachine } from '../../../../src/store/printing.ts'
import { rejects, throws } from '../../../support/throws.ts'

const test = suite("a replica's options")

const good: ReplicaOptions = { id: 0, peers: ['127.0.0.1:7101'], data: 'data', machine: new KeyValueMachine() }

function refused(wrong: Partial<ReplicaOptions>, why: RegExp): void {
  throws(() => resolveOptions({ ...good, ...wrong }), ['configuration', why])
}

test('an invalid option is refused and named', () => {
  assert.is(resolveOptions(good).requestTimeoutMs, 2000)
  refused({ id: 1 }, /invalid id: .* got 1/)
  refused({ id: 0.5 }, /invalid id: .* got 0\.5/)
  refused({ peers: [] }, /got 0/)
  refused(
    { peers: '127.0.0.1:7101' as unknown as string[] },
    /peers: must be an array of addresses, got 127\.0\.0\.1:7101/,
  )
  refused({ machine: KeyValueMachine as unknown as KeyValueMachine }, /must be a state machine.*got a function/)
  refused({ peers: ['127.0.0.1'] }, /must be HOST:PORT, got 127\.0\.0\.1$/)
  refused({ peers: ['127.0.0.1:65536'] }, /invalid address/)
  refused({ peers: ['[::g]:1'] }, /invalid address/)
  refused({ peers: ['[127.0.0.1]:1'] }, /invalid address/)
  refused({ peers: ['127.0.0.1:1', '127.0.0.1:01'] }, /twice/)
  refused({ cluster: 'a b' }, /a b/)
  refused({ secret: 'short' }, /8 bytes/)
  refused({ id: '0' } as object, /got the string 0; use Number/)
  refused({ fouding: false } as object, /a replica accepts only the properties .*; got fouding/)
})

test('a state machine that would lose its state is refused before it has one', async () => {
  const snapshots: [snapshot: () => unknown, given: RegExp][] = [
    [() => [JSON.stringify({})], /Uint8Array chunks, got string/],
    [() => Buffer.from('{}'), /Uint8Array chunks, got number/],
    [() => {}, /Uint8Array chunks, got undefined/],
    [() => Promise.resolve([]), /Uint8Array chunks, got object/],
  ]
  for (const [snapshot, given] of snapshots) {
    const machine = Object.assign(new PrintingMachine(), { snapshot, incremental: undefined }) as StateMachine
    await rejects(Replica.open({ id: 0, peers: ['127.0.0.1:1'], durability: 'memory', machine }), [
      'configuration',
      given,
    ])
  }
  const apply = async () => {}
  refused({ machine: Object.assign(new PrintingMachine(), { apply }) }, /the method apply must not be async/)
})

test('a capability is complete or absent, and a member outside its capability is not silently ignored', () => {
  const method = () => {}
  const cases: [members: object, why: RegExp][] = [
    [
      { changed: null },
      /changed has no effect outside its capability; define watches: { changed, order, each, hides }/,
    ],
    [{ stateHash: method }, /define checksums: { stateHash, stateSum }/],
    [{ watches: { changed: null } }, /watches.order must be a method, got undefined/],
    [{ incremental: { capture: method } }, /incremental.beginRestore must be a method/],
    [{ incremental: true }, /incremental must be an object with capture, beginRestore, got true/],
    [
      { sizes: { liveBytes: Number.NaN, resultBytes: method } },
      /sizes.liveBytes must be an integer of 0 or more, got NaN/,
    ],
    [{ versioning: { version: -1, names: {}, useVersion: method } }, /versioning.version must be an integer/],
    [{ versioning: { version: 1, names: { add: '1' }, useVersion: method } }, /versioning.names must be an object/],
    [{ timestamps: { stamp: method } }, /timestamps.expiries must be null or an object/],
    [{ timestamps: { stamp: method, expiries: { nextMs: 0 } } }, /timestamps.expiries.due must be a method/],
    [{ timestamps: { stamp: async () => {}, expiries: null } }, /timestamps.stamp must not be async/],
    [{ async *snapshot() {} }, /snapshot must not be async/],
  ]
  for (const [members, why] of cases) refused({ machine: Object.assign(new PrintingMachine(), members) }, why)
  refused({ machine: PrintingMachine } as object, /got a function; pass an instance of it/)
  refused({ machine: { create: method } } as object, /must be a state machine, .* got undefined/)
})

test('listen changes only the address to bind, and a secret is required unless both addresses are loopback', () => {
  const { address, listen } = resolveOptions({ ...good, listen: '127.0.0.2:9' })
  assert.equal([address.host, listen], ['127.0.0.1', { host: '127.0.0.2', port: 9 }])
  const refusedWith = (wrong: object, why: RegExp) =>
    throws(() => resolveOptions({ ...good, ...wrong }), ['configuration', why])
  refusedWith({ listen: '0.0.0.0:7101' }, /\(0\.0\.0\.0\) needs a secret/)
  refusedWith({ peers: ['203.0.113.1:7101'], listen: '127.0.0.1:7101' }, /\(203\.0\.113\.1\) needs a secret/)
  refusedWith({ listen: '127.0.0.1:0' }, /port must not be 0/)
  refusedWith({ listen: 7101 }, /invalid listen: must be a string/)
})

test('a replica that joins has neither id nor peers, a port, and a disk', () => {
  const learner: ReplicaOptions = { join: '[::1]:7105', data: 'data', machine: new KeyValueMachine() }
  const refusedLearner = (wrong: Partial<ReplicaOptions>, why: RegExp) =>
    throws(() => resolveOptions({ ...learner, ...wrong }), ['configuration', why])
  const { id, peers, address, data } = resolveOptions(learner)
  assert.equal(
    { id, peers, address, data },
    { id: null, peers: [], address: { host: '::1', port: 7105 }, data: 'data' },
  )
  assert.equal(resolveOptions(good).address, { host: '127.0.0.1', port: 7101 })
  refusedLearner({ id: 0 }, /join cannot be combined with id or peers/)
  refusedLearner({ peers: ['127.0.0.1:7101'] }, /join cannot be combined with id or peers/)
  refusedLearner({ durability: 'memory' }, /durability memory cannot join/)
  refusedLearner({ join: '127.0.0.1' }, /must be HOST:PORT, got 127\.0\.0\.1$/)
  refusedLearner({ join: '' }, /invalid address/)
  refusedLearner({ join: '127.0.0.1:0' }, /port must not be 0/)
  for (const host of ['0.0.0.0', '0', '00.0.0.0', '[::]', '[::0]', '[::ffff:0.0.0.0]']) {
    refusedLearner({ join: `${host}:7105`, secret: 'of many bytes' }, /must not be a wildcard address/)
  }
  refusedLearner({ join: '10.0.0.1:7105' }, /non-loopback address \(10\.0\.0\.1\) needs a secret/)
  assert.is(resolveOptions({ ...learner, join: '10.0.0.1:7105', secret: 'of many bytes' }).address.port, 7105)
  const { id: _, peers: __, ...anonymous } = good
  throws(() => resolveOptions(anonymous), /either id and peers, or join/)
  throws(() => resolveOptions({ ...anonymous, id: 0 }), /either id and peers, or join/)
})

test('a timeout is one that a timer can wait for', () => {
  // A timer with a longer time fires at once.
  for (const requestTimeoutMs of [0, -1, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 31]) {
    refused({ requestTimeoutMs }, /invalid requestTimeoutMs/)
  }
  assert.is(resolveOptions({ ...good, requestTimeoutMs: 2 ** 31 - 1 }).requestTimeoutMs, 2 ** 31 - 1)
})

test('the session TTL is a day by default, and at least a minute', () => {
  for (const sessionTtlMs of [0, 59_999, 1e5 + 0.5, Number.NaN, Number.POSITIVE_INFINITY]) {
    refused({ sessionTtlMs }, /invalid sessionTtlMs/)
  }
  assert.is(resolveOptions({ ...good, sessionTtlMs: 60_000 }).sessionTtlMs, 60_000)
  assert.is(resolveOptions(good).sessionTtlMs, 86_400_000)
})

test('the memory limit is a positive integer that the store can address', () => {
  for (const memoryLimitBytes of [0, 1.5, Number.NaN, 2 ** 33 + 1]) {
    refused({ memoryLimitBytes }, /invalid memoryLimitBytes/)
  }
  assert.is(resolveOptions({ ...good, memoryLimitBytes: 2 ** 33 }).memoryLimitBytes, 2 ** 33)
})

test.run()
