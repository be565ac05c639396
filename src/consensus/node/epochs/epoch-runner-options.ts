import { createHash } from 'node:crypto'
import { START_NONCE_BYTES } from '../../../core/codec/primitives/limits.ts'
import type { Engine } from '../../../core/engine/engine.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import type { Shares } from '../../../core/protocol/messages.ts'
import type { CommandLimits } from '../../execution/allowance.ts'
import type { StateMachine } from '../../execution/machine.ts'
import type { MachineGate } from '../../execution/machine-gate.ts'
import type { MemoryBudgetOptions } from '../../flow/memory-budget.ts'
import type { PendingUpgradeStore } from '../../storage/pending-upgrade.ts'
import type { RequiredFiles } from '../../storage/required-files.ts'
import type { Identity, Transport } from '../../transport/transport.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import type { MemoryLimitOptions } from '../limits/memory-limit.ts'
import type { NodeOptions } from '../member/member-options.ts'
import type { RequiredVersion } from './upgrade.ts'

export interface EpochRunnerOptions<Machine extends StateMachine = MachineGate>
  extends NodeOptions,
    Pick<MemoryBudgetOptions, 'clientBudgetBytes' | 'smallBytes'>,
    Pick<MemoryLimitOptions, 'memoryLimitBytes' | 'defaultMemoryLimitBytes'> {
  /** The runner wraps the machine in a `MachineGate`, which blocks access while the state is being replaced. */
  readonly machine: Machine
  /** The identity in the newest epoch of the data directory, or that of a learner, which waits to be added. */
  readonly identity: Identity
  /** How the newest epoch of the data directory has started; null for epoch 0, and for a learner. */
  readonly epochStart: EpochStart | null
  /** A transport that is not started yet, created with this identity and the addresses of the peers in that epoch. */
  readonly transport: Transport
  /** Records the cluster version that a binary must support to open the directory; absent for durability "memory". */
  readonly needs?: RequiredVersion
  /** The files that the next start needs; not watched if absent. */
  readonly files?: RequiredFiles
  /** The limits on each command that this replica accepts. */
  readonly commandLimits: CommandLimits
  /** Whether a rare write may exceed the limit on the work of one command. */
  readonly workCredit: boolean
  /** The memory and disk space that this replica sets aside for its peers, for sessions, and for the journal. */
  readonly ownShares: Shares
  /** The delay of an automatic upgrade after all members support a newer version. */
  readonly upgradeAfterMs: number
  /** Stores when the delay of the automatic upgrade began, which would otherwise begin again at each restart. */
  readonly pendingUpgrade?: PendingUpgradeStore
  /** Creates the engine for a later epoch; the first epoch uses `engine`. */
  readonly makeEngine: (members: Membership) => Promise<Engine>
}

/** Derives the nonce by which peers tell the starts of a replica apart. Each epoch and bootstrap attempt is a start. */
export function nonceOf({ startNonce }: EpochRunnerOptions, of: number | string): Uint8Array {
  const hash = createHash('sha256').update(startNonce).update(`${of}`).digest()
  return Uint8Array.from(hash.subarray(0, START_NONCE_BYTES))
}
