import { DIVERGENCE_CAUSES } from '../../../core/protocol/divergence.ts'
import type { CoreStatus } from '../../../core/protocol/handle.ts'
import type { Executor } from '../../execution/executor.ts'

const NOT_COMPARABLE =
  'the replicas cannot compare their states, so a wrong footprint would go unnoticed: the state machine has no ' +
  'checksums, and its snapshot is incremental, larger than 256 KiB, or has failed'

/** Returns the status warnings of a member whose state differs from that of a peer, or cannot be compared with it. */
export function stateWarnings({ core, executor }: Readonly<{ core: CoreStatus; executor: Executor }>): string[] {
  const { others } = core.peers
  const differing = others.filter(({ differences }) => differences.size > 0).length
  if (differing > 0) {
    return [`the state differs from that of ${differing} peer(s) after the same commands: ${DIVERGENCE_CAUSES}`]
  }
  return others.length === 0 || executor.isComparable ? [] : [NOT_COMPARABLE]
}
