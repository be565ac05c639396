import type { Clock } from '../clock.ts'
import type { Space } from '../member/space.ts'

/** How often a replica that belongs to no cluster looks whether its data directory is still there. */
const CHECK_MS = 800

/**
 * A replica that waits may do so in an empty mount point, because its disk came too late. Once that is mounted, the
 * replica must end, so that its next start finds what it has: `failed` is called.
 *
 * Members look by themselves. But one that founds a cluster may learn that there is one, and wait then: so this goes on
 * until the returned function is called.
 */
export function watchForMount(
  space: Space,
  clock: Clock,
  isMember: () => boolean,
  failed: (error: Error) => void,
): () => void {
  let isChecking = false
  return clock.every(CHECK_MS, () => {
    if (isChecking || isMember()) return
    isChecking = true
    space
      .free()
      .catch((error) => failed(error as Error))
      .finally(() => {
        isChecking = false
      })
  })
}
