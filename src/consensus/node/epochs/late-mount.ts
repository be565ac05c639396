import type { Clock } from '../../base/clock.ts'
import type { Space } from '../member/space.ts'
import type { NodeState } from './node-state.ts'

/** How often a replica that is in no cluster checks that its data directory still exists. */
const CHECK_MS = 1000

/**
 * A waiting replica may have started on an empty mount point because its disk was mounted late. Once the disk is
 * mounted, `failed` is called, so that the replica stops and finds its data on the next start.
 *
 * Members run this check themselves. A bootstrapping member may still return to waiting, so the timer runs until the
 * returned function is called.
 */
export function watchForMount(space: Space, clock: Clock, node: NodeState, failed: (error: Error) => void): () => void {
  let isChecking = false
  return clock.every(CHECK_MS, () => {
    if (isChecking || node.role.kind !== 'learner') return
    isChecking = true
    space
      .free()
      .catch((error) => failed(error as Error))
      .finally(() => {
        isChecking = false
      })
  })
}
