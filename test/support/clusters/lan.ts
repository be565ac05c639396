import * as assert from 'uvu/assert'
import { Steering } from '../../../src/consensus/node/clients/writes/conflicts/steering.ts'
import { NewerWrites } from '../../../src/consensus/node/clients/writes/groups/newer-writes.ts'
import type { ProposalsParts } from '../../../src/consensus/node/clients/writes/proposals.ts'
import { Proposals } from '../../../src/consensus/node/clients/writes/proposals.ts'
import { UNLIMITED_GRANT } from '../../../src/consensus/node/limits/memory-limit.ts'
import { ExecutedSet } from '../../../src/core/protocol/executed.ts'
import { Peers } from '../../../src/core/protocol/peers.ts'
import { quorums } from '../../../src/core/protocol/quorums.ts'
import { testBudget } from './test-budget.ts'

interface Given extends Pick<ProposalsParts, 'limits' | 'longCommands'>, Partial<Pick<ProposalsParts, 'grants'>> {
  readonly options: Pick<ProposalsParts['options'], 'machine' | 'clock' | 'requestTimeoutMs' | 'maxAllowances'>
  readonly core: Pick<ProposalsParts['core'], 'id' | 'slot' | 'propose' | 'unexecutedWriters'>
  readonly isUsed?: ProposalsParts['sessions']['isUsed']
}

/** Returns the proposals of a ready member on a LAN. It always hears a quorum, never forwards, and has no expiries. */
export function proposalsOnLan({
  options,
  core: given,
  limits,
  grants,
  longCommands,
  isUsed = () => false,
}: Given): Proposals {
  const never = () => assert.unreachable() as never
  const peers = Object.assign(new Peers(given.id, 3, 450), { countHeard: () => 3 })
  const core = { ...given, peers, quorums: quorums(3), bootstrapped: true, withdraw() {} }
  const steering = new Steering({
    options: { engine: { writers: never, writersBeyond: never }, forwarding: true },
    core: { ...core, executed: new ExecutedSet(3), refuses: never },
    executor: { isBehind: false },
    notReady: null,
  })
  return new Proposals({
    options: {
      ...options,
      startNonce: new Uint8Array(16),
      shares: { linkBytes: () => Number.POSITIVE_INFINITY },
      memoryBudget: testBudget({ requestTimeoutMs: options.requestTimeoutMs }),
      workCredit: { waitMs: Number.POSITIVE_INFINITY },
      newerWrites: new NewerWrites(options),
      isChanging: () => false,
    },
    epoch: 0,
    notReady: null,
    core,
    steering,
    limits,
    grants: grants ?? { grant: () => UNLIMITED_GRANT, release() {} },
    sessions: { isUsed, ticks: 0 },
    incarnations: { clusterId: 'cluster' },
    expiries: { stampTime: () => null, before: () => null, checkFor: () => null },
    backlogLimits: { isPaused: false },
    departures: { takeTurn: () => true },
    longCommands,
    outages: { isServing: true },
    frames: { add: never },
    newChain: never,
    arm() {},
  })
}
