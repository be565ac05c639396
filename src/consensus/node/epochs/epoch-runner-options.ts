import { createHash } from 'node:crypto'
import { START_NONCE_BYTES } from '../../codec/limits.ts'
import type { Engine } from '../../engine/engine.ts'
import type { Membership } from '../../protocol/membership.ts'
import type { Announcement, Identity, Transport } from '../../transport/transport.ts'
import type { EpochStart } from '../checkpoints/epoch-start.ts'
import type { MemberOptions } from '../member/member-options.ts'
import type { RequiredVersion } from './upgrade.ts'

type Shared = Omit<
  MemberOptions,
  'identity' | 'epochs' | 'epochStart' | 'sessions' | 'makeEngine' | 'listener' | 'ended' | 'transport'
>

export interface EpochRunnerOptions extends Shared {
  /** In the epoch that {@link newestEpochStart} tells, or of a joiner. */
  readonly identity: Identity
  /** What {@link newestEpochStart} tells of the data directory. */
  readonly epochStart?: EpochStart | null
  /** Made with this identity and, in a later epoch than the first one, {@link peersIn} it; not started. */
  readonly transport: Transport
  /** Of the data directory; for durability "memory" and for tests there is none. */
  readonly needs?: RequiredVersion
  /** How long all members know a higher level before the cluster rises to it; a day by default. */
  readonly upgradeAfterMs?: number
  /** For an epoch of so many members; that of the first one is `engine`. */
  readonly makeEngine?: (members: Membership) => Promise<Engine>
  /** A peer can be sent to. */
  readonly linked?: (peer: number, identity: Announcement) => void
}

/** Each epoch, and each try of the founding, is a start of its own. */
export function nonceOf({ startNonce }: EpochRunnerOptions, of: number | string): Uint8Array {
  const hash = createHash('sha256').update(startNonce).update(`${of}`).digest()
  return Uint8Array.from(hash.subarray(0, START_NONCE_BYTES))
}
