/**
 * Replays a trace as steps of proof/epaxos.model. A step of the model is durable at once, so an event counts only if
 * its record has become durable, or if its message has left the replica. Batches are not compared, nor are the
 * dependencies of an instance that a restart finds open; the next RecoverOk shows those.
 */
import { MessageType, Phase } from '../../../../../src/core/protocol/messages.ts'
import { RecordType } from '../../../../../src/core/protocol/records.ts'
import { Nonconformance } from '../nonconformance.ts'
import { Recoveries } from './recoveries.ts'
import { expect, hasHappened, type Reached, Steps } from './steps.ts'
import { type Event, type EventOf, isDurable, type Restored, type Trace, valueIn } from './trace.ts'

/** The states that matter to the proof, and that no single action of the model stands for. */
export const RARE = {
  lostPre: 'a lost own PRE',
  lostFastCommit: 'a lost fast commit',
  checkpoint: 'a restart from a checkpoint',
  install: 'an install',
  latePreAccept: 'a PreAccept that lacks a truncated instance',
  exception: 'the exception of Visibility',
} as const

/** The name under which the runs of a cluster with this many replicas are counted. */
export const sizeOf = (replicas: number): string => `n = ${replicas}`

/**
 * Checks that the trace is a run of the model, and adds what it reaches to `reached`.
 *
 * @param name identifies the run in an error, with its seed if it has one
 * @throws {Nonconformance} with the name, the first event that the model does not permit, and the rule
 */
export function replay(name: string, trace: Trace, reached: Reached): void {
  let place = 'before the first step'
  try {
    const run = new Replay(trace, reached)
    for (const [at, event] of trace.events.entries()) {
      place = `step ${at + 1} (${event.kind}${'x' in event ? ` ${event.x}` : ''} at replica ${event.core.id})`
      run.follow(event)
    }
    run.noteExceptions()
  } catch (error) {
    throw error instanceof Nonconformance ? new Nonconformance(`${name}, ${place}: ${error.message}`) : error
  }
}

class Replay {
  readonly #steps: Steps
  readonly #recoveries: Recoveries
  readonly #fastCommits = new Set<string>()

  constructor(trace: Trace, reached: Reached) {
    this.#steps = new Steps(trace, reached)
    this.#steps.reach(sizeOf(trace.quorums.replicas))
    this.#recoveries = new Recoveries(this.#steps)
  }

  follow(event: Event): void {
    switch (event.kind) {
      case 'reserve':
        return this.#reserve(event)
      case 'propose':
        return this.#propose(event)
      case 'record':
        this.#coordinate(event)
        return this.#vote(event)
      case 'commit':
        return this.#commit(event)
      case 'final':
        if (!isDurable(event.commit)) this.#commitFast(event.commit, event.equal, false)
        return
      case 'send':
        return this.#send(event)
      case 'validateOk':
        return this.#recoveries.receiveValidateOk(event.from, event.x, event.message)
      case 'execute':
        return expect(this.#steps.get('commit', event.x, event.value), `no rule has committed ${event.value}`)
      case 'truncate':
        return this.#truncate(event)
      case 'install':
        return this.#install(event)
      case 'restart':
        return this.#restart(event)
    }
  }

  /** Counts the committed batches that interfere with another one, although neither depends on the other. */
  noteExceptions(): void {
    const steps = this.#steps
    const decided = steps.instances.filter((x) => steps.get('decided', x))
    const isBlind = (x: string, y: string) => !steps.get('harmless', steps.get<string>('decision', x), y)
    for (const x of decided) {
      const isException = (y: string) => isBlind(x, y) && isBlind(y, x) && steps.get('interfere', x, y)
      steps.reach(RARE.exception, decided.some(isException))
    }
  }

  #reserve(event: EventOf<'reserve'>): void {
    if (!isDurable(event)) return
    const steps = this.#steps
    for (const x of steps.instances) {
      const { row, slot } = steps.idOf(x)
      if (row === event.core.id && slot <= event.limit && !steps.get('reserved', x)) steps.take('reserve', x)
    }
  }

  #propose(event: EventOf<'propose'>): void {
    if (!hasHappened(event)) return
    if (!event.core.isJournaled) this.#steps.take('reserve', event.x)
    this.#steps.take('propose', event.x, isDurable(event))
    this.#steps.reach(RARE.lostPre, !isDurable(event))
  }

  /** A coordinator's own ACC or VAL stands for its Accept or Validate, which may leave before the record is durable. */
  #coordinate(event: EventOf<'record'>): void {
    const { core, x, record, attempt } = event
    if (attempt === null) return
    const counts = (request: MessageType) => isDurable(event) || core.hasRequested(request, x, attempt.ballot)
    if (record.type === RecordType.acc && record.ballot === attempt.ballot && counts(MessageType.accept)) {
      if (attempt.kind === 'preAccepting') this.#steps.take('goSlow', x, attempt.responded, valueIn(record))
      else this.#recoveries.propose(x, valueIn(record), attempt)
    } else if (record.type === RecordType.val && attempt.kind === 'validating' && counts(MessageType.validate)) {
      this.#recoveries.startValidate(x, attempt)
    }
  }

  #vote(event: EventOf<'record'>): void {
    if (!isDurable(event)) return
    const [steps, p, { x, record }] = [this.#steps, event.core.id, event]
    if (record.type === RecordType.pre) {
      steps.take('onPreAccept', p, x, `${record.deps}`, record.ok)
      const isMissed = (y: string) => !steps.get('has', `${record.initDeps}`, y) && steps.get('interfere', x, y)
      steps.reach(RARE.latePreAccept, steps.instances.filter((y) => steps.get('everywhere', y)).some(isMissed))
    } else if (record.type === RecordType.acc) steps.take('onAccept', p, x, record.ballot, valueIn(record))
    else if (record.type === RecordType.val) this.#recoveries.validate(p, x)
    else if (record.type === RecordType.bal) {
      if (p === steps.get<number>('owner', record.ballot)) steps.take('startRecovery', x, record.ballot)
      steps.take('onRecover', p, x, record.ballot)
    }
  }

  /** A commit counts even if its record is lost, except a fast one that was waiting for that record. */
  #commit(event: EventOf<'commit'>): void {
    const { core, x, value, path, attempt, isWriting } = event
    if (path === 'fast' && attempt?.kind === 'preAccepting') {
      if (!isWriting || isDurable(event)) this.#commitFast(event, attempt.equal, isWriting || !core.isJournaled)
      return
    }
    if (path !== null && attempt?.kind === 'accepting')
      this.#steps.take('commitSlow', x, attempt.ballot, value, attempt.votes)
    this.#steps.take('onCommit', core.id, x, value)
  }

  #commitFast({ x, value }: EventOf<'commit'>, quorum: number, isSynced: boolean): void {
    this.#steps.take('commitFast', x, value, quorum, isSynced)
    this.#fastCommits.add(x)
  }

  #send(event: EventOf<'send'>): void {
    const { core, x, message, attempt } = event
    if (!isDurable(event) && !core.hasSent(message)) return
    if (message.type === MessageType.recoverOk) this.#recoveries.sendRecoverOk(core.id, x, message)
    else if (message.type === MessageType.validateOk) this.#recoveries.sendValidateOk(core.id, x, message)
    else if (attempt !== null) this.#recoveries.sendWaiting(x, message, attempt)
    else throw new Nonconformance('no rule sends Waiting outside a recovery')
  }

  #truncate({ upTo }: EventOf<'truncate'>): void {
    const steps = this.#steps
    for (const x of steps.instances) {
      const { row, slot } = steps.idOf(x)
      if (slot <= (upTo[row] as number) && !steps.get('everywhere', x)) steps.take('raiseFloor', x)
    }
  }

  #install({ core, values }: EventOf<'install'>): void {
    const steps = this.#steps
    for (const [x, value] of values) {
      if (steps.get('committed', core.id, x)) continue
      steps.take('onCommit', core.id, x, value)
      steps.reach(RARE.install)
    }
  }

  /** The model loses the commits that the code has lost. Both must then have the same state. */
  #restart({ core: { id: p }, rowFloor, hasCheckpoint, instances }: EventOf<'restart'>): void {
    const steps = this.#steps
    for (const x of steps.instances) {
      const { row, slot } = steps.idOf(x)
      expect(row !== p || slot <= rowFloor || !steps.get('reserved', x), `restart closes ${x}, but the code does not`)
    }
    const open = [...instances].filter(([, { phase }]) => phase !== Phase.committed)
    for (const [x] of open) {
      if (!steps.get('committed', p, x)) continue
      steps.take('restart', p, x, true)
      steps.reach(RARE.lostFastCommit, p === steps.idOf(x).row && this.#fastCommits.has(x))
    }
    const [any] = steps.instances
    if (any !== undefined) steps.take('restart', p, any, false)
    for (const [x, restored] of open) this.#compare(p, x, restored)
    steps.reach(RARE.checkpoint, hasCheckpoint && instances.size > 0)
  }

  #compare(p: number, x: string, { phase, ballot, initDeps, mayHaveCommitted }: Restored): void {
    const steps = this.#steps
    const check = (agrees: boolean, field: string) => expect(agrees, `restart leaves another ${field} of ${x}`)
    const phaseBeforeAccept = steps.get('pre', p, x) ? Phase.preAccepted : Phase.none
    check(phase === (steps.get('accepted', p, x) ? Phase.accepted : phaseBeforeAccept), 'phase')
    check(ballot === steps.get<number>('ballot', p, x), 'ballot')
    check((initDeps !== null) === steps.get('hasInit', p, x), 'initDeps')
    check(p !== steps.idOf(x).row || mayHaveCommitted === steps.get('mayHaveCommitted', x), 'mayHaveCommitted')
  }
}
