import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { Replica } from '../../../../src/consensus/node/replica.ts'
import { freePorts } from '../../../support/ports.ts'
import { HANG_MS } from '../../../support/until.ts'

/** Returns a machine without state. A command whose first byte is 0 reads, and any other writes. */
export function machineWith(members: Partial<StateMachine> = {}): StateMachine {
  return {
    footprint: (bytes, start, end, keys) => keys[bytes[start] === 0 ? 'read' : 'write'](bytes, start, end),
    apply: () => {},
    snapshot: () => [],
    restore: () => {},
    ...members,
  }
}

/** Opens a cluster of one replica without a disk, and waits until it is ready. `options` may have any types. */
export async function openAlone(machine: StateMachine, options: object = {}): Promise<Replica> {
  const peers = (await freePorts(1)).map((port) => `127.0.0.1:${port}`)
  const replica = await Replica.open({
    id: 0,
    peers,
    machine,
    durability: 'memory',
    requestTimeoutMs: HANG_MS,
    ...options,
  })
  await replica.ready()
  return replica
}
