import * as assert from 'uvu/assert'
import type { ForwardingOptions } from '../../../src/consensus/node/clients/writes/forwarder.ts'
import { Steering } from '../../../src/consensus/node/clients/writes/steering.ts'
import { Peers } from '../../../src/consensus/protocol/peers.ts'

/** Returns the forwarding options of a replica on a LAN, which never forwards. */
export function onLan(): ForwardingOptions {
  const never = () => assert.unreachable() as never
  const [peers, engine] = [new Peers(0, 3, 450), { replicas: 3, writersBeyond: never }]
  const steering = new Steering({ row: 0, peers, engine, isEnabled: true, acceptsWrites: () => true })
  return { steering, send: never, newChain: never, ticks: never }
}
