import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { ErrorCode } from '../../consensus/errors.ts'
import { plainHost } from '../../consensus/node/identity/addresses.ts'
import type { GroupResponse } from '../../consensus/node/requests.ts'
import type { Runtime, Timer } from '../../consensus/runtime.ts'
import type { Context, Port } from './call.ts'
import { planOf } from './execute.ts'
import { Group } from './group.ts'
import { type Args, Parser, ProtocolError } from './parser.ts'
import { type Plan, refused } from './plan.ts'
import type { Reply } from './reply.ts'
import { Session, type Wire } from './session.ts'

/** What a client sends while its group is in flight waits here; beyond this its socket is not read. */
const MAX_WAITING_BYTES = 1 << 20

/** While a client leaves so much unread, its next group waits. */
const MAX_UNREAD_BYTES = 4 << 20

/**
 * Many clients write a long pipeline as a whole before they read anything: what they send waits here meanwhile. Beyond
 * this the socket is not read, and a client that still reads nothing is cut off.
 */
const MAX_KEPT_BYTES = 128 << 20
const SILENT_MS = 10_000

/** What waits is compared with that of all clients when it has grown by so much. */
const LOOK_BYTES = 1 << 20

/** Messages that a subscriber does not read: beyond this it is cut off, as Redis does. */
const MAX_PUSHED_BYTES = 32 << 20

/** Replies that take longer go on in the next turn. */
const TURN_MS = 5

/** A replica that refuses what others may do, and does so for so long, sends its clients away. */
const REFUSING_MS = 1000

/** Other replicas may do what one refuses with these. */
const ELSEWHERE: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.diskFull]

/** A client that was told good-bye has this much time to close its end. */
export const CLOSE_MS = 1000

/** The byte stream of one client, which may be half open: TCP, TLS, or the simulator's. */
export type ClientSocket = Duplex & Pick<Socket, 'localAddress' | 'remoteAddress' | 'remotePort'>

export interface ConnectionOptions {
  readonly port: Port
  readonly id: number
  /** Of the client, `HOST:PORT`. */
  readonly address: string
  /** Where replies are written; it is empty between two calls. */
  readonly out: Reply
  /** There is something to {@link Connection.flush}. */
  readonly wrote: () => void
  /** Flushes all connections that have written. */
  readonly flush: () => void
  /** More waits for this client: see {@link Connection.keptBytes}. */
  readonly grown: () => void
  /** The client is cut off because it does not read. */
  readonly unread: () => void
  /** Nobody has thought of this error: the connection ends. */
  readonly failed: (error: Error) => void
}

/**
 * The socket of one client. All that has arrived is one group of commands; the next group waits until it has been
 * answered, so nothing overtakes.
 */
export class Connection implements Wire {
  readonly session: Session
  readonly #socket: ClientSocket
  readonly #options: ConnectionOptions
  readonly #runtime: Runtime
  readonly #parser = new Parser()
  /** Where the first command of a group stands, and where the others do. */
  readonly #first: Context
  readonly #other: Context
  /** The next command, which waits for the answers of those before it: its plan, or its arguments. */
  #heldPlan: Plan | null = null
  #heldArgs: Args | null = null
  /** What has to be asked before them. */
  #heldGroup: Group | null = null
  #isInFlight = false
  #isWorking = false
  #unsent: Buffer[] = []
  /** Replies of a group that is not answered as a whole: no message may come between them. */
  #begun: Buffer[] = []
  #parting: Timer | null = null
  /** Ends the connection if it reads nothing until then. */
  #silence: Timer | null = null
  /** Of pushed ones only. */
  #unsentBytes = 0
  /** What was kept when it was last compared. */
  #lookedBytes = 0

  constructor(socket: ClientSocket, options: ConnectionOptions) {
    this.#socket = socket
    this.#options = options
    this.#runtime = options.port.runtime
    this.session = new Session(options.id, options.address, this, options.port.accounts.anonymous)
    this.session.host = plainHost(socket.localAddress ?? '')
    this.session.sinceMs = this.session.lastMs = this.#runtime.now()
    const { port } = options
    this.#first = { session: this.session, port, isFirst: true, isQueued: false }
    this.#other = { ...this.#first, isFirst: false }
    socket.on('data', (chunk) => {
      if (this.session.isOver) return
      this.session.lastMs = this.#runtime.now()
      this.#parser.push(chunk)
      this.#go()
    })
    socket.on('drain', () => this.#go())
    socket.on('end', () => {
      this.session.hasEnded = true
      this.session.endWait?.('gone')
      this.#go()
    })
    socket.once('close', () => {
      this.session.hasEnded = true
      this.session.endWait?.('gone')
      this.#isSilent(false)
    })
  }

  /** What waits for the client to read, and what it has sent meanwhile. */
  get keptBytes(): number {
    return this.#socket.writableLength + this.#parser.waiting
  }

  /** Gives the system what was written since the last call. */
  flush(): void {
    const unsent = this.#unsent
    this.#unsent = []
    this.#unsentBytes = 0
    if (this.#socket.destroyed || this.#socket.writableEnded) return
    this.#socket.write(unsent.length === 1 ? (unsent[0] as Buffer) : Buffer.concat(unsent))
    if (this.session.isOver && !this.#isAnswering) this.leave()
  }

  /** Sends what the client did not ask for at this moment. One that does not read it is cut off. */
  push(bytes: Buffer): void {
    this.#send(bytes)
    this.#unsentBytes += bytes.length
    if (this.#socket.writableLength + this.#unsentBytes > MAX_PUSHED_BYTES) this.cutOff()
    else this.#compare()
  }

  close(): void {
    // It may hold an element that was taken.
    if (this.#unsent.length > 0) this.flush()
    this.#socket.destroy()
  }

  /** It does not read: others need the memory. */
  cutOff(): void {
    this.#options.unread()
    this.close()
  }

  #compare(): void {
    const { keptBytes } = this
    if (keptBytes < this.#lookedBytes) this.#lookedBytes = keptBytes
    if (keptBytes < this.#lookedBytes + LOOK_BYTES) return
    this.#lookedBytes = keptBytes
    this.#options.grown()
  }

  #isSilent(isSilent: boolean): void {
    if (isSilent) this.#silence ??= this.#runtime.after(SILENT_MS, () => this.cutOff()).unref()
    else if (this.#silence !== null) {
      this.#silence.cancel()
      this.#silence = null
    }
  }

  #send(bytes: Buffer): void {
    if (this.#unsent.length === 0) this.#options.wrote()
    this.#unsent.push(bytes)
  }

  /** Says good-bye: what was written is sent, if it takes no longer than this. */
  leave(mostMs = SILENT_MS): void {
    this.session.isOver = true
    part(this.#socket, mostMs, this.#runtime)
  }

  /** What was taken from the client is answered, also if it has said good-bye. */
  get #isAnswering(): boolean {
    return this.#isInFlight || this.#heldGroup !== null
  }

  #partLater(): void {
    const partIfRefusing = () => {
      this.#parting = null
      const { id, forWrites } = this.#options.port.replica
      if ((id !== null && forWrites.includes(id)) || this.#socket.destroyed) return
      this.session.isOver = true
      if (!this.#isAnswering) this.leave()
    }
    this.#parting ??= this.#runtime.after(REFUSING_MS, partIfRefusing).unref()
  }

  #go(): void {
    this.#guard(() => this.#work())
    this.#options.flush()
  }

  /** An error that nobody has thought of ends this connection: it must not reach the replica, in whose turn this is. */
  #guard(act: () => void): void {
    try {
      act()
    } catch (error) {
      const { out, failed } = this.#options
      failed(error as Error)
      this.#isInFlight = false
      this.session.isOver = true
      out.rewind(0)
      out.error(`ERR internal: ${(error as Error).message}`)
      this.#send(out.take())
    }
  }

  /** Goes on with what has arrived, as far as the client may. */
  #work(): void {
    if (this.#isWorking) return
    this.#isWorking = true
    try {
      // Without the replies before them, later commands would run as if these had been done.
      while (!this.#isInFlight && this.#socket.writable && this.#mayAddReplies) {
        const group = this.#nextGroup()
        if (group.isEmpty) break
        this.#submit(group)
      }
    } finally {
      this.#isWorking = false
    }
    this.#read()
  }

  /** A blocking command that has begun goes on in any case: it holds a place in a line, and others wait behind it. */
  get #mayAddReplies(): boolean {
    return this.#socket.writableLength < MAX_UNREAD_BYTES || this.session.endWait !== null
  }

  /** Reads on, or lets the client wait. */
  #read(): void {
    const isUnread = this.#socket.writableLength >= MAX_UNREAD_BYTES
    const isIdle = !this.#isInFlight && !isUnread
    if (isIdle && this.session.hasEnded) {
      // What was answered a moment ago leaves first.
      this.session.isOver = true
      if (this.#unsent.length === 0) this.leave()
    }
    // Only by reading on does it learn that a client has gone who waits for an element.
    const isKept = isUnread || this.session.endWait !== null
    const most = isKept ? MAX_KEPT_BYTES : MAX_WAITING_BYTES
    const isTooMuch = this.#parser.waiting >= most
    // An unfinished command may be longer than what may wait.
    if (isIdle || !isTooMuch) this.#socket.resume()
    else this.#socket.pause()
    this.#isSilent(isUnread && isTooMuch)
    if (isKept) this.#compare()
  }

  #nextGroup(): Group {
    const held = this.#heldGroup
    this.#heldGroup = null
    if (held !== null) return held
    const group = new Group()
    const { session } = this
    try {
      while (!group.isFull && !session.isOver) {
        const plan = this.#nextPlan(group.isEmpty)
        if (plan === null) break
        if (group.add(plan, session.principal)) continue
        this.#heldPlan = plan
        break
      }
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error
      session.isOver = true
      group.add(refused(`ERR ${error.message}`), session.principal)
    }
    return group
  }

  #nextPlan(isFirst: boolean): Plan | null {
    const { session } = this
    const held = this.#heldPlan
    this.#heldPlan = null
    if (held !== null) return held
    this.#parser.ofStranger = !session.isAdmitted
    const args = this.#heldArgs ?? this.#parser.next()
    if (args === null) return null
    const plan = planOf(args, this.#parser.isTooLong, isFirst ? this.#first : this.#other)
    this.#heldArgs = plan === null ? args : null
    return plan
  }

  #submit(group: Group): void {
    if (group.isReady) return this.#answer(group, null)
    this.#isInFlight = true
    const { port, flush } = this.#options
    group.submit(port.replica, (answer) => {
      this.#isInFlight = false
      this.#guard(() => {
        this.#answer(group, answer)
        this.#work()
      })
      // It was not the replica that answered: no turn ends.
      if (answer === null) flush()
    })
  }

  #answer(group: Group, answer: GroupResponse | null): void {
    const { putBacks } = this.#options.port
    if (answer?.outcome === 'unknown' && group.hasPops) {
      answer.onLateResults?.((results) => this.#guard(() => group.putBack(results, putBacks)))
    }
    if (!this.#socket.writable) return this.#discard(group, answer)
    if (answer?.outcome === 'refused' && ELSEWHERE.includes(answer.code)) this.#partLater()
    // In a later turn, the results are gone.
    const isKept = group.isLong && answer?.outcome === 'done'
    const kept = isKept ? { ...answer, results: answer.results.slice() } : answer
    this.#write(group.reply(kept, this.#options.out), group, kept)
  }

  /** The connection has closed before any reply of the group was sent. */
  #discard(group: Group, answer: GroupResponse | null): void {
    if (answer?.outcome === 'done') group.putBack(answer.results, this.#options.port.putBacks)
  }

  /** Writes replies as long as this turn may take; all are sent together. */
  #write(replies: Generator<void, Group | null>, group: Group, answer: GroupResponse | null): void {
    if (!this.#socket.writable) return this.#discard(group, answer)
    const { out } = this.#options
    out.version = this.session.version
    let next = replies.next()
    if (next.done !== true) {
      const end = this.#runtime.now() + TURN_MS
      while (next.done !== true && this.#runtime.now() < end) next = replies.next()
    }
    if (out.length > 0) this.#begun.push(out.take())
    if (next.done !== true) {
      this.#isInFlight = true
      this.#runtime.soon(() => {
        this.#isInFlight = false
        this.#guard(() => this.#write(replies, group, answer))
        this.#go()
      })
      return
    }
    for (const bytes of this.#begun.splice(0)) this.#send(bytes)
    this.#heldGroup = next.value
  }
}

/** Ends a connection behind what was written, also if the other side does not close it. */
export function part(socket: ClientSocket, mostMs: number, runtime: Runtime): void {
  const closeIn = (ms: number) => runtime.after(ms, () => socket.destroy()).unref()
  socket.once('finish', () => closeIn(CLOSE_MS))
  socket.end()
  closeIn(mostMs)
}
