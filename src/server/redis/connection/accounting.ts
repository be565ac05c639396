import { CHUNK_BYTES, COPIES, MAX_COMMAND_BYTES } from '../resp/parser.ts'
import type { ConnectionParts } from './parts.ts'

/**
 * While a group is in flight, up to this much input is buffered for the next one. A connection that has had to wait
 * reads twice as much, to see whether its client has closed it.
 */
export const READ_AHEAD_BYTES: number = 1 << 20

/** What a connection reserves at a time for input or replies whose size it cannot know in advance. */
export const STEP_BYTES: number = 4 * CHUNK_BYTES

/** What it reserves for a large group, or for one step of a command that collects its reply. */
export const GROUP_BYTES: number = 1 << 20

/** While a client has this many bytes of unread replies, its next group waits. */
const MAX_UNREAD_BYTES = 4 << 20

/**
 * Counts all that one connection holds towards the memory budget of the replica. The connection calls {@link reserve}
 * before it allocates a large amount, and {@link count} after each event.
 */
export class Accounting {
  /** Whether the connection has paused its socket. */
  isPaused = false
  /** The size of the replies of a partly written group. */
  begunBytes = 0
  readonly #parts: ConnectionParts
  readonly #onGranted: () => void
  /** The size of the last reservation, including what was reserved for it before. */
  #wantedBytes = 0

  constructor(parts: ConnectionParts, onGranted: () => void) {
    this.#parts = parts
    this.#onGranted = onGranted
  }

  /** The memory held for this client, in bytes: its input, commands, session and output. */
  get heldBytes(): number {
    const { socket, session, parser, output, pipeline } = this.#parts
    // A paused socket still reads until its own buffer is full.
    const socketBytes = this.isPaused ? Math.max(socket.readableLength, CHUNK_BYTES) : 0
    const outputBytes = this.begunBytes + output.heldBytes
    return socketBytes + parser.heldBytes + pipeline.heldBytes + session.heldBytes + outputBytes
  }

  /** See `BudgetClient.pinnedBytes`. All that has piled up behind unread output or a blocking command counts. */
  pinnedBytes(awaitsInput: boolean): number {
    const { session, account, parser, output } = this.#parts
    const { heldBytes, commandBytes, endWait } = session
    if (awaitsInput || this.isUnread || endWait !== null) return account.bytes
    return heldBytes - commandBytes + output.heldBytes + Math.max(parser.waiting - 2 * READ_AHEAD_BYTES, 0)
  }

  /** Returns whether this much is reserved beyond what is held. If not, `onGranted` is called when it is. */
  reserve(bytes: number, bodyBytes = 0): boolean {
    const { account } = this.#parts
    this.#wantedBytes = bytes
    return account.reserve(this.heldBytes + bytes - account.bytes, this.#onGranted, bodyBytes)
  }

  /** Adjusts the account in the budget to what is held. It may disconnect any client, including this one. */
  count(): void {
    const { account } = this.#parts
    const surplusBytes = account.bytes - this.heldBytes
    if (surplusBytes < 0) account.take(-surplusBytes)
    else if (surplusBytes > 0) account.release(Math.max(surplusBytes - this.#keptBytes, 0))
  }

  /** How much of an unused reservation is kept. An unfinished request keeps it, because it could not finish without. */
  get #keptBytes(): number {
    const { budget, account, parser } = this.#parts
    const stepBytes = parser.hasReservation || this.isBuffering ? STEP_BYTES : 0
    const bytes = budget.isSpent && this.#isCollecting ? COPIES * MAX_COMMAND_BYTES : stepBytes
    // A reservation that waits asks only for what it lacks.
    return account.isWaiting ? Math.max(this.#wantedBytes, bytes) : bytes
  }

  /** Whether a transaction is being queued, or a command collects its reply in several steps. */
  get #isCollecting(): boolean {
    const { queue, commandBytes, endWait } = this.#parts.session
    return queue !== null || (commandBytes > 0 && endWait === null)
  }

  /** Whether the client must read before it gets more replies. The socket then emits `drain` when it has. */
  get isUnread(): boolean {
    const { socket, budget, output } = this.#parts
    const { unreadBytes } = output
    return unreadBytes > 0 && unreadBytes >= (budget.isSpent ? socket.writableHighWaterMark : MAX_UNREAD_BYTES)
  }

  /**
   * Whether much input waits, and more must be read nevertheless. Many clients write a whole pipeline before they read
   * any reply, and the disconnect of a blocked client is noticed only if its socket is being read.
   */
  get isBuffering(): boolean {
    return this.hasMuchInput && (this.isUnread || this.#parts.session.endWait !== null)
  }

  get hasMuchInput(): boolean {
    const { budget, parser } = this.#parts
    return 4 * parser.waiting > budget.smallBytes
  }
}
