import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { CheckpointFetcher } from '../../../../src/consensus/node/checkpoints/checkpoint-fetcher.ts'
import { CheckpointSender, executedBy } from '../../../../src/consensus/node/checkpoints/checkpoint-sender.ts'
import type { CheckpointReceiver, CheckpointStore } from '../../../../src/consensus/storage/checkpoints.ts'
import { contains, type Executed, plus } from '../../../../src/core/protocol/executed.ts'
import { type CheckpointMessage, MessageType } from '../../../../src/core/protocol/messages.ts'
import { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import { Random } from '../../../support/random.ts'
import { header, type Sample, sampleOf, take } from '../../storage/checkpoint-samples.ts'
import { nextTurn, text } from '../../storage/compliance.ts'

const POLL_MS = 25

/** What has executed at a sender when it takes its n-th checkpoint. */
export const executedAt = (n: number) => ({ executed: [10 * n, 5 * n, n], beyond: [[10 * n + 3], [], []] })

export function snapshotAt(n: number, size = 900_000): Sample {
  return { machine: new Uint8Array(size + n).fill(n), sessions: text(`sessions ${n}`) }
}

export class Sender {
  readonly disk = new MemoryCheckpoints({ schedule: (written) => setImmediate(written) })
  store: CheckpointStore
  sender: CheckpointSender
  taken = 0
  wanted = 0
  /** The reported write progress of the checkpoint that a receiver waits for. */
  percent = 0
  /** Whether the sender is paused, as by SIGSTOP. */
  stopped = false
  readonly #world: World
  readonly #row: number

  constructor(world: World, row: number) {
    this.#world = world
    this.#row = row
    this.store = this.disk.open()
    this.sender = this.#make()
  }

  async take(size?: number): Promise<void> {
    this.taken++
    await take(this.store, snapshotAt(this.taken, size), { ...header(this.taken), ...executedAt(this.taken) })
  }

  restart(): void {
    this.disk.crash()
    this.store = this.disk.open()
    this.sender = this.#make()
  }

  #make(): CheckpointSender {
    return new CheckpointSender({
      store: this.store,
      epoch: 0,
      logger: SILENT,
      send: (row, message) => this.#world.send(this.#row, row, message),
      unsentBytes: () => this.#world.unsentBytes(this.#row),
      arm: () => {},
      wanted: () => {
        this.wanted++
        return this.percent
      },
    })
  }
}

/** Replica 0 fetches from the others. */
export class World {
  readonly senders: Sender[] = [new Sender(this, 1), new Sender(this, 2)]
  readonly disk = new MemoryCheckpoints({ schedule: (written) => setImmediate(written) })
  store: CheckpointStore
  fetcher: CheckpointFetcher
  nowMs = 0
  behind = true
  /** The senders that are up. */
  up: readonly number[] = [1, 2]
  lacking = { row: 0, slot: 1 }
  executed: Executed = { prefix: [0, 0, 0], runs: [] }
  installed: Sample | null = null
  installs = 0
  maxUnsent = 0
  /** The number of chunks. */
  arrivedBytes = 0
  /** The probability that a message is lost. */
  loss = 0
  /** The bytes that the links of the senders carry per step. */
  linkBytes = Number.POSITIVE_INFINITY
  /** The delivery delay of each message. */
  delayMs = 0
  /** Each chunk is delayed by up to this much more, so chunks overtake each other. */
  jitterMs = 0
  /** Messages for which this returns true are lost. */
  drops: (message: CheckpointMessage) => boolean = () => false
  readonly #random: Random
  #inFlight: { from: number; to: number; message: CheckpointMessage; left: number; dueMs: number }[] = []

  constructor(random = new Random(1)) {
    this.#random = random
    this.store = this.disk.open()
    this.fetcher = this.#make()
  }

  get messages(): readonly CheckpointMessage[] {
    return this.#inFlight.map(({ message }) => message)
  }

  send(from: number, to: number, message: CheckpointMessage): void {
    const left = message.type === MessageType.checkpointChunk ? message.bytes.length : 100
    const jitters = this.jitterMs > 0 && message.type === MessageType.checkpointChunk
    const dueMs = this.nowMs + this.delayMs + (jitters ? this.#random.below(this.jitterMs) : 0)
    const isLost = this.#random.chance(this.loss) || this.drops(message)
    if (!isLost) this.#inFlight.push({ from, to, message, left, dueMs })
    this.maxUnsent = Math.max(this.maxUnsent, this.unsentBytes(from))
  }

  unsentBytes(row: number): number {
    return this.#inFlight.reduce((sum, { from, left }) => sum + (from === row ? left : 0), 0)
  }

  /** Simulates kill -9 of the receiver. */
  kill(): void {
    this.disk.crash()
    this.store = this.disk.open()
    this.fetcher = this.#make()
  }

  async step(): Promise<void> {
    this.nowMs += POLL_MS
    this.fetcher.poll(this.nowMs, this.behind)
    for (const { sender, stopped } of this.senders) {
      if (stopped) continue
      sender.poll(this.nowMs)
      sender.background()
    }
    const inFlight = this.#inFlight
    this.#inFlight = []
    let capacity = this.linkBytes
    for (const item of inFlight) {
      const sent = Math.min(capacity, item.left)
      item.left -= sent
      capacity -= sent
      if (item.left > 0 || this.nowMs < item.dueMs) this.#inFlight.push(item)
      else this.#deliver(item)
    }
    for (let turn = 0; turn < 4; turn++) await nextTurn()
  }

  async until(condition: () => boolean, steps = 4000): Promise<void> {
    for (let step = 0; !condition(); step++) {
      if (step === steps) assert.unreachable(`not in ${steps} steps: ${condition}`)
      await this.step()
    }
  }

  /** Closes the link to a sender; messages in flight are lost. */
  close(row: number): void {
    this.up = this.up.filter((other) => other !== row)
    this.#inFlight = this.#inFlight.filter(({ from, to }) => from !== row && to !== row)
    this.fetcher.down(row)
  }

  #deliver({ from, to, message }: { from: number; to: number; message: CheckpointMessage }): void {
    if (!this.up.includes(from + to)) return
    if (message.type === MessageType.checkpointChunk) this.arrivedBytes += message.bytes.length
    if (message.type !== MessageType.checkpointAsk) return this.fetcher.receive(from, message)
    const { sender, stopped } = this.senders[to - 1] as Sender
    if (!stopped) sender.receive(from, message, plus(message.executed, message.lacking), this.nowMs)
  }

  #make(): CheckpointFetcher {
    return new CheckpointFetcher({
      store: this.store,
      epoch: 0,
      logger: SILENT,
      send: (row, message) => this.send(0, row, message),
      senders: () => this.up,
      needed: () => ({ lacking: this.lacking, executed: this.executed }),
      isUseful: (header) => contains(executedBy(header), plus(this.executed, this.lacking)),
      hasSpace: () => true,
      idOf: (row) => row + 100,
      install: (checkpoint) => this.#install(checkpoint),
      failed: (error) => assert.unreachable(error.stack),
    })
  }

  async #install(checkpoint: CheckpointReceiver): Promise<void> {
    const reader = checkpoint.read()
    assert.ok(contains(executedBy(reader.header), this.executed), 'what has executed here is in it')
    this.installed = sampleOf(reader)
    this.executed = executedBy(reader.header)
    reader.close()
    this.installs++
    this.behind = false
    await nextTurn()
    void nextTurn().then(() => checkpoint.discard())
  }
}

export function expectInstalled({ installed }: World, size?: number): void {
  const expected = snapshotAt((installed?.machine?.[0] ?? 0) as number, size)
  // An assertion that prints a diff takes minutes for so many bytes.
  for (const [name, bytes] of Object.entries(expected)) {
    assert.ok(Buffer.compare(installed?.[name] ?? new Uint8Array(0), bytes) === 0, name)
  }
}
