import { type Runtime, systemRuntime, type Timer } from '../../../consensus/base/runtime.ts'
import { formatAddress, isAnyHost, isLoopback } from '../../../consensus/node/base/addresses.ts'
import {
  type EpochInstance,
  type LossListener,
  MAX_NOTICE_BYTES,
  type Members,
  type Requests,
} from '../../../consensus/node/base/requests.ts'
import { CHANNEL_KINDS } from '../../../store/encoding/message-command.ts'
import { RespWriter } from '../../../store/encoding/resp-writer.ts'
import { partsOf } from '../resp/address.ts'
import { type Args, Parser } from '../resp/parser.ts'
import type { Message } from './channels.ts'

/** A member that does not respond to a query within this time is left out. */
const QUERY_TIMEOUT_MS = 500

/** The response to a query is sent in chunks of about this size. */
const PIECE_BYTES = 64 << 10

/** While a member's Redis address is unknown, this port checks at this interval whether to announce itself. */
const CHECK_MS = 500

/** The number of checks between announcements doubles up to this limit, and resets when a member comes up. */
const MAX_CHECKS = 128

/** The payload limit of a notice (a channel and a message, or names), leaving space for its framing. */
export const MAX_NOTICE_PAYLOAD_BYTES = MAX_NOTICE_BYTES - 128

/** The first byte of every notice of this port, which is a RESP array. */
const STAR = 0x2a

/** The responses to a query, by the ids of their members. */
export type Responses = Map<number, string[]>

/** Handles the notices of the other members. The bytes are valid only during a call. */
export interface NoticeListener {
  /** Called first for each notice. */
  heard(from: number): void
  /** @param instance the last one with a message of the same connection */
  published(message: Message, instance: EpochInstance | null): void
  counted(from: number, subscriptions: Uint8Array): void
  /** A member wants all counts of this one. If it `isNew`, the process that has announced its own has ended. */
  askedForCounts(from: number, isNew: boolean): void
  /** Returns the response to a query. If it throws, there is none. */
  respond(words: readonly string[]): readonly string[]
}

/** A pending query to the other ports. */
interface PendingQuery {
  /** The chunks so far of each member whose response is not complete, by id. */
  readonly missing: Map<number, string[][]>
  readonly responses: Responses
  readonly done: () => void
}

/**
 * The broadcasts between the members' Redis ports (`Requests.broadcast`): published messages, addresses and
 * queries. Like a command, a notice is a RESP array:
 *
 * - `publish KIND CHANNEL MESSAGE [EPOCH ROW SLOT]`: a message, and the instance that it follows
 * - `counts SUBSCRIPTIONS`: the sender's counts that have changed (audience.ts)
 * - `recount ID|all`: asks a member, or all after a start, for all its counts
 * - `here HOST:PORT [ask]`: the sender's address; with `ask`, the others respond with theirs
 * - `query ID WORD…`
 * - `response ID INDEX more|last WORD…`: one chunk of the response to a query
 */
export class Notices {
  /**
   * The Redis addresses of the other members by id, including former members. The host of a member on this machine may
   * be a wildcard address.
   */
  readonly addresses = new Map<number, string>()
  readonly #replica: Requests
  readonly #listener: NoticeListener
  readonly #runtime: Runtime
  readonly #out = new RespWriter()
  readonly #open = new Map<string, PendingQuery>()
  #asked = 0
  #address = ''
  #timer: Timer | null = null
  /** The ids of the other members that were up at the last check. */
  #up: readonly number[] = []
  /** The number of checks until the next announcement, and between that one and the one after it. */
  #checksLeft = 0
  #pause = 1
  #end: () => void = () => {}

  constructor(replica: Requests, listener: NoticeListener, runtime: Runtime = systemRuntime) {
    this.#replica = replica
    this.#listener = listener
    this.#runtime = runtime
  }

  /**
   * @param address at which clients reach this port
   * @param onLoss called if messages that were published at a member may have been lost
   */
  start(address: string, onLoss?: LossListener): void {
    this.#address = address
    this.#end = this.#replica.onBroadcast((...notice) => this.#onBroadcast(...notice), onLoss)
    this.#announce()
  }

  close(): void {
    this.#end()
    this.#timer?.cancel()
    for (const { done } of [...this.#open.values()]) done()
  }

  /** Returns false if the replica has closed or was removed. */
  publish({ kind, channel, payload }: Message, instance: EpochInstance | null): boolean {
    const words = ['publish', kind, channel, payload as Buffer]
    if (instance !== null) words.push(String(instance.epoch), String(instance.row), String(instance.slot))
    return this.#broadcast(words)
  }

  sendCounts(subscriptions: Buffer): void {
    this.#broadcast(['counts', subscriptions])
  }

  askForCounts(member: number | 'all'): void {
    this.#broadcast(['recount', String(member)])
  }

  /** Announces the address of this port. The other ports respond with theirs. */
  askForAddresses(): void {
    this.#broadcast(['here', this.#address, 'ask'])
  }

  /**
   * Sends a query to the other members, and calls `done` with the responses of the given ones. It omits a member that
   * does not respond completely within {@link QUERY_TIMEOUT_MS}. All words have one character per byte.
   */
  query(awaited: readonly number[], words: readonly string[], done: (responses: Responses) => void): void {
    if (awaited.length === 0) return done(new Map())
    // Responses are broadcast, so the ID must differ from those of other members, and from those before a restart.
    const id = `${this.#replica.id}.${this.#runtime.wall()}.${++this.#asked}`
    const timer = this.#runtime.after(QUERY_TIMEOUT_MS, () => open.done())
    const open: PendingQuery = {
      missing: new Map(awaited.map((member) => [member, []])),
      responses: new Map(),
      done: () => {
        timer.cancel()
        if (this.#open.delete(id)) done(open.responses)
      },
    }
    this.#open.set(id, open)
    this.#broadcast(['query', id, ...words.map(bytesOf)])
  }

  /** The ids of the other members that are up. */
  #others(): number[] {
    const { id: own } = this.#replica
    return this.#replica.members().members.flatMap(({ id, up }) => (up && id !== own ? [id] : []))
  }

  /**
   * Announces this port's address until all other members have announced theirs: promptly after a member comes up, and
   * rarely if a member has no Redis port.
   */
  #announce(): void {
    const { members } = this.#replica.members()
    if (members.length > 0 && members.every(({ id }) => id === this.#replica.id || this.addresses.has(id))) return
    const up = this.#others()
    if (up.some((id) => !this.#up.includes(id))) {
      this.#checksLeft = 0
      this.#pause = 1
    }
    this.#up = up
    if (this.#checksLeft-- === 0) {
      this.askForAddresses()
      this.#checksLeft = this.#pause - 1
      this.#pause = Math.min(2 * this.#pause, MAX_CHECKS)
    }
    this.#timer = this.#runtime.after(CHECK_MS, () => this.#announce()).unref()
  }

  #broadcast(words: readonly (string | Buffer)[]): boolean {
    this.#out.array(words.length)
    for (const word of words) this.#out.bytes(typeof word === 'string' ? Buffer.from(word) : word)
    const notice = this.#out.take()
    return this.#replica.broadcast(notice)
  }

  /** Ignores malformed and unknown notices: nothing may throw within the turn of a replica. */
  #onBroadcast(from: number, bytes: Uint8Array, ageMs: number): void {
    if (bytes[0] !== STAR) return
    try {
      this.#take(from, read(bytes), ageMs)
    } catch {}
  }

  #take(from: number, args: Args, ageMs: number): void {
    const [what, first] = args
    if (what === undefined || first === undefined) return
    const word = what.toString()
    this.#listener.heard(from)
    if (word === 'publish') this.#published(from, args)
    else if (word === 'counts') this.#listener.counted(from, new Uint8Array(first))
    else if (word === 'recount') {
      const isNew = first.toString() === 'all'
      if (isNew || Number(first) === this.#replica.id) this.#listener.askedForCounts(from, isNew)
    } else if (word === 'here') {
      const member = this.#replica.members().members.find(({ id }) => id === from)
      this.addresses.set(from, atHostOf(first.toString(), member))
      if (args.length > 2) this.#broadcast(['here', this.#address])
    } else if (word === 'query') {
      // The sender no longer waits for an old query, and a late `CLIENT KILL` would hit newer clients.
      if (ageMs < QUERY_TIMEOUT_MS) this.#onQuery(args.map(textOf))
    } else if (word === 'response') this.#onResponse(from, args)
  }

  #published(from: number, [, kindName, channel, payload, epoch, row, slot]: Args): void {
    const kind = CHANNEL_KINDS.find((known) => known === kindName?.toString())
    if (kind === undefined || channel === undefined || payload === undefined) return
    const instance = slot === undefined ? null : { epoch: Number(epoch), row: Number(row), slot: Number(slot) }
    this.#listener.published({ kind, channel, payload, about: channel, from }, instance)
  }

  #onQuery([, id = '', ...words]: readonly string[]): void {
    let chunk: Buffer[] = []
    let [index, bytes] = [0, 0]
    for (const word of this.#listener.respond(words)) {
      chunk.push(bytesOf(word))
      bytes += word.length + 16
      if (bytes < PIECE_BYTES) continue
      this.#broadcast(['response', id, String(index++), 'more', ...chunk])
      chunk = []
      bytes = 0
    }
    this.#broadcast(['response', id, String(index), 'last', ...chunk])
  }

  #onResponse(from: number, [, id, index, end, ...words]: Args): void {
    const open = this.#open.get(String(id))
    const chunks = open?.missing.get(from)
    // Notices can be lost. After a gap, the response never completes.
    if (open === undefined || chunks === undefined || Number(index) !== chunks.length) return
    chunks.push(words.map(textOf))
    if (end?.toString() !== 'last') return
    open.missing.delete(from)
    open.responses.set(from, chunks.flat())
    if (open.missing.size === 0) open.done()
  }
}

/** Replaces a wildcard host, to which clients cannot connect, with `host`. */
export function atHost(address: string, host: string): string {
  const [listening, port] = partsOf(address)
  return isAnyHost(listening) ? formatAddress({ host, port: Number(port) }) : address
}

/** Replaces a wildcard host with the host of the member's peer address, unless that is loopback. */
export function atHostOf(address: string, member: Members['members'][number] | undefined): string {
  const [host] = partsOf(member?.address ?? '')
  return host === '' || isLoopback(host) ? address : atHost(address, host)
}

function read(bytes: Uint8Array): Args {
  const parser = new Parser()
  parser.push(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))
  return parser.next() ?? []
}

function bytesOf(word: string): Buffer {
  return Buffer.from(word, 'latin1')
}

function textOf(word: Buffer): string {
  return word.toString('latin1')
}
