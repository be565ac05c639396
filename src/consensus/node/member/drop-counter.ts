import type { DropReason } from '../../../core/protocol/effects.ts'
import type { LinkDrop } from '../../transport/transport.ts'
import type { Logger } from '../base/logger.ts'

/** Why a frame from an admitted peer is dropped: a wrong checksum, another epoch, or an invalid message. */
export type FrameDrop = 'corrupt' | 'epoch' | 'malformed'

/** Counts dropped messages and links by reason, and logs them with a rate limit, so garbage cannot flood the log. */
export class DropCounter {
  readonly #logger: Logger
  readonly #drops: Record<LinkDrop | FrameDrop, number> = {
    connection: 0,
    handshake: 0,
    refused: 0,
    link: 0,
    corrupt: 0,
    epoch: 0,
    malformed: 0,
  }
  /** The core's drop count when it was last checked. */
  #loggedOutOfRange = 0

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** The number of messages and links that were dropped before they reached the consensus core. */
  get count(): number {
    return Object.values(this.#drops).reduce((sum, count) => sum + count, 0)
  }

  /** The drops before the core and in the core, by reason. Both drop messages of another epoch. */
  all(byCore: Readonly<Record<DropReason, number>>): Readonly<Record<LinkDrop | FrameDrop | DropReason, number>> {
    return { ...this.#drops, ...byCore, epoch: this.#drops.epoch + byCore.epoch }
  }

  add(reason: LinkDrop | FrameDrop, what: string): void {
    this.#drops[reason]++
    this.#log(what, this.count)
  }

  /** Logs if the core has dropped further invalid messages. `dropped` is its total so far. */
  outOfRange(dropped: number): void {
    if (dropped > this.#loggedOutOfRange) this.#log('a field of a message is out of range', dropped)
    this.#loggedOutOfRange = dropped
  }

  #log(what: string, dropped: number): void {
    if (dropped <= 100 || dropped % 1000 === 0)
      this.#logger.warn({ what, dropped }, 'dropped a peer message or connection')
  }
}
