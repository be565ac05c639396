import * as assert from 'uvu/assert'
import type { GroupAllowance } from '../../../src/consensus/execution/allowance.ts'
import { appendAllowance, MAX_ALLOWANCE_BYTES } from '../../../src/consensus/execution/group-allowance.ts'
import { encodeGroup, type GroupOptions } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { groupEnd } from '../../../src/consensus/execution/results.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { MeteredMachine, type Needs, needing, statusesOf } from '../../support/machines/metered-machine.ts'
import { Replica } from './support.ts'

const USUAL: GroupAllowance = {
  work: 8000,
  memory: 1000,
  reply: 1000,
  growth: 1000,
  isReplyFinal: true,
  isTrial: true,
  room: Number.POSITIVE_INFINITY,
  stream: undefined,
}

export function groupOf(
  needs: readonly Needs[],
  allowance: Partial<GroupAllowance> = {},
  session?: GroupOptions,
): Uint8Array {
  const group = encodeGroup(needs.map(needing), session)
  prepareGroup(group, new MeteredMachine(), new FootprintBuilder())
  const bytes = new Uint8Array(group.length + MAX_ALLOWANCE_BYTES)
  bytes.set(group)
  return bytes.subarray(0, appendAllowance(bytes, 0, group.length, { ...USUAL, ...allowance }))
}

export function from(first: number, acknowledged = 0): GroupOptions {
  return { session: 's', first, acknowledged }
}

/** The replica that responds, and another one. Their states are compared after each batch. */
export class Pair {
  readonly machine = new MeteredMachine()
  readonly responder = new Replica(this.machine, 0)
  readonly #other = new Replica(new MeteredMachine(), 1)

  /** Executes the groups as one batch, and returns their statuses, separated by bars. */
  run(...groups: Uint8Array[]): string {
    const batch = { footprint: Uint32Array.of(0), commands: Buffer.concat(groups) }
    const results = this.responder.resultsOf(batch) as Uint8Array
    this.#other.resultsOf(batch)
    assert.is(this.responder.executor.stateHash(), this.#other.executor.stateHash())
    const statuses: string[] = []
    for (let at = 0; at < results.length; at = groupEnd(results, at)) {
      statuses.push(statusesOf(results.subarray(at, groupEnd(results, at))))
    }
    return statuses.join(' | ')
  }
}
