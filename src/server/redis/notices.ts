import { formatAddress, isAnyHost, isLoopback } from '../../consensus/node/identity/addresses.ts'
import { MAX_NOTICE_BYTES, type Members } from '../../consensus/node/requests.ts'
import { type Runtime, systemRuntime, type Timer } from '../../consensus/runtime.ts'
import type { StoreRequests } from '../../store/requests.ts'
import type { Question } from './call.ts'
import { type Channels, KINDS, type Kind } from './channels.ts'
import { partsOf } from './commands/sentinel.ts'
import { type Args, Parser } from './parser.ts'
import { Reply } from './reply.ts'

/** Others that do not answer a question in this time are left out. */
const ANSWER_MS = 500

/** An answer to a question is sent in pieces of about this size. */
const PIECE_BYTES = 64 << 10

/** While some member has not said where its port is, this one looks so often whether to announce itself. */
const LOOK_MS = 500

/** The looks between two announcements double up to this number, until another member comes up. */
const MOST_LOOKS = 128

/** The bytes of a channel and a message, or of names, that fit into a notice with what else it has. */
export const MAX_TOLD_BYTES = MAX_NOTICE_BYTES - 128

/** Every notice of this port begins with it, as an array does. */
const STAR = 0x2a

/** A question to the other ports, while it is open. */
interface Open {
  readonly counted: Map<string, number>
  /** The ids of those that have not answered. */
  readonly missing: Set<number>
  readonly done: () => void
}

/**
 * What the Redis ports of the members tell each other (`Requests.tell`): published messages, who listens, and where
 * they are. A notice is an array of RESP, as a command is:
 *
 * - `publish KIND CHANNEL MESSAGE`
 * - `here HOST:PORT [ask]`: the port of the sender; with `ask` the others say theirs
 * - `count NUMBER KIND [all | of NAME…]`: how many listen to each name?
 * - `counted NUMBER more|last [NAME COUNT]…`
 */
export class Notices {
  /**
   * Where the ports of the others are, by id, also of those that were members. The host of one on this machine may
   * stand for every address.
   */
  readonly addresses = new Map<number, string>()
  readonly #replica: StoreRequests
  readonly #channels: Channels
  readonly #runtime: Runtime
  readonly #out = new Reply()
  readonly #open = new Map<string, Open>()
  #asked = 0
  #address = ''
  #timer: Timer | null = null
  /** The ids of the other members that were up at the last look. */
  #up: readonly number[] = []
  /** Looks until the next announcement, and from there to the one behind it. */
  #looks = 0
  #pause = 1
  #end: () => void = () => {}

  constructor(replica: StoreRequests, channels: Channels, runtime: Runtime = systemRuntime) {
    this.#replica = replica
    this.#channels = channels
    this.#runtime = runtime
  }

  /** @param address at which clients reach this port */
  start(address: string): void {
    this.#address = address
    this.#end = this.#replica.onBroadcast((from, bytes) => this.#heard(from, bytes))
    this.#look()
  }

  close(): void {
    this.#end()
    this.#timer?.cancel()
    for (const { done } of [...this.#open.values()]) done()
  }

  publish(kind: 'channels' | 'shardChannels', channel: Buffer, message: Buffer): void {
    this.#tell(['publish', kind, channel, message])
  }

  /** Calls `done` when all others have said how many listen there; adds that to `counted`. */
  count({ kind, names }: Question, counted: Map<string, number>, done: () => void): void {
    const missing = new Set(this.#others().filter((id) => this.addresses.has(id)))
    if (missing.size === 0) return done()
    const number = String(++this.#asked)
    const timer = this.#runtime.after(ANSWER_MS, () => open.done())
    const open: Open = {
      ...{ counted, missing },
      done: () => {
        timer.cancel()
        if (this.#open.delete(number)) done()
      },
    }
    this.#open.set(number, open)
    this.#tell(['count', number, kind, ...(names === null ? ['all'] : ['of', ...names.map(bytesOf)])])
  }

  /** The ids of the other members that are up. */
  #others(): number[] {
    const { id: own } = this.#replica
    return this.#replica.members().members.flatMap(({ id, up }) => (up && id !== own ? [id] : []))
  }

  /**
   * Says where this port is until all others have said the same: soon after one has come up, and rarely to a member
   * without such a port.
   */
  #look(): void {
    const { members } = this.#replica.members()
    if (members.length > 0 && members.every(({ id }) => id === this.#replica.id || this.addresses.has(id))) return
    const up = this.#others()
    if (up.some((id) => !this.#up.includes(id))) {
      this.#looks = 0
      this.#pause = 1
    }
    this.#up = up
    if (this.#looks-- === 0) {
      this.#tell(['here', this.#address, 'ask'])
      this.#looks = this.#pause - 1
      this.#pause = Math.min(2 * this.#pause, MOST_LOOKS)
    }
    this.#timer = this.#runtime.after(LOOK_MS, () => this.#look()).unref()
  }

  #tell(words: readonly (string | Buffer)[]): void {
    this.#out.array(words.length)
    for (const word of words) this.#out.bytes(typeof word === 'string' ? Buffer.from(word) : word)
    const notice = this.#out.take()
    this.#replica.broadcast(notice)
  }

  /** Ignores what no port of this version sends: nothing may throw within the turn of a replica. */
  #heard(from: number, bytes: Uint8Array): void {
    if (bytes[0] !== STAR) return
    try {
      this.#take(from, read(bytes))
    } catch {}
  }

  #take(from: number, args: Args): void {
    const [what, first] = args
    if (what === undefined || first === undefined) return
    const word = what.toString()
    if (word === 'publish') this.#published(args)
    else if (word === 'here') {
      const member = this.#replica.members().members.find(({ id }) => id === from)
      this.addresses.set(from, atHostOf(first.toString(), member))
      if (args.length > 2) this.#tell(['here', this.#address])
    } else if (word === 'count') this.#answer(args)
    else if (word === 'counted') this.#answered(from, args)
  }

  #published([, given, channel, message]: Args): void {
    const kind = kindOf(given)
    if (kind === null || kind === 'patterns' || channel === undefined || message === undefined) return
    this.#channels.publish(kind, channel, message)
  }

  #answer([, number, kind, which, ...names]: Args): void {
    const asked = kindOf(kind)
    if (asked === null) return
    const wanted =
      which?.toString() === 'all' ? this.#channels.names(asked) : names.map((name) => name.toString('latin1'))
    let words: (string | Buffer)[] = []
    let bytes = 0
    for (const name of wanted) {
      words.push(bytesOf(name), String(this.#channels.count(asked, name)))
      bytes += name.length + 16
      if (bytes < PIECE_BYTES) continue
      this.#tell(['counted', number as Buffer, 'more', ...words])
      words = []
      bytes = 0
    }
    this.#tell(['counted', number as Buffer, 'last', ...words])
  }

  #answered(from: number, [, number, end, ...pairs]: Args): void {
    const open = this.#open.get(String(number))
    if (open === undefined) return
    for (let at = 0; at + 1 < pairs.length; at += 2) {
      const name = (pairs[at] as Buffer).toString('latin1')
      const count = Number(pairs[at + 1])
      if (Number.isSafeInteger(count)) open.counted.set(name, (open.counted.get(name) ?? 0) + count)
    }
    if (end?.toString() === 'last') open.missing.delete(from)
    if (open.missing.size === 0) open.done()
  }
}

/** Nobody reaches a port at an address that stands for every host of a machine: `host` is in its place then. */
export function atHost(address: string, host: string): string {
  const [listening, port] = partsOf(address)
  return isAnyHost(listening) ? formatAddress({ host, port: Number(port) }) : address
}

/** The same with the host at which the members reach that machine, if that is not this one. */
export function atHostOf(address: string, member: Members['members'][number] | undefined): string {
  const [host] = partsOf(member?.address ?? '')
  return host === '' || isLoopback(host) ? address : atHost(address, host)
}

function read(bytes: Uint8Array): Args {
  const parser = new Parser()
  parser.push(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))
  return parser.next() ?? []
}

function kindOf(word: Buffer | undefined): Kind | null {
  return KINDS.find((kind) => kind === word?.toString()) ?? null
}

/** Names have one character per byte. */
function bytesOf(name: string): Buffer {
  return Buffer.from(name, 'latin1')
}
