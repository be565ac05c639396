import type { Site } from '../../../support/sites/sites.ts'
import type { CrowdPlan } from '../crowd.ts'
import { pipelined, REQUESTS } from '../requests.ts'
import type { EventLoop } from './event-loop.ts'
import { connect } from './ports.ts'
import type { Socket } from './socket.ts'

/** The pause of a client after an error, before it reconnects, and between its requests if it does not read. */
const PAUSE_MS = 250

/** The most that a connection sends at once. */
const MAX_SEND_BYTES = 2 << 20

/** The requests that get two replies. */
const PAIRS = ['push', 'endless multi', 'pub/sub']

/** The requests that make a replica hold memory until their client acts, however promptly it reads. */
const OPEN_ENDED = ['endless multi', 'pub/sub', 'blpop', 'watch']

/** The crowd of a real flood (../crowd.ts) in virtual time. A client that reads waits for all its replies. */
export class SimulatedCrowd {
  readonly plan: CrowdPlan
  successes = 0
  errors = 0
  disconnections = 0
  /** Called within the call of the replica that closes a connection. */
  onDropped = () => {}
  readonly #site: Site
  readonly #loop: EventLoop
  readonly #sockets = new Set<Socket>()
  readonly #thinkMs: number
  readonly #depth: number
  readonly #shared: Buffer
  #sessions = 0
  #servedMs: number
  #maxGapMs = 0
  #isOpen = true

  /** @param thinkMs the pause of a client after its replies */
  constructor(site: Site, plan: CrowdPlan, thinkMs = 0) {
    this.plan = plan
    this.#site = site
    this.#loop = site.process as EventLoop
    this.#thinkMs = thinkMs
    this.#depth = Math.min(plan.depth, Math.floor(MAX_SEND_BYTES / this.#encode().length))
    this.#shared = this.#build()
    this.#servedMs = this.#loop.now()
    for (let i = 0; i < plan.connections; i++) this.#open()
  }

  /** Whether its clients send and read promptly. */
  get isPrompt(): boolean {
    return this.plan.client === 'reads' && !OPEN_ENDED.includes(this.plan.request)
  }

  /** The longest time without a success so far. */
  get maxGapMs(): number {
    return Math.max(this.#maxGapMs, this.#loop.now() - this.#servedMs)
  }

  close(): void {
    this.#isOpen = false
    for (const socket of this.#sockets) socket.reset()
  }

  #encode(): Uint8Array {
    const { replica, port, request, size, sessions } = this.plan
    const session = sessions ? `${replica} ${request} ${size} ${this.#sessions++}` : null
    return REQUESTS[port][request]?.(size, session) as Uint8Array
  }

  #build(): Buffer {
    const requests = Array.from({ length: this.#depth }, () => this.#encode())
    return pipelined(this.plan.port, requests).subarray(0, this.plan.client === 'stalls' ? -1 : undefined)
  }

  #open(): void {
    const { port, request, client, sessions } = this.plan
    let [awaited, pauseMs] = [0, 0]
    const send = () => {
      if (!socket.writable) return
      awaited = this.#depth * (PAIRS.includes(request) ? 2 : 1)
      pauseMs = this.#thinkMs
      if (!socket.isSending) socket.send(sessions ? this.#build() : this.#shared)
      if (client === 'never reads') this.#later(PAUSE_MS, send)
    }
    const onReply = (isSuccess: boolean) => {
      if (isSuccess) this.#succeeded()
      else {
        this.errors++
        pauseMs = PAUSE_MS
      }
      if (--awaited === 0) this.#later(pauseMs, send)
    }
    const socket = connect(this.#site, port, client === 'never reads' ? null : onReply)
    socket.onDropped = () => {
      this.disconnections++
      this.onDropped()
      this.#sockets.delete(socket)
      socket.reset()
      this.#later(PAUSE_MS, () => this.#open())
    }
    this.#sockets.add(socket)
    send()
  }

  #succeeded(): void {
    this.successes++
    this.#maxGapMs = this.maxGapMs
    this.#servedMs = this.#loop.now()
  }

  #later(ms: number, action: () => void): void {
    this.#loop.elsewhere(ms, () => this.#isOpen && action())
  }
}
