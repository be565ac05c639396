import type { Executor } from '../../../../src/consensus/execution/executor.ts'
import type { ServingParts } from '../../../../src/consensus/node/clients/client-requests.ts'
import type { Member } from '../../../../src/consensus/node/member/member.ts'
import { isElided } from '../../../../src/consensus/node/member/transfers.ts'
import type { CheckpointHeader } from '../../../../src/consensus/storage/checkpoints.ts'
import type { Engine, Vector } from '../../../../src/core/engine/engine.ts'
import type { Footprint } from '../../../../src/core/engine/footprint.ts'
import type { Core } from '../../../../src/core/protocol/core.ts'
import type { Membership } from '../../../../src/core/protocol/membership.ts'
import { type AnyMessage, isCoreMessage, type Message, MessageType } from '../../../../src/core/protocol/messages.ts'
import { MAX_SLOTS_AHEAD } from '../../../../src/core/protocol/ranges.ts'
import type { Sent } from '../../../support/clusters/cluster.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { WatchedEngine } from './watched-engine.ts'
import type { WatchedRun, Watcher } from './watcher.ts'

/** The replica that a member belongs to. */
export interface MemberOf {
  /** The id of the replica. */
  readonly id: number
  /** The replica's row in the epoch; -1 if it has none. */
  readonly row: number
  /** Whether the replica runs on its own directory, not on a copy. */
  readonly isOwn: boolean
  /** See `ReplicaRun.overtaken`. */
  isOvertaken(): boolean
  /** Called when the replica starts to install a peer's checkpoint. Returns its header. */
  installs(): CheckpointHeader
  /** The replica has sent a message; reported for the first receiver. */
  said(message: Message): void
}

/** Checks the engine, the core and the execution in one epoch of one run of a replica. */
export class WatchedMember {
  readonly members: Membership
  readonly engine: WatchedEngine
  readonly #world: World
  readonly #of: MemberOf
  readonly #watcher: Watcher
  /** The footprints of what this member proposed, by own slot. */
  readonly #proposed = new Map<number, Footprint>()
  #said: Sent[] = []
  /** The parts of the member, and their watcher; null until the member is created. */
  #parts: Member | null = null
  #watched: WatchedRun | null = null

  constructor(world: World, members: Membership, of: MemberOf) {
    this.#world = world
    this.#of = of
    this.members = members
    this.#watcher = world.epochs.watcher(members)
    const engine = world.makeEngine(members.quorums.replicas)
    this.engine = this.#watchedEngine(world.sabotage.engine?.(engine) ?? engine)
  }

  /** Called when the member is created, before anything has executed. */
  begin(serving: ServingParts): void {
    // The member passes itself.
    this.#parts = serving as Member
    const { executor } = this.#parts
    const core = this.core as Core
    this.#world.sabotage.member?.({ executor })
    this.#world.sweeps.watch(executor.sessions, () => !this.#of.isOvertaken())
    this.#watched = this.#watcher.startRun(this.#of.row, core, this.#of.isOwn)
    this.#watchState(core, this.#watched)
    this.#watchFullForwarding(this.#parts)
    this.#watchMessages(this.#parts)
    const batchToExecute = core.batchToExecute.bind(core)
    let [instance, copies] = [{ epoch: this.members.epoch, row: 0, slot: 0 }, 0]
    const { forwarder } = this.#parts.proposals.proposer
    const beforeCopy = forwarder.beforeCopy.bind(forwarder)
    forwarder.beforeCopy = (step, position) => {
      if (position === 'next' && !this.#of.isOvertaken()) this.#world.record.firstCopy(instance, copies)
      copies++
      return beforeCopy(step, position)
    }
    // An instance executes when its batch is asked for.
    core.batchToExecute = (row, slot) => {
      instance = { ...instance, row, slot }
      copies = 0
      // A spilled batch is a new array each time, and the checks recognize the one that executes.
      const batch = batchToExecute(row, slot)
      this.#executes(row, slot, batch?.commands)
      return batch
    }
  }

  get core(): Core | null {
    return (this.#parts?.core as Core | undefined) ?? null
  }

  get executor(): Executor | null {
    return this.#parts?.executor ?? null
  }

  /** Whether everything known here, of any row, is committed and has executed. */
  get atRest(): boolean {
    if (this.#parts === null) return false
    const { core, executor } = this.#parts
    const executed = executor.executed.vector
    return core.oldestUncommittedMs === 0 && core.committed.every((slot, row) => slot === executed[row])
  }

  /** Runs after every event of the process. */
  check(): void {
    if (this.#parts?.executor.betweenComponents === false) {
      this.#world.counters.add('turns that end within a component')
    }
    const said = this.#said
    this.#said = []
    if (this.#of.isOwn) this.#watcher.sent(said)
    this.#watched?.check(said.length > 0)
    this.#checkComparisons()
  }

  /** A single comparison that finds a difference is a false alarm, even if it is too brief to stop a replica. */
  #checkComparisons(): void {
    if (this.#world.sabotage.diverges) return
    for (const { id, differences } of this.core?.peers.others ?? []) {
      if (differences.size === 0) continue
      throw new Violation('State', `row ${this.#of.row} finds a difference from row ${id}: ${[...differences]}`)
    }
  }

  checkAll(): void {
    this.#watched?.checkAll()
  }

  /**
   * Promises are judged when a message is made, not when it leaves. A vote that waits for its link may leave after a
   * later promise to another peer, as it may arrive after one on a slow network.
   */
  #watchMessages({ frames }: Member): void {
    const add = frames.add.bind(frames)
    frames.add = (messages) => {
      for (const { to, message } of messages) {
        if (message.type === MessageType.heartbeat || !isCoreMessage(message)) continue
        if ('row' in message) this.#watched?.touch(message.row, message.slot)
        this.#said.push({ from: this.#of.row, to, message })
      }
      add(messages)
    }
  }

  #watchFullForwarding({ steering, core, proposals }: Member): void {
    const { options, time, counters } = this.#world
    const forcedMs = options.fullForwardingMs
    if (forcedMs !== undefined) {
      steering.fullForwardingMs = () => Math.max(0, Math.ceil(forcedMs - (time.now % (2 * forcedMs))))
    }
    const { forwarder } = proposals.proposer
    const send = forwarder.send.bind(forwarder)
    forwarder.send = (...args) => {
      if (steering.isFullForwarding(core.nowMs)) counters.add('batches under full forwarding', 1)
      send(...args)
    }
  }

  /** Adds the member's counts to the world's counters, when the member ends. */
  count(): void {
    if (this.#parts === null) return
    const { counters, options } = this.#world
    const { core, executor, reads, proposals } = this.#parts
    const { fast, slow, recovered, recoveries, falseSuspicions } = core.counts
    counters.addAll(Object.entries({ fast, slow, recovered, recoveries }))
    counters.add('false suspicions', falseSuspicions)
    counters.add('requests deferred', core.counts.deferred)
    counters.add('reads that waited', core.counts.readsWaited)
    counters.add('reads that waited for an unknown payload', core.counts.readsBlocked)
    for (const [what, count] of Object.entries(reads.counts)) counters.add(`reads: ${what}`, count)
    for (const [why, count] of Object.entries(proposals.load.resends)) counters.add(`groups halted: ${why}`, count)
    counters.add('commands forwarded', proposals.load.forwardedCommands)
    counters.add('own copies of forwarded batches', proposals.load.forwardingFallbacks)
    counters.add('instances truncated', core.counts.truncatedInstances)
    const { dropped: outOfRange } = core.counts
    if (outOfRange > 0 && options.slotsAhead === MAX_SLOTS_AHEAD) {
      // The run may end after the simulation, when a thrown error would not be caught.
      this.#world.fail(new Violation('Ranges', `${this.#of.id} dropped ${outOfRange} messages of correct peers`))
    }
    counters.add('instances executed', executor.counts.instances)
    counters.add('no-ops executed', executor.counts.noops)
    if (executor.counts.voidBatches > 0) throw new Violation('Batches', 'a batch of a client was executed as void')
  }

  #watchedEngine(engine: Engine): WatchedEngine {
    const { counters } = this.#world
    const { decisions } = this.#watcher
    const { row: ownRow } = this.#of
    return new WatchedEngine(engine, {
      learned: (row, slot, footprint: Footprint) => {
        if (this.#of.isOvertaken()) return
        decisions.learned(row, slot, footprint)
        this.#watched?.touch(row, slot)
      },
      preAccepted: (row, slot, footprint: Footprint) => {
        if (this.#of.isOvertaken()) return
        // If an own proposal is lost before it is sent, another one gets its slot. Peers may have made that a no-op:
        // responses to probes name instances that are not durable yet.
        if (row === ownRow) this.#proposed.set(slot, footprint)
        else decisions.learned(row, slot, footprint)
        this.#watched?.touch(row, slot)
      },
      committed: (row, slot, deps: Vector | null) => {
        if (this.#of.isOvertaken()) return
        const own = row === ownRow ? this.#proposed.get(slot) : undefined
        if (own !== undefined && deps !== null) decisions.learned(row, slot, own)
        if (own !== undefined && deps === null) counters.add('proposed again')
        this.#proposed.delete(row === ownRow ? slot : 0)
        decisions.committed(ownRow, row, slot, deps)
        this.#watched?.touch(row, slot)
      },
      executed: (order, pending) => {
        if (this.#of.isOvertaken()) return
        if (pending > 0) counters.add('blocked executions')
        for (let at = 0; at < order.length; at += 1 + 2 * (order[at] as number)) {
          if ((order[at] as number) > 1) counters.add('components > 1')
        }
      },
    })
  }

  #executes(row: number, slot: number, commands: Uint8Array | undefined): void {
    if (this.#of.isOvertaken()) return
    const { epoch } = this.members
    this.#world.happened('executes', this.#of.id, row, slot)
    const isFirst = (this.#watched as WatchedRun).execution.executed(row, slot)
    if (commands === undefined) return
    if (isFirst) this.#world.record.executed(commands, { epoch, row, slot })
    this.#world.applies.executes(commands, { epoch, row, slot })
  }

  /** Called when a checkpoint of this epoch takes its snapshot. */
  captures(header: CheckpointHeader): void {
    if (this.#parts?.executor.betweenComponents !== true) throw new Violation('Checkpoints', 'within a component')
    this.#watcher.decisions.keep(header, (this.#watched as WatchedRun).execution)
  }

  /**
   * The state is replaced at the moment when the core takes over what has executed: from the own checkpoint after a
   * start, or from that of a peer.
   */
  #watchState(core: Core, watched: WatchedRun): void {
    const { decisions } = this.#watcher
    const restore = core.restore.bind(core)
    core.restore = (part) => {
      restore(part)
      if (part.kind === 'head') watched.execution.takeOver(decisions.kept(part.head))
    }
    const install = core.install.bind(core)
    core.install = (parts) => {
      const header = this.#of.installs()
      const isIndexed = (row: number, slot: number) => this.engine.footprint(row, slot) !== null
      const installed = watched.installs(() => install(parts), isIndexed)
      watched.execution.takeOver(decisions.kept(header))
      return installed
    }
  }

  received(from: number, message: AnyMessage): void {
    if (message.type === MessageType.heartbeat || !isCoreMessage(message)) return
    this.#world.happened('receives', this.#of.id, from, message)
    // The receiver replaces an elided batch with its own, which the watched engine has seen.
    if (message.type === MessageType.preAccept && !isElided(message.batch)) {
      const { row, slot, batch } = message
      this.#world.judge(() => this.#watcher.decisions.learned(row, slot, batch.footprint))
    }
    if ('row' in message) this.#watched?.touch(message.row, message.slot)
  }

  sends(to: number, message: AnyMessage): void {
    if (message.type === MessageType.heartbeat) {
      if (this.#of.isOwn && !this.#of.isOvertaken()) {
        const closedWith = this.executor?.closed === true ? (this.#watched as WatchedRun).execution : null
        this.#world.judge(() => this.#watcher.announces(this.#of.row, message, closedWith))
      }
      return
    }
    if (!isCoreMessage(message)) return
    if ('row' in message) this.#watched?.touch(message.row, message.slot)
    this.#world.happened('sends', this.#of.id, to, message)
    if (this.#lags(message)) this.#world.counters.add('votes of members that lag beyond the reach')
    this.#of.said(message)
  }

  /** Whether the member votes although it lags by more than the reach of a row, and every running member is needed. */
  #lags(message: Message): boolean {
    if (message.type !== MessageType.preAcceptOk && message.type !== MessageType.acceptOk) return false
    const core = this.core as Core
    const up = core.committed.filter((_, row) => core.alive(row)).length
    const reach = (core.committed[message.row] as number) + this.#world.options.slotsAhead
    return up === core.quorums.slow && message.slot > reach
  }
}
