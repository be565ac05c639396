/**
 * What a driver outside `src/core` sees of {@link Core}: its inputs, and a status that is read-only at every depth.
 * These are types of the core's own objects, so they cost no call and no copy.
 */
import type { CoreOptions } from './context.ts'
import { Core } from './core.ts'
import type { InstanceView, ProtocolCounts } from './effects.ts'
import type { ExecutedSet } from './executed.ts'
import type { Batch } from './messages.ts'
import type { OpenBatches } from './open-batches.ts'
import type { Peer, Peers } from './peers.ts'

export type { CoreOptions }

type View<Whole, Names extends keyof Whole> = Readonly<Pick<Whole, Names>>

export type ExecutedView = View<ExecutedSet, 'has' | 'isPrefix' | 'vector' | 'beyond' | 'runs' | 'frontier'>

export interface PeerView
  extends View<Peer, 'id' | 'alive' | 'linkedMs' | 'lastReceivedMs' | 'outageMs' | 'roundTripMs' | 'distanceMs'>,
    View<Peer, 'committed' | 'executed' | 'journal' | 'refuses' | 'forwardingCost' | 'fullForwardingMs'> {
  readonly differences: ReadonlySet<number | 'hash'>
}

export interface PeersView extends View<Peers, 'alive' | 'countHeard' | 'floorMs' | 'farthestMs'> {
  readonly others: readonly PeerView[]
  readonly of: (row: number) => PeerView
}

/** The queries. None of them changes the core. */
export interface CoreStatus
  extends View<Core, 'id' | 'quorums' | 'floor' | 'bootstrapped' | 'hasQuorum' | 'isOutvoted' | 'refuses'>,
    View<Core, 'lastHeartbeatMs' | 'calmUntilMs'>,
    View<Core, 'nowMs' | 'dueMs' | 'briefMs' | 'isCheckDue' | 'hasEffects'>,
    View<
      Core,
      'durableNumber' | 'nextNumber' | 'writeMs' | 'isDiskHung' | 'readBatch' | 'knownBatch' | 'batchToExecute'
    >,
    View<Core, 'slot' | 'committed' | 'isTruncated' | 'oldestUncommittedMs' | 'unexecutedWriters' | 'countUnwritten'>,
    View<Core, 'backlog' | 'lags' | 'oldestOwedValue' | 'openSnapshots' | 'peersWithCheckpoint' | 'lackingFrom'> {
  readonly peers: PeersView
  readonly executed: ExecutedView
  readonly counts: { readonly [Name in keyof ProtocolCounts]: Readonly<ProtocolCounts[Name]> }
  readonly durably: View<Core['durably'], 'isBlocked'>
  readonly sums: View<Core['sums'], 'areVoid' | 'mismatch'>
  readonly reads: { readonly number: number; readonly probes: ReadonlyMap<number, unknown> }
  readonly openBatches: View<OpenBatches, 'bytes' | 'spilledBytes' | 'delaysCheckpoints'> | null
  readonly instance: (row: number, slot: number) => InstanceView | undefined
}

/** The queries and the inputs: those of the start, the loop, the links, the journal, clients and checkpoints. */
export interface CoreHandle
  extends CoreStatus,
    View<Core, 'restore' | 'replay' | 'start' | 'markBootstrapped' | 'confirmState'>,
    View<Core, 'advance' | 'tick' | 'beginCalm' | 'endCalm' | 'worked' | 'discount' | 'take' | 'markExecuted'>,
    View<Core, 'receive' | 'learnFootprint' | 'linkUp' | 'linkDown' | 'linksCongested'>,
    View<Core, 'durable' | 'afterDurable' | 'journalNow' | 'recordSums' | 'flushLazyRecords'>,
    View<Core, 'withdraw' | 'read' | 'readUpTo'>,
    View<Core, 'snapshot' | 'install' | 'settled' | 'refusedCheckpoint' | 'leaveToCheckpoints'> {
  readonly peers: PeersView & View<Peers, 'onSignOfLife' | 'onWasBusy'>
  readonly propose: (batch: Batch, mayBeThrifty?: boolean) => InstanceView
}

/** Constructs a core, of which the caller sees only the handle. */
export const CoreHandle: new (options: CoreOptions) => CoreHandle = Core
