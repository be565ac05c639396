import { FootprintBuilder, hashed, hashNamespace } from '../../../core/engine/footprint.ts'
import { encodeGroup } from '../../execution/groups.ts'
import { prepareGroup } from '../../execution/prepare-group.ts'
import type { MemberParts, TurnPart } from '../base/turn-part.ts'
import type { Expiries } from '../clients/time/expiries.ts'
import type { Proposals } from '../clients/writes/proposals.ts'

/** The state machine is told that an instance is stalled if its commit takes this many ms more than two round trips. */
const STALLED_MS = 25

interface UpkeepParts extends MemberParts {
  readonly expiries: Pick<Expiries, 'stampTime'>
  readonly proposals: Pick<Proposals, 'submitOwn'>
}

/** Proposes the commands that the state machine asks for to maintain its replicated state, one at a time. */
export class Upkeep implements TurnPart {
  readonly #member: UpkeepParts
  #isRunning = false

  constructor(member: UpkeepParts) {
    this.#member = member
  }

  poll(nowMs: number): void {
    const { expiries, proposals } = this.#member
    const { machine } = this.#member.options
    if (this.#isRunning) return
    const own = machine.keyspace?.bookkeeping?.upkeep(nowMs, expiries.stampTime, this.#isStalled) ?? null
    if (own === null || this.#member.notReady !== null) return
    const keys = new FootprintBuilder()
    const commands = encodeGroup(Array.isArray(own) ? own : [own.command])
    if (Array.isArray(own)) prepareGroup(commands, machine, keys)
    else if (own.key === null) keys.everything()
    else {
      hashNamespace(own.key, 0, own.key.length)
      keys.writeNamespace(hashed)
    }
    this.#isRunning = true
    proposals.submitOwn({ footprint: keys.take(), commands }, () => {
      this.#isRunning = false
    })
  }

  readonly #isStalled = (): boolean => {
    const { oldestUncommittedMs, peers } = this.#member.core
    return oldestUncommittedMs > 2 * peers.farthestMs + STALLED_MS
  }
}
