import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { rowOf } from '../../../core/protocol/membership.ts'
import type { BootstrapGuard } from '../identity/bootstrap-guard.ts'
import type { NodeView } from './epoch-links.ts'
import type { OtherEpochLinks } from './other-epoch-links.ts'

/** The not-ready reasons of a replica that is not a member of the newest epoch. */

export const JOINING = 'waiting to be added to a cluster: run `epaxos members add`'

/** @param mayLeave whether a quorum of the new members has the state of this removed replica */
export function whyNotTakingPart(
  { identity, joining, otherEpochs }: NodeView,
  isLinked: boolean,
  mayLeave: boolean,
  bootstrapGuard: BootstrapGuard | null,
): string {
  const { members, id } = identity
  if (members !== null && rowOf(members, id) < 0) {
    return mayLeave ? 'this replica was removed' : 'this replica was removed, and is handing over its state'
  }
  if ((joining?.epoch ?? -1) >= 0) return 'joining: state received, waiting for the membership change'
  // An interrupted change does not resume: the operator must request it again.
  const waitsFor = isLinked ? (otherEpochs?.waitsFor ?? null) : null
  return waitsFor === null ? (bootstrapGuard?.reason ?? JOINING) : `joining: ${waitsFor}`
}

/** The not-ready reason of a replica whose peers are in a later epoch. */
export function whyBehind({ laterEpoch, waitsFor }: OtherEpochLinks): string {
  return `behind: the cluster is in epoch ${laterEpoch}${waitsFor === null ? '' : `; ${waitsFor}`}`
}

export function removed(epoch: number): EpaxosError {
  const message = `this replica was removed: it is not a member of epoch ${epoch}. Its directory cannot be reused`
  return new EpaxosError(ErrorCode.removed, message)
}
