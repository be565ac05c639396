import type { CoreStatus } from '../../../../core/protocol/handle.ts'
import type { Clock } from '../../../base/clock.ts'

/** If a member proposes nothing for this long although entries are due, the next member takes over its share. */
const GRACE_MS = 500

export interface DueSharesOptions {
  readonly clock: Pick<Clock, 'now'>
  readonly core: Pick<CoreStatus, 'id'> & {
    readonly peers: Pick<CoreStatus['peers'], 'alive' | 'farthestMs'>
  }
  readonly members: number
}

/** Divides the due entries of one kind among the members, by their hashes. The shares may overlap. */
export class DueShares {
  /** Whether anything was due at the last {@link check}. */
  isDue = false
  readonly #options: DueSharesOptions
  /** When a command that each member proposed for them last executed here, by row. */
  readonly #endedMs: number[]

  constructor(options: DueSharesOptions) {
    this.#options = options
    this.#endedMs = Array.from({ length: options.members }, () => 0)
  }

  check(isDue: boolean, nowMs: number): void {
    // Nothing was due until now, so the grace period of each member starts here.
    if (isDue && !this.isDue) this.#endedMs.fill(nowMs)
    this.isDue = isDue
  }

  /** Notes that the member in `row` works on its share. */
  executes(row: number): void {
    this.#endedMs[row] = this.#options.clock.now()
  }

  /** Whether this member is the first one, starting at the owner of the hash, that is up and works on its share. */
  isMine(hash: number, lateMs: number): boolean {
    const { core, members, clock } = this.#options
    for (let i = 0; ; i++) {
      const row = (hash + i) % members
      if (row === core.id) return true
      if (!core.peers.alive(row)) continue
      const silentMs = clock.now() - (this.#endedMs[row] as number)
      if (Math.min(lateMs, silentMs) < (i + 1) * GRACE_MS) return false
    }
  }
}
