import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { Requests } from '../../../../src/consensus/node/base/requests.ts'
import { type BlockedClient, BlockedClients, type Woken } from '../../../../src/server/redis/blocking/waiting.ts'
import { sizesCommand } from '../../../../src/store/encoding/queries.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { until } from '../../../support/until.ts'

const test = suite('the queues of blocked clients')

/**
 * A replica that lacks an element of `second` whose write was acknowledged elsewhere. A read of one key waits only for
 * the writes of that key (docs/protocol.md, §7), and a read of all keys for all writes.
 */
function behind(): Requests {
  let isThere = false
  const has = (key: Uint8Array) => isThere && String(Buffer.from(key)) === 'second'
  const everything = encodeGroup([sizesCommand()])
  return {
    machine: Object.assign(new KeyValueMachine(), {
      watch: () => ({}),
      unwatch: () => {},
      typeOf: (key: Uint8Array) => (has(key) ? 'list' : null),
      sizeOf: (key: Uint8Array) => (has(key) ? 1 : 0),
    }),
    read(group: Uint8Array, _: unknown, respond: (respond: object) => void) {
      isThere = Buffer.compare(group, everything) === 0
      respond({ outcome: 'done', results: new Uint8Array(0) })
    },
  } as unknown as Requests
}

test('a client does not time out while one of its keys has data that was acknowledged elsewhere', async () => {
  const waiters = new BlockedClients(behind())
  const why = await new Promise<Woken>((woken) => {
    const keys = ['first', 'second'].map((key) => Buffer.from(key))
    const waiter: BlockedClient = { keys, type: 'list', isInFlight: false, woken }
    waiters.enter(waiter)
    waiters.wait(waiter)
    waiters.end(waiter)
  })
  assert.is(why, 'ask')
})

/** A replica without any keys, which counts its reads. */
function empty() {
  const replica = {
    reads: 0,
    machine: new KeyValueMachine(),
    read(_group: Uint8Array, _: unknown, respond: (respond: object) => void) {
      replica.reads++
      respond({ outcome: 'done', results: new Uint8Array(0) })
    },
  }
  return { replica, waiters: new BlockedClients(replica as unknown as Requests) }
}

function waiting(
  waiters: BlockedClients,
  woken: BlockedClient['woken'],
  type: BlockedClient['type'] = 'list',
): BlockedClient {
  const waiter: BlockedClient = { keys: [Buffer.from('jobs')], type, isInFlight: false, woken }
  waiters.enter(waiter)
  waiters.wait(waiter)
  return waiter
}

test('a worker blocks and leaves without visiting the other waiters of its key', () => {
  for (const type of ['list', 'stream'] as const) {
    const { waiters } = empty()
    let checks = 0
    const get = () => {
      checks++
      return false
    }
    Object.defineProperty(
      waiting(waiters, () => {}, type),
      'isInFlight',
      { get },
    )
    waiters.leave(waiting(waiters, () => {}, type))
    assert.is(checks, 0, type)
  }
})

test('consecutive timeouts share their reads, and a client that has left is not woken', async () => {
  const { replica, waiters } = empty()
  const received: Woken[] = []
  const startedMs = performance.now()
  for (let i = 0; i < 50; i++) {
    waiters.end(waiting(waiters, (why) => received.push(why)))
    await pause(2)
  }
  const gone = waiting(waiters, () => received.push('unblocked'))
  waiters.end(gone)
  waiters.leave(gone)
  await until(() => received.length >= 50, 'all timeouts')
  assert.equal(received, Array(50).fill('timeout'))
  assert.ok(replica.reads <= 2 + (performance.now() - startedMs) / 100, `${replica.reads} reads`)
})

test.run()
