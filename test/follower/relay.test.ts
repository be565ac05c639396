import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ConnectionResponse } from '../../src/client/connection/connection.ts'
import { encodeGroup } from '../../src/consensus/execution/groups.ts'
import { ANONYMOUS } from '../../src/consensus/node/base/requests.ts'
import { Relay, type RelayOptions } from '../../src/follower/relay.ts'

const test = suite('the relay of a follower')

/** A connection to a member that never responds. */
function silentLink() {
  const pending: ((response: ConnectionResponse) => void)[] = []
  return {
    closed: false,
    send: (_: Uint8Array, respond: (typeof pending)[number]) => pending.push(respond),
    close() {
      this.closed = true
      for (const respond of pending.splice(0)) respond({ outcome: 'unknown', code: 'closed', message: '' })
    },
  }
}

// A member that wakes from a pause withdraws only the writes of connections that have closed.
test('a move closes the connection to the old source, whether a poll or a request notices it first', async () => {
  for (const first of ['poll', 'request']) {
    const links = { old: silentLink(), new: silentLink() }
    const replicator = { source: { url: 'old' }, state: null }
    const relay = new Relay({
      links: { open: async (url: keyof typeof links) => links[url] },
      replicator,
      secret: null,
      clock: { now: () => 0 },
      requestTimeoutMs: 2000,
      arm() {},
      failed: assert.unreachable,
    } as unknown as RelayOptions)
    const outcomes: string[] = []
    const write = () => relay.forward(encodeGroup([]), {}, ANONYMOUS, ({ outcome }) => outcomes.push(outcome))
    write()
    await new Promise(setImmediate)
    replicator.source = { url: 'new' }
    if (first === 'poll') relay.poll(0)
    write()
    relay.poll(0)
    assert.equal([links.old.closed, outcomes, relay.pending], [true, ['unknown'], 1], first)
  }
})

test.run()
