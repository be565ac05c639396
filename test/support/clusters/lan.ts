import * as assert from 'uvu/assert'
import type { ForwardingOptions } from '../../../src/consensus/node/clients/writes/conflicts/forwarder.ts'
import { Steering } from '../../../src/consensus/node/clients/writes/conflicts/steering.ts'
import { ExecutedSet } from '../../../src/core/protocol/executed.ts'
import { Peers } from '../../../src/core/protocol/peers.ts'

/** Returns the forwarding options of a replica on a LAN, which never forwards. */
export function onLan(): ForwardingOptions {
  const never = () => assert.unreachable() as never
  const [peers, engine] = [new Peers(0, 3, 450), { writers: never, writersBeyond: never }]
  const steering = new Steering({
    row: 0,
    peers,
    engine,
    executed: new ExecutedSet(3),
    isExecutionBehind: never,
    isEnabled: true,
    acceptsWrites: () => true,
  })
  return { steering, send: never, newChain: never, ticks: never }
}
