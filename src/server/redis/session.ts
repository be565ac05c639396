import type { KeyWatch, WatchedKey } from '../../store/key-watches.ts'
import type { Principal } from '../auth/accounts.ts'
import type { Args } from './parser.ts'
import type { Version } from './reply.ts'
import type { Woken } from './waiting.ts'

/** The commands between `MULTI` and `EXEC`. */
export interface Queue {
  readonly commands: Args[]
  /** The memory that they take. */
  bytes: number
  /** One of them was refused: nothing will be done. */
  isBroken: boolean
}

/** The keys that must not change before `EXEC`. */
export interface Watched {
  /** Of what they held: these cover what this replica has not executed when `EXEC` is sent. */
  readonly conditions: WatchedKey[]
  /** These cover what it has executed: whoever reads here may have seen that. */
  readonly watches: KeyWatch[]
  /** `WATCH` commands that are not answered, or were not done. */
  pending: number
}

/** The connection of a client, as others see it. */
export interface Wire {
  /** Sends what the client did not ask for at this moment. */
  push(bytes: Buffer): void
  close(): void
  /** Says good-bye: what was written is sent. */
  leave(): void
}

/** What a server knows about one of its clients, besides the socket. */
export class Session {
  readonly id: number
  /** `HOST:PORT`. */
  readonly address: string
  readonly wire: Wire
  /** The address of this machine at which the client has come in. */
  host = ''
  /** When the client connected, by the monotonic clock of the port. */
  sinceMs = 0
  name = ''
  library = ''
  libraryVersion = ''
  /** As who the client has shown itself. */
  principal: Principal
  /** Nobody needs to say any more that its user has changed. */
  endListening: () => void = () => {}
  version: Version = 2
  database = 0
  queue: Queue | null = null
  watched: Watched | null = null
  /** The client says good-bye: what it sends now is not read. */
  isOver = false
  /** The client has ended its side. What it has sent before is still done, but it waits for nothing. */
  hasEnded = false
  /** The client waits for elements: ends that. */
  endWait: ((why: Woken) => void) | null = null
  lastMs = 0
  lastCommand = ''
  /** The names that it listens to, one character per byte. */
  readonly channels = new Set<string>()
  readonly patterns = new Set<string>()
  readonly shardChannels = new Set<string>()
  /** What these cost: see `costOf`. */
  listenedCost = 0

  constructor(id: number, address: string, wire: Wire, principal: Principal) {
    this.id = id
    this.address = address
    this.wire = wire
    this.principal = principal
  }

  /** The client has shown who it is, or need not. */
  get isAdmitted(): boolean {
    return this.principal.isValid
  }

  /** In version 2 messages cannot be told from replies: few commands are possible then. */
  get onlyListens(): boolean {
    return this.version === 2 && this.subscriptions + this.shardChannels.size > 0
  }

  /** What `SUBSCRIBE` and the others answer. */
  get subscriptions(): number {
    return this.channels.size + this.patterns.size
  }
}
