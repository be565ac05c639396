/** The check that replicas may apply commands whose footprints do not conflict in either order. */
import { type Command, interferes } from './commands.ts'
import { type Reference, stateAfter } from './reference.ts'
import { type Result, resultDifference, type Subject } from './subject.ts'
import { MachineCheckError, type MachineRule } from './violation.ts'

/** Each pair is tried in every state, unless that makes more trials than this. */
const MAX_TRIALS = 2000

/** Returns the number of pairs that do not conflict. */
export function checkCommutation(reference: Reference): number {
  const { commands } = reference
  const pairs = commands.flatMap((b) =>
    commands
      .slice(0, b.index)
      .filter((a) => !interferes(a.footprint, b.footprint))
      .map((a) => [a, b] as const),
  )
  const stride = Math.ceil((pairs.length * reference.states.length) / MAX_TRIALS)
  reference.withMachine((subject) => {
    for (const count of reference.states.keys()) {
      for (const [at, [a, b]] of pairs.entries()) {
        // A command most likely has an effect in the state for which the test has listed it.
        if (count === a.index || count === b.index || (count + at) % stride === 0)
          checkPair(reference, subject, count, a, b)
      }
    }
  })
  return pairs.length
}

/** What a command has returned, and by how much it has changed the sums. */
interface Effect {
  readonly result: Result
  readonly stateSum: number
  readonly liveBytes: number
}

function checkPair(reference: Reference, subject: Subject, count: number, a: Command, b: Command): void {
  const inOrder = (first: Command, second: Command) => {
    subject.restore(reference.snapshotAfter(count), 'replace')
    return [effectOf(subject, first), effectOf(subject, second), subject.state()] as const
  }
  const fail = (rule: MachineRule, what: string): never => {
    const pair = `${a.label} and ${b.label} do not conflict, but in ${stateAfter(count)} their order changes`
    throw new MachineCheckError(rule, [a.index, b.index], `${pair} ${what}`)
  }
  const [aFirst, bSecond, stateOfAB] = inOrder(a, b)
  const [bFirst, aSecond, stateOfBA] = inOrder(b, a)
  const effects = [
    [`commands[${a.index}]`, aFirst, aSecond],
    [`commands[${b.index}]`, bSecond, bFirst],
  ] as const
  for (const [name, one, other] of effects) {
    const difference = resultDifference(one.result, other.result)
    if (difference !== null) fail('commute', `the result of ${name}: ${difference}`)
  }
  const difference = reference.difference(stateOfAB, stateOfBA)
  if (difference !== null) fail('commute', `the state: ${difference}`)
  for (const [name, one, other] of effects) {
    for (const sum of ['stateSum', 'liveBytes'] as const)
      if (one[sum] !== other[sum]) fail('sums', `what ${name} adds to ${sum}: ${one[sum]} and ${other[sum]}`)
  }
}

function effectOf(subject: Subject, command: Command): Effect {
  const before = subject.sums
  const result = subject.apply(command)
  const after = subject.sums
  return { result, stateSum: (after.stateSum - before.stateSum) | 0, liveBytes: after.liveBytes - before.liveBytes }
}
