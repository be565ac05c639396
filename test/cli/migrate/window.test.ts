import { setImmediate as nextTurn } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { Ask } from '../../../src/cli/migrate/connection.ts'
import { Digest } from '../../../src/cli/migrate/digest.ts'
import { forEachKey } from '../../../src/cli/migrate/keys.ts'
import { Window } from '../../../src/cli/migrate/window.ts'
import { suite } from '../../support/suite.ts'

const test = suite('the window of epaxos import and export')

/** The replies of `TYPE`, of the command for its length, and of `MEMORY USAGE`. */
type Shape = readonly [type: string, length: number, memory: number]
const SMALL: Shape = ['string', 100, 100]

/** A server whose keys are the numbers below `count`. */
function serverOf(count: number, shapeOf: (key: number) => Shape = () => SMALL): Ask {
  return async ([command, ...args]) => {
    if (command === 'SCAN') {
      const start = Number(args[0])
      const end = Math.min(start + Number(args[2]), count)
      const keys = Array.from({ length: end - start }, (_, i) => Buffer.from(String(start + i)))
      return [Buffer.from(String(end % count)), keys]
    }
    const [type, length, memory] = shapeOf(Number(args.at(-1)))
    if (command === 'TYPE') return Buffer.from(type)
    return command === 'MEMORY' ? memory : length
  }
}

const newWindow = (isGentle = false) => new Window(new AbortController().signal, isGentle)
const all = () => true

/** Resolves with the groups of keys that were in flight together. A group ends when no further key starts. */
async function flightsOf(servers: [Ask, ...Ask[]], window = newWindow(), writeMs = (_key: number) => 1) {
  const flights: number[][] = []
  let landing: Promise<void> | null = null
  await forEachKey(servers, window, all, async (key) => {
    if (landing === null) flights.push([])
    flights.at(-1)?.push(Number(key))
    landing ??= nextTurn().then(() => {
      landing = null
    })
    await landing
    window.observe(writeMs(Number(key)))
  })
  return flights
}

const sizesOf = (flights: number[][]) => flights.map(({ length }) => length)

test('small keys are read together, and a key that is large on either side alone', async () => {
  const withLarge = (large: number) => serverOf(6, (key) => (key === large ? ['list', 1, 8e6] : SMALL))
  assert.equal(await flightsOf([withLarge(2), withLarge(5)]), [[0, 1], [2], [3, 4], [5]])
})

test('several batches are in flight, also if every write takes a long round trip', async () => {
  assert.equal(sizesOf(await flightsOf([serverOf(5000)], newWindow(), () => 300)), [1000, 2000, 2000])
})

test('writes that wait shrink the window to 100 keys, and it grows again afterwards', async () => {
  const writeMs = (key: number) => (key >= 1000 && key < 3200 ? 500 : 1)
  const sizes = sizesOf(await flightsOf([serverOf(3900)], newWindow(), writeMs))
  assert.equal(sizes, [1000, 2000, 100, 100, 100, 200, 400])
})

test('a gentle window has one batch of 100 keys', async () => {
  assert.equal(sizesOf(await flightsOf([serverOf(250)], newWindow(true))), [100, 100, 50])
})

test('sparse strings and compact collections count by what is read of them, not by their memory', async () => {
  const mostOf = async (...shape: Shape) => Math.max(...sizesOf(await flightsOf([serverOf(500, () => shape)])))
  assert.is(await mostOf('string', 500_000, 50), 4)
  assert.is(await mostOf('string', 2 ** 29, 50), 7)
  assert.is(await mostOf('set', 512, 1100), 99)
})

test('no key starts after one has failed, or after the signal', async () => {
  let started = 0
  const failing = forEachKey([serverOf(9000)], newWindow(), all, async () => {
    const isFirst = started++ === 0
    await nextTurn()
    if (isFirst) throw new Error('connection closed')
  })
  assert.equal([await failing.catch(({ message }) => message), started], ['connection closed', 1000])

  const controller = new AbortController()
  await forEachKey([serverOf(9000)], new Window(controller.signal, false), all, async () => {
    started++
    controller.abort()
  })
  assert.is(started, 1001)
})

test('keys of one piece are equal in any order only if they are sets or hashes', () => {
  const digestOf = (command: string, ...pieces: string[]) => {
    const digest = new Digest()
    for (const piece of pieces) digest.add([...piece].map((name) => ({ command, args: [Buffer.from(name)] })))
    return digest
  }
  const isEqual = (command: string, ...pieces: string[]) =>
    digestOf(command, 'abc').equals(digestOf(command, ...pieces), 0)
  assert.equal([isEqual('SADD', 'cab'), isEqual('SADD', 'c', 'ab'), isEqual('RPUSH', 'a', 'bc')], [true, true, true])
  const others = [['abd'], ['abcd'], ['d', 'abc']].map((pieces) => isEqual('SADD', ...pieces))
  assert.equal([isEqual('RPUSH', 'cab'), ...others], [false, false, false, false])
})

test('a digest does not keep a large piece in memory', () => {
  const [element, one, other] = [Buffer.alloc(1 << 20), new Digest(), new Digest()]
  one.add([{ command: 'RPUSH', args: [element] }])
  other.add([{ command: 'RPUSH', args: [Buffer.from(element)] }])
  element.fill(1)
  assert.ok(one.equals(other, 0))
})

test.run()
