import type { Core } from '../../protocol/core.ts'

/** A member starts to lag when it has lacked a commit for this long, and stops when it needs only half as long. */
const LAG_MS = 500

/**
 * Detects that a member does not keep up with the commits of its peers. They do not wait for a member outside their
 * quorum, so it has to take the time from its own clients (`Scheduler`).
 */
export class CommitLag {
  readonly #core: Pick<Core, 'committed' | 'peers'>
  /** The longest committed prefix of each row that a live peer had announced at {@link #targetMs}. */
  #target: readonly number[] = []
  #targetMs = 0
  #isLagging = false

  constructor(core: Pick<Core, 'committed' | 'peers'>) {
    this.#core = core
  }

  /** Returns whether the member lags. Call it at short intervals while instances are open. */
  check(nowMs: number): boolean {
    const { committed, peers } = this.#core
    const announced = committed.map((own, row) =>
      peers.others.reduce((max, peer) => (peer.alive ? Math.max(max, peer.committed[row] as number) : max), own),
    )
    const lacks = (prefixes: readonly number[]) => prefixes.some((slot, row) => slot > (committed[row] as number))
    const isBehind = lacks(announced)
    if (isBehind && lacks(this.#target)) this.#isLagging ||= nowMs - this.#targetMs > LAG_MS
    else {
      this.#isLagging &&= isBehind && nowMs - this.#targetMs > LAG_MS / 2
      this.#target = announced
      this.#targetMs = nowMs
    }
    return this.#isLagging
  }
}
