import { ClusterShares } from '../../../../src/consensus/node/base/shares.ts'
import { PeerFrames } from '../../../../src/consensus/node/member/peer-frames.ts'
import { NoticeExchange } from '../../../../src/consensus/node/notices/notice-exchange.ts'
import { isNoticeMessage } from '../../../../src/core/protocol/messages.ts'
import { members } from '../../../support/clusters/members.ts'
import type { Random } from '../../../support/random.ts'

const STEP_MS = 10

/** One direction of a link. A `silent` one loses its frames, and neither side knows. */
interface Link {
  state: 'open' | 'silent' | 'closed'
  readonly delayMs: number
  queue: { readonly dueMs: number; readonly frame: Uint8Array }[]
  /** Bytes of other messages that always wait on the link. */
  otherBytes: number
}

/** What one process expects from one origin. */
interface Expected {
  /** The index of the first notice that was broadcast while the process ran. */
  readonly first: number
  /** The index after that of the last delivered notice. */
  next: number
  /** The notices below this index were broadcast before a loss was reported. */
  reported: number
}

interface Process {
  readonly exchange: NoticeExchange
  readonly expected: readonly Expected[]
  frames: PeerFrames | null
  start: number
}

/** Members that exchange notices on virtual time. Throws at a duplicate, a reordering or an unreported gap. */
export class NoticeWorld {
  readonly ids: readonly number[]
  readonly shares: ClusterShares
  /** Totals over all members. */
  losses = 0
  delivered = 0
  sentBytes = 0
  /** Hides losses from the checker, to show that it can fail. */
  hidesLosses = false
  readonly #links: Link[][]
  readonly #processes: Process[] = []
  /** The number of notices of each member, over all its processes. */
  readonly #counts: number[]
  #nowMs = 0

  constructor(random: Random, count: number, peerBytes = 32 << 20) {
    const ids = Array.from({ length: count }, (_, id) => id)
    this.ids = ids
    this.shares = new ClusterShares({ peerBytes, sessionBytes: 0, journalMib: 0 })
    this.#counts = ids.map(() => 0)
    this.#links = ids.map(() =>
      ids.map(() => ({ state: 'open', delayMs: random.below(120), queue: [], otherBytes: 0 })),
    )
    for (const id of ids) this.restart(id)
    this.run(1000)
  }

  exchange(id: number): NoticeExchange {
    return this.#process(id).exchange
  }

  link(from: number, to: number): Link {
    return this.#links[from]?.[to] as Link
  }

  /** Changes one direction of a link, and loses what is in flight. */
  set(from: number, to: number, state: Link['state']): void {
    const link = this.link(from, to)
    if (state === 'closed' || link.state === 'closed') this.#processes[from]?.exchange.linked(to, state !== 'closed')
    link.state = state
    link.queue = []
  }

  /** Changes both directions of the links between a member and others. */
  setBoth(id: number, others: readonly number[], state: Link['state']): void {
    for (const other of others) {
      this.set(id, other, state)
      this.set(other, id, state)
    }
  }

  /** Replaces the process of a member, as after a crash. The new one may send after `startupMs`. */
  restart(id: number, startupMs = 0): void {
    const expected = this.#counts.map((first) => ({ first, next: 0, reported: 0 }))
    const lost = (origin: number) => {
      this.losses++
      if (!this.hidesLosses) (expected[origin] as Expected).reported = this.#counts[origin] as number
    }
    const exchange = new NoticeExchange({ clock: { now: () => this.#nowMs }, shares: this.shares, lost })
    this.#processes[id] = { exchange, expected, frames: null, start: this.#processes[id]?.start ?? 0 }
    this.attach(id, startupMs)
  }

  /** Gives a process a new member and new links, as a new epoch does. */
  attach(id: number, startupMs = 0): void {
    const process = this.#process(id)
    const number = ++process.start
    const readyMs = this.#nowMs + startupMs
    const isReady = () => this.#nowMs >= readyMs
    const incarnations = {
      get bootstrapped() {
        return isReady()
      },
      handshakeState: { start: { number } },
    }
    const membership = members(this.ids.length)
    const transport = {
      send: (to: number, frame: Uint8Array) => {
        const { state, queue, delayMs } = this.link(id, to)
        this.sentBytes += frame.length
        if (state === 'open') queue.push({ dueMs: this.#nowMs + delayMs, frame })
        return state !== 'closed'
      },
      buffered: (to: number) => this.link(id, to).otherBytes,
    }
    const add = (reason: string) => {
      throw new Error(`a frame is dropped: ${reason}`)
    }
    const identity = { id, members: membership }
    const frames = new PeerFrames({
      transfers: { route: (_, message) => message, send() {}, bytesInFlight: () => 0 },
      options: { identity, transport, shares: { linkBytes: () => Number.POSITIVE_INFINITY }, congestedBytes: 0 },
      drops: { add },
    })
    process.frames = frames
    const deliver = (origin: number, bytes: Uint8Array) => {
      this.delivered++
      this.#arrive(id, origin, Buffer.from(bytes).readUInt32LE())
    }
    process.exchange.attach({ options: { identity }, frames, incarnations, peerInput: { onNotice: deliver }, arm() {} })
    for (const other of this.ids) {
      this.#reopen(id, other)
      this.#reopen(other, id)
    }
  }

  broadcast(id: number, size = 4): void {
    const bytes = Buffer.alloc(size)
    const index = this.#counts[id] as number
    bytes.writeUInt32LE(index)
    if (this.exchange(id).broadcast(bytes)) this.#counts[id] = index + 1
  }

  run(ms: number): void {
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs;) {
      this.#nowMs += STEP_MS
      for (const id of this.ids) this.#turn(id)
    }
  }

  /** Lets the members come to rest. Then each has every notice or knows of its loss, and nothing more is sent. */
  finish(): void {
    this.run(6000)
    for (const id of this.ids) {
      for (const [origin, count] of this.#counts.entries()) if (origin !== id) this.#arrive(id, origin, count)
    }
    const { sentBytes } = this
    this.run(1000)
    const isSilent = this.#links.flat().some(({ state }) => state === 'silent')
    if (!isSilent && this.sentBytes > sentBytes) throw new Error('members at rest still send')
  }

  #turn(id: number): void {
    const { exchange, frames } = this.#process(id)
    for (const from of this.ids) {
      const { queue } = this.link(from, id)
      for (; queue[0] !== undefined && queue[0].dueMs <= this.#nowMs; queue.shift()) {
        frames?.receive(from, queue[0].frame, (row, message) => {
          if (isNoticeMessage(message)) exchange.receive(row, message)
        })
      }
    }
    exchange.poll(this.#nowMs)
    if (exchange.hasWork) exchange.background()
    if (exchange.bytes > this.shares.noticeBytes) throw new Error(`${id} retains ${exchange.bytes} bytes`)
  }

  #arrive(id: number, origin: number, index: number): void {
    const expected = this.#process(id).expected[origin] as Expected
    const { first, next, reported } = expected
    if (index < next) throw new Error(`duplicate or reordering at ${id}: notice ${index} of ${origin}`)
    if (index > Math.max(first, next, reported))
      throw new Error(`unreported gap at ${id}: before ${index} of ${origin}`)
    expected.next = index + 1
  }

  #reopen(from: number, to: number): void {
    const { state } = this.link(from, to)
    this.set(from, to, 'closed')
    this.set(from, to, state)
  }

  #process(id: number): Process {
    return this.#processes[id] as Process
  }
}
