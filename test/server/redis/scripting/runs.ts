import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'

/** The argument by which {@link countRuns} recognizes the call of a script. */
export const MARK = 'count-this-run'

/** Counts the commands with {@link MARK} that a machine applies from now on. */
export function countRuns(machine: StateMachine): { count: number } {
  const runs = { count: 0 }
  const apply = machine.apply.bind(machine)
  machine.apply = (bytes, start, end, result) => {
    if (Buffer.from(bytes.subarray(start, end)).includes(MARK)) runs.count++
    apply(bytes, start, end, result)
  }
  return runs
}
