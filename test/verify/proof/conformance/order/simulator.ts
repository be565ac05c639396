import {
  AppliedReads,
  type OwnedRead,
  type ReadGroup,
} from '../../../../../src/consensus/node/clients/reads/read-groups.ts'
import type { Member } from '../../../../../src/consensus/node/member/member.ts'
import type { World } from '../../../simulator/cluster/world.ts'
import type { Fault } from '../../../simulator/faults/fault-plan.ts'
import { Recording } from './recording.ts'

/** The model assumes that no disk is copied or corrupt. */
export const UNMODELLED: readonly Fault['kind'][] = ['copyBeside', 'copyBack', 'corruptJournal', 'corruptCheckpoint']

/**
 * Records the members of a simulated cluster, up to the first fault that the model does not have. Learners, and foreign
 * and offline replicas, are left out.
 */
export function recordWorld(world: World): Recording {
  const members = new WeakMap<object, { readonly member: Member; readonly disk: string }>()
  const recording = new Recording({
    diskOf: (core) => members.get(core)?.disk,
    hasClosed: (core) => members.get(core)?.member.executor.closed === true,
    onServed: (read, served) => beforeFinished(read as OwnedRead, served),
    onConfirmed,
  })
  const { onMember } = world
  world.onMember = (run, serving) => {
    const { kind, directory } = run.boot
    const member = serving as Member
    if (kind === 'own') members.set(member.core, { member, disk: `${directory.incarnation}` })
    onMember(run, serving)
  }
  world.onFault = ({ kind }) => {
    if (UNMODELLED.includes(kind)) recording.stop()
  }
  return recording
}

/** A member discards the reads that its core releases, if it has closed the epoch by then. */
function beforeFinished(read: OwnedRead, action: () => void): void {
  const { finished } = read
  read.finished = () => {
    read.finished = finished
    action()
    read.finished()
  }
}

/** See `Driver.onConfirmed`. It observes what is applied, so it does not rely on the check that it is to judge. */
function onConfirmed(confirmed: (reads: readonly OwnedRead[]) => void): () => void {
  const { apply } = AppliedReads.prototype
  AppliedReads.prototype.apply = function (group, ...rest) {
    const { reads = [], isMultiKey } = group as Partial<ReadGroup>
    if (isMultiKey) confirmed(reads)
    return apply.call(this, group, ...rest)
  }
  return () => Object.assign(AppliedReads.prototype, { apply })
}
