/** Maps the recoveries of a trace to the steps of the model (protocol.md §4). `b` is a ballot, and `p` a replica. */
import type { Value } from '../../../../../proof/machine.ts'
import type { Attempt, Validating } from '../../../../../src/core/protocol/attempt.ts'
import { Phase, type RecoverOk, type ValidateOk, type Waiting } from '../../../../../src/core/protocol/messages.ts'
import { addVote, countVotes, hasVote, type Votes } from '../../../../../src/core/protocol/quorums.ts'
import { Nonconformance } from '../nonconformance.ts'
import { expect, type Steps } from './steps.ts'
import { nameOf, valueIn } from './trace.ts'

/** An action that ends a recovery, and its arguments after the instance and the ballot. */
type Rule = readonly [action: string, ...args: Value[]]

export class Recoveries {
  readonly #steps: Steps
  /** For each distinct Waiting so far, the rule that applies it. */
  readonly #waitings = new Map<string, Rule>()

  constructor(steps: Steps) {
    this.#steps = steps
  }

  /** Checks that the RecoverOk is that of the model. */
  sendRecoverOk(p: number, x: string, message: RecoverOk): void {
    const [steps, b] = [this.#steps, message.ballot]
    steps.take('onRecover', p, x, b)
    const check = (agrees: boolean, field: string) => expect(agrees, `the RecoverOk differs from onRecover in ${field}`)
    check(steps.get('recoverOk', p, x, b, message.maybeCommitted), 'maybeCommitted')
    check(steps.get('toldAccepted', p, x, b) === (message.phase === Phase.accepted), 'phase')
    check(steps.get<number>('toldBallot', p, x, b) === message.voteBallot, 'voteBallot')
    check(message.phase === Phase.none || steps.get<string>('toldValue', p, x, b) === valueIn(message), 'its value')
  }

  /** The recoverer sends Validate. */
  startValidate(x: string, { ballot: b, quorum, deps }: Validating): void {
    const steps = this.#steps
    this.#fixQuorum(x, b, quorum)
    const rules = steps.replicas.map((p): Rule => ['caseE', p])
    const isWanted = () => steps.get<string>('validateDeps', x, b) === `${deps}`
    this.#takeAny(x, b, rules, isWanted, `no rule validates ${x} with ${deps} in ballot ${b}`)
  }

  /** A replica handles Validate. If only a truncated instance invalidates x, the model permits both responses. */
  validate(p: number, x: string): void {
    const steps = this.#steps
    const b = steps.get<number>('ballot', p, x)
    const outside = steps.instances.filter((y) => steps.get('outside', y, x, b))
    const open = outside.filter((y) => steps.get('hasInit', p, y) && !steps.get('committed', p, y))
    const list = listOf(open.filter((y) => !steps.get('has', steps.get<string>('init', y), x)))
    const isInvalid = outside.some((y) => steps.attempt('onValidateInvalid', [p, x, b, y]) === null)
    const refusal = steps.attempt('onValidate', [p, x, b, list])
    expect(refusal === null || isInvalid, `${refusal}`)
    if (refusal === null && p === steps.get<number>('owner', b)) steps.take('onValidateOk', p, x, b, list)
  }

  /** Checks that the ValidateOk is one that {@link validate} has permitted. */
  sendValidateOk(p: number, x: string, message: ValidateOk): void {
    const [steps, b, list] = [this.#steps, message.ballot, listOf(message.conflicts.map(nameOf))]
    if (invalidates(message)) expect(steps.get('invalidated', x, b), `onValidateInvalid does not apply to ${list}`)
    else expect(steps.get('validateOk', p, x, b, list), `onValidate gives another I than {${list}}`)
  }

  receiveValidateOk(from: number, x: string, message: ValidateOk): void {
    if (invalidates(message)) return
    this.#steps.take('onValidateOk', from, x, message.ballot, listOf(message.conflicts.map(nameOf)))
  }

  sendWaiting(x: string, { count, deps }: Waiting, attempt: Attempt): void {
    const [steps, b] = [this.#steps, attempt.ballot]
    this.#fixQuorum(x, b, quorumOf(attempt))
    const voters = steps.get<Votes>('setR', x, b) & ~addVote(0, steps.idOf(x).row)
    steps.take('sendWaiting', x, b, voters)
    const isSame = countVotes(voters) === count && steps.get('waiting', x, voters, `${deps}`)
    expect(isSame, `sendWaiting gives another Waiting than ${count} votes for ${deps}`)
    this.#waitings.set(`${x} ${voters} ${deps}`, ['onWaiting', x, voters, `${deps}`])
  }

  /** The recoverer sends Accept. The trace does not say why, so this looks for a rule that proposes the same value. */
  propose(x: string, value: string, attempt: Attempt): void {
    const [steps, b, quorum] = [this.#steps, attempt.ballot, quorumOf(attempt)]
    const isWanted = () => steps.get('accept', x, b, value)
    const problem = `no rule proposes ${value} for ${x} in ballot ${b}`
    const members = steps.replicas.filter((p) => hasVote(quorum, p))
    if (members.some((p) => steps.get('toldAccepted', p, x, b))) {
      const rules = members.map((p): Rule => ['caseB', quorum, p])
      return this.#takeAny(x, b, rules, isWanted, problem)
    }
    this.#fixQuorum(x, b, quorum)
    const late = 'late' in attempt ? attempt.late.map(({ from }) => from) : []
    this.#takeAny(x, b, this.#rulesAfterCaseB(x, b, [...members, ...late]), isWanted, problem)
  }

  /** `heard` are the replicas whose RecoverOk the recoverer has. */
  #rulesAfterCaseB(x: string, b: number, heard: readonly number[]): Rule[] {
    const steps = this.#steps
    const suspects = steps.instances.filter((y) => steps.get('inI', x, b, y))
    return [
      ['proposeBatch', steps.setOf((p) => steps.get('validated', x, b, p))],
      ...(heard.includes(steps.idOf(x).row) ? [['caseC'] as const] : []),
      ['caseD'],
      ['invalidAtPeer'],
      ...suspects.map((y): Rule => ['invalidHere', y]),
      ...suspects.map((y): Rule => ['witnessOutside', y]),
      ...heard.map((p): Rule => ['lateAccepted', p]),
      ...heard.flatMap((p) => heard.map((other): Rule => ['membersDisagree', p, other])),
      ...this.#waitings.values(),
    ]
  }

  /** Takes the first rule that has the wanted effect. If none has, the error gives a refusal for each action. */
  #takeAny(x: string, b: number, rules: readonly Rule[], isWanted: () => boolean, problem: string): void {
    const refusals = new Map<string, string>()
    for (const [action, ...args] of rules) {
      const refusal = this.#steps.attempt(action, [x, b, ...args], isWanted)
      if (refusal === null) return
      refusals.set(action, refusal)
    }
    throw new Nonconformance([problem, ...refusals.values()].join('\n  '))
  }

  /** Takes the recoverer's Q from the code. R follows from the state of the model. */
  #fixQuorum(x: string, b: number, quorum: Votes): void {
    const steps = this.#steps
    const { row } = steps.idOf(x)
    const agreeing = steps.setOf((p) => hasVote(quorum, p) && steps.get('toldAgrees', p, x, b))
    const mayHaveCommitted = hasVote(quorum, row) && steps.get('recoverOk', row, x, b, true)
    if (steps.get('recovering', x, b)) steps.take('fixQuorum', x, b, quorum, agreeing, mayHaveCommitted)
    else if (quorum !== steps.get<Votes>('setQ', x, b)) steps.take('coordinatorJoins', x, b, quorum, agreeing)
  }
}

const listOf = (instances: readonly string[]): string => instances.toSorted().join()

const invalidates = ({ conflicts }: ValidateOk): boolean => conflicts.some(({ phase }) => phase === Phase.committed)

function quorumOf(attempt: Attempt): Votes {
  if (attempt.kind === 'recovering') return attempt.responded
  if (attempt.kind === 'validating' || attempt.kind === 'waiting') return attempt.quorum
  throw new Nonconformance(`no rule of a recovery applies while the replica is ${attempt.kind}`)
}
