import type { Core } from '../../../src/core/protocol/core.ts'
import { contains, type Executed, executedOf } from '../../../src/core/protocol/executed.ts'
import type { SnapshotHead, SnapshotPart } from '../../../src/core/protocol/snapshot.ts'

/** A checkpoint of one replica. */
export interface Checkpoint {
  readonly head: SnapshotHead
  readonly parts: readonly SnapshotPart[]
  /** The state machine's part: the commands that had executed, in order. */
  readonly executed: readonly string[]
}

export function checkpointOf(core: Core, executed: readonly string[]): Checkpoint {
  const image = core.snapshot()
  const parts = [...image.parts()]
  image.release()
  return { head: image.head, parts, executed: [...executed] }
}

/** Returns the part that a peer receives. The receiver keeps its own open instances, and reads no others. */
export function transferredPart({ head, parts, executed }: Checkpoint): Checkpoint {
  return { head, parts: parts.filter(({ kind }) => kind !== 'open'), executed }
}

/** The driver's precondition for an install: the checkpoint contains everything that has executed here, and more. */
export function mayInstall(core: Core, { head }: Checkpoint): boolean {
  const [here, there] = [executedBy(core), executedOf(head.executed, head.beyond)]
  return contains(there, here) && !contains(here, there)
}

export function executedBy({ executed }: Core): Executed {
  const { vector } = executed
  return executedOf(
    vector,
    vector.map((_, row) => executed.beyond(row)),
  )
}

/** Equal texts have equal effects where they are installed. As in a Commit, the ballots have no meaning. */
export function checkpointText({ head, parts, executed }: Checkpoint): string {
  const outcomes = parts.flatMap((part) => {
    if (part.kind !== 'executed') return []
    const { row, slot, isNoop, deps, footprint, batch } = part.executed
    const payload = `${footprint === null ? ' unseen' : ''}${batch === null ? '' : ' batch'}`
    return [`${row}.${slot}=${isNoop ? 'noop' : `[${deps}]`}${payload}`]
  })
  const truncated = head.floor.some((slot) => slot > 0) ? ` floor=[${head.floor}] dropped=[${head.truncated}]` : ''
  return `${outcomes.join(' ')} executed=${executed}${truncated}`
}
