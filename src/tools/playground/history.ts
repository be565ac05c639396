import type { InstanceEvent, Phase } from '../../consensus/trace/events.ts'
import type { InstanceMessage } from '../../core/protocol/messages.ts'

/** A message that is shown to the user. */
export interface Sent {
  /** Counts the messages, from 1. */
  readonly number: number
  readonly from: number
  readonly to: number
  readonly message: InstanceMessage
  readonly sentMs: number
  /** The moment in which it was sent, and the one in which it arrived or was lost. */
  readonly sent: number
  ended: number | null
  isLost: boolean
  /** Whether it stays in flight until the user delivers it. */
  held: boolean
}

/** A visible event at one replica. */
export interface Mark {
  readonly moment: number
  readonly replica: number
  readonly what: 'requested' | 'responded' | 'crashed' | 'restarted' | 'stopped' | Phase
  /** The instance; or what happened to a client or the replica, in words. */
  readonly text: string
  /** Whether the instance is a no-op. */
  readonly isNoop: boolean
}

/** A write to a disk that something waits for. */
export interface Write {
  readonly replica: number
  readonly begun: number
  /** Null while the write is in progress, and forever if the replica crashed. */
  ended: number | null
}

/** The visible record of a run, moment by moment. */
export class History {
  /** The times at which something happened, in ms: each is a moment. A user action starts a new one. */
  readonly moments: number[] = []
  readonly sent: Sent[] = []
  readonly marks: Mark[] = []
  readonly writes: Write[] = []
  /** What the replicas have learned, in order. */
  readonly events: InstanceEvent[] = []
  /** Whether anything has happened since this flag was cleared. */
  hasChanged = false
  /** Set by a user action: what follows is a new moment, although no time has passed. */
  #isNew = true
  readonly #now: () => number

  /** @param now returns the time since the start of the run, in ms */
  constructor(now: () => number) {
    this.#now = now
  }

  turn(): void {
    this.#isNew = true
  }

  mark(replica: number, what: Mark['what'], text: string, isNoop = false): void {
    this.marks.push({ moment: this.#moment(), replica, what, text, isNoop })
  }

  send(about: Pick<Sent, 'from' | 'to' | 'message' | 'held'>): Sent {
    const [sentMs, number] = [this.#now(), this.sent.length + 1]
    const sent: Sent = { ...about, number, sentMs, sent: this.#moment(), ended: null, isLost: false }
    this.sent.push(sent)
    return sent
  }

  end(sent: Sent, isLost: boolean): void {
    sent.ended = this.#moment()
    sent.isLost = isLost
  }

  /** Records the start of a disk write. Returns a function that records its end. */
  write(replica: number): () => void {
    const write: Write = { replica, begun: this.#moment(), ended: null }
    this.writes.push(write)
    return () => {
      write.ended = this.#moment()
    }
  }

  /** Returns the current moment, and notes that something happened in it. */
  #moment(): number {
    this.hasChanged = true
    if (this.#isNew || this.moments.at(-1) !== this.#now()) this.moments.push(this.#now())
    this.#isNew = false
    return this.moments.length - 1
  }
}
