import { randomBytes } from 'node:crypto'
import { createInterface } from 'node:readline'
import { Exit } from '../../../src/cli/base/output.ts'
import { Shutdown } from '../../../src/cli/base/stop.ts'
import { NONCE_BYTES } from '../../../src/consensus/codec/limits.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../src/consensus/execution/results.ts'
import type { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import {
  helloText,
  readHello,
  readResponse,
  type Welcome,
  welcomeText,
} from '../../../src/consensus/transport/handshake.ts'
import { claimOf, refusalOfDialled, refusalOfDialler } from '../../../src/consensus/transport/handshake-rules.ts'
import type {
  Claim,
  Identity,
  MemberIdentity,
  Transport,
  TransportHandlers,
} from '../../../src/consensus/transport/transport.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../../src/core/base/errors.ts'
import { MAX_REPLICAS } from '../../../src/core/protocol/quorums.ts'
import { testRunner } from '../../support/clusters/test-runner.ts'
import {
  type Body,
  MaelstromCode,
  MaelstromError,
  type Message,
  malformed,
  parseMessage,
  requestOf,
} from './messages.ts'

export interface NodeSettings {
  readonly engine: 'wasm' | 'reference'
  /** After this time, the outcome of a request is reported as unknown. */
  readonly requestTimeoutMs: number
}

/** Runs one node on stdin and stdout until stdin ends, a signal stops it, or it fails; resolves with the exit code. */
export async function runMaelstrom(settings: NodeSettings): Promise<number> {
  const ending = new Shutdown()
  const node = new MaelstromNode(settings, (error) => ending.fail(error))
  // The reader may be gone first.
  process.stdout.on('error', () => lines.close())
  const lines = createInterface({ input: process.stdin })
  const closed = new Promise<void>((resolve) => lines.once('close', resolve))
  lines.on('line', (line) => {
    const message = parseMessage(line)
    if (message === null) complain({}, 'input line is not a valid message')
    else node.receive(message).catch((error: Error) => ending.fail(error))
  })
  try {
    await ending.after(closed)
    return Exit.done
  } catch (error) {
    complain({ stack: (error as Error).stack }, (error as Error).message)
    return Exit.failed
  } finally {
    lines.close()
    await node.close()
    process.stdin.destroy()
    Shutdown.detachFromParent()
  }
}

/** Maelstrom keeps the stderr of a node. */
function complain(fields: object, message: string): void {
  process.stderr.write(`${message} ${JSON.stringify(fields)}\n`)
}

/**
 * A Maelstrom node. `init` assigns its identity; after that it is an ordinary member, without a disk, on a message-only
 * network. Messages between nodes that arrive before `init` are dropped; the protocol retransmits them.
 */
class MaelstromNode {
  readonly #settings: NodeSettings
  readonly #failed: (error: Error) => void
  #name = ''
  #transport: MaelstromTransport | null = null
  #member: EpochRunner | null = null
  #isClosed = false

  /** @param failed an invariant broke: the node has stopped */
  constructor(settings: NodeSettings, failed: (error: Error) => void) {
    this.#settings = settings
    this.#failed = failed
  }

  async receive({ src, body }: Message): Promise<void> {
    // First, and in the same turn: this is the hot path.
    if (body.type === FRAME_TYPE) return this.#transport?.receive(src, body)
    try {
      const response = body.type === 'init' ? await this.#init(body) : await this.#respond(body)
      this.#reply(src, body, response)
    } catch (error) {
      const { code, message: text } = servable(error)
      this.#reply(src, body, { type: 'error', code, text })
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#member?.close()
  }

  async #init({ node_id: name, node_ids: names }: Body): Promise<Body> {
    if (this.#name !== '') throw malformed('node is already initialized')
    if (!Array.isArray(names) || typeof name !== 'string') throw malformed('node_id or node_ids is missing')
    // Sort, so that every node has the same order however Maelstrom lists them: a node's id is its position.
    const nodes = (names as string[]).toSorted()
    const id = nodes.indexOf(name)
    if (id < 0 || nodes.length > MAX_REPLICAS) throw malformed(`1 to ${MAX_REPLICAS} nodes, this one among them`)
    this.#name = name
    let transport: MaelstromTransport | null = null
    const member = testRunner({
      ...this.#settings,
      id,
      replicas: nodes.length,
      cluster: 'maelstrom',
      transport: ({ identity }) => {
        const say = (dest: string, body: Body) => this.#say(dest, body)
        transport = new MaelstromTransport({ nodes, identity: identity as MemberIdentity, say })
        return transport
      },
      random: Math.random,
      randomBytes,
      logger: { info: () => {}, warn: complain, error: complain },
      onFailure: this.#failed,
    })
    await member.start()
    this.#transport = transport
    this.#member = member
    // The input may have ended meanwhile, and the timers of the member would keep the process alive.
    if (this.#isClosed) await member.close()
    return { type: 'init_ok' }
  }

  #respond(body: Body): Promise<Body> {
    const member = this.#member
    if (member === null) throw new MaelstromError(MaelstromCode.temporarilyUnavailable, 'not initialized')
    const request = requestOf(body)
    return new Promise((resolve, reject) => {
      member.requests.submit(encodeGroup([request.command]), (response) => {
        try {
          if (response.outcome !== 'done') throw new CommandError(response.code, response.outcome, response.message)
          resolve(request.toResponse(onlyResult(response.results)))
        } catch (error) {
          reject(error as Error)
        }
      })
    })
  }

  #reply(dest: string, { msg_id: number }: Body, body: Body): void {
    this.#say(dest, number === undefined ? body : { ...body, in_reply_to: number })
  }

  #say(dest: string, body: Body): void {
    process.stdout.write(`${JSON.stringify({ src: this.#name, dest, body })}\n`)
  }
}

/** Converts an error to the one sent to the client; throws if it was not caused by the request. */
function servable(error: unknown): MaelstromError {
  if (error instanceof MaelstromError) return error
  if (!(error instanceof EpaxosError)) throw error
  const { code, message } = error
  if (error instanceof CommandError && error.outcome === 'unknown') {
    return new MaelstromError(MaelstromCode.timeout, message)
  }
  const isFault = !(error instanceof CommandError) || code === ErrorCode.badCommand || code === ErrorCode.tooLarge
  return new MaelstromError(isFault ? MaelstromCode.malformedRequest : MaelstromCode.temporarilyUnavailable, message)
}

const FRAME_TYPE = 'epaxos'

/** The interval between greetings to a node that has not welcomed this one. */
const GREETING_MS = 100

/** The network has no connections, so there are no nonces to distinguish them. */
const NO_NONCES = { challenge: '', hello: '0'.repeat(2 * NONCE_BYTES) }

const FIXED = 'membership changes are not supported under Maelstrom'

interface MaelstromTransportOptions {
  /** Names of all nodes, by id. */
  readonly nodes: readonly string[]
  readonly identity: Identity
  readonly say: (dest: string, body: Body) => void
}

/**
 * Sends each frame as one Maelstrom message, in base64. The network has no links: a node greets each other node until
 * it is welcomed, and considers it linked from then on. Heartbeats detect silent nodes, and the protocol retransmits
 * lost messages. A node that restarts without its state is ignored.
 */
class MaelstromTransport implements Transport {
  readonly #options: MaelstromTransportOptions
  readonly #incarnation: string
  /** The incarnations of the admitted nodes, by id. */
  readonly #admitted = new Map<number, string>()
  /** Nodes that have welcomed this one. */
  readonly #linked = new Set<number>()
  #handlers: TransportHandlers | null = null
  #greetings: NodeJS.Timeout | undefined

  constructor(options: MaelstromTransportOptions) {
    this.#options = options
    this.#incarnation = base64(options.identity.incarnation)
  }

  async start(handlers: TransportHandlers): Promise<void> {
    this.#handlers = handlers
    this.#greetings = setInterval(() => this.#greetAll(), GREETING_MS)
    this.#greetAll()
  }

  send(peer: number, frame: Uint8Array): boolean {
    if (this.#handlers === null || !this.#linked.has(peer)) return false
    this.#say(peer, { frame: base64(frame) })
    return true
  }

  /** Standard output takes everything at once. */
  buffered(): number {
    return 0
  }

  /** The network keeps no order, so no frame waits for another. */
  sendBulk(peer: number, frame: Uint8Array): boolean {
    return this.send(peer, frame)
  }

  bulkInFlight(): number {
    return 0
  }

  /** A node starts only once, so there is never an older link to drop. */
  drop(): void {}

  become(): void {
    throw new EpaxosError(ErrorCode.badChange, FIXED)
  }

  dial(): void {
    throw new EpaxosError(ErrorCode.badChange, FIXED)
  }

  probe(): Promise<Claim> {
    return Promise.reject(new EpaxosError(ErrorCode.badChange, FIXED))
  }

  async close(): Promise<void> {
    clearInterval(this.#greetings)
    this.#handlers = null
  }

  receive(src: string, body: Body): void {
    const { nodes, identity } = this.#options
    const from = nodes.indexOf(src)
    const { incarnation, frame, hello, welcome } = body
    const isOther = from >= 0 && from !== identity.id
    if (isOther && typeof hello === 'string') void this.#judge(from, this.#onHello(from, hello))
    else if (isOther && typeof welcome === 'string') void this.#judge(from, this.#onWelcome(from, welcome))
    // There are no links to close: the content of a corrupt frame is retransmitted, like a frame that came too early.
    else if (isOther && typeof frame === 'string' && this.#admitted.get(from) === incarnation) {
      this.#handlers?.frame(from, Buffer.from(frame, 'base64'))
    } else this.#handlers?.dropped('link', `from ${src}: no frame, or not admitted, or it has lost its memory`)
  }

  #greetAll(): void {
    for (const peer of this.#options.nodes.keys()) {
      if (peer === this.#options.identity.id || this.#linked.has(peer)) continue
      this.#say(peer, { hello: helloText(this.#claim(), peer, NO_NONCES, null) })
    }
  }

  async #judge(from: number, greeting: Promise<void>): Promise<void> {
    try {
      await greeting
    } catch (error) {
      this.#handlers?.dropped('handshake', `from ${this.#options.nodes[from]}: ${(error as Error).message}`)
    }
  }

  async #onHello(from: number, text: string): Promise<void> {
    const hello = readHello(Buffer.from(text))
    if (hello.type === 'foreign') throw new Error('another version')
    const refusal = hello.id === from ? refusalOfDialler(this.#options.identity, this.#claim(), hello, hello.to) : 'row'
    const verdict = refusal ?? (await this.#handlers?.admit(from, hello, false, hello.to))
    if (verdict === undefined) return
    if (verdict !== 'yes' && verdict !== 'again') throw new Error(`refused: ${verdict}`)
    this.#admitted.set(from, base64(hello.incarnation))
    this.#say(from, { welcome: welcomeText(this.#claim(), from, NO_NONCES, null) })
  }

  async #onWelcome(from: number, text: string): Promise<void> {
    const welcome = readResponse(Buffer.from(text)) as Welcome
    const refusal = welcome.type === 'welcome' ? refusalOfDialled(this.#options.identity, welcome, from) : 'row'
    if (refusal !== null) throw new Error(`another ${refusal}`)
    const verdict = await this.#handlers?.admit(from, welcome, true, this.#options.identity.id)
    if (verdict !== 'yes' || this.#linked.has(from)) return
    this.#linked.add(from)
    this.#handlers?.up(from, welcome)
  }

  #say(peer: number, body: Omit<Body, 'type'>): void {
    if (this.#handlers === null) return
    this.#options.say(this.#options.nodes[peer] as string, {
      type: FRAME_TYPE,
      incarnation: this.#incarnation,
      ...body,
    })
  }

  #claim(): Claim {
    const { identity } = this.#options
    return claimOf(identity, (this.#handlers as TransportHandlers).handshakeState(), identity.id)
  }
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('base64')
}
