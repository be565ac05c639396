/** The checks that a restored machine is the machine of which the snapshot was taken, in each state of the run. */
import type { Incremental } from '../../consensus/execution/machine.ts'
import { type Reference, stateAfter } from './reference.ts'
import { copied, type Subject } from './subject.ts'
import { blaming, type MachineRule } from './violation.ts'

export function checkSnapshots(reference: Reference): void {
  for (const [count, { snapshot }] of reference.states.entries()) {
    reference.withMachine((subject) => {
      // The remaining commands show state that the snapshot omits, and leave another state for the next restore.
      const restore = (rule: MachineRule, how: string) => {
        subject.restore(snapshot, rule)
        reference.expectState(rule, `after a restore ${how}`, count, subject)
        reference.expectRest(rule, `after a restore of ${stateAfter(count)} ${how}`, count, subject)
      }
      restore('snapshot', 'on a new machine')
      restore('replace', 'on a used machine')
      const { releasing } = subject.machine
      if (releasing === undefined) return
      subject.endBatch()
      blaming('releasing', [], 'releaseState', () => [...releasing.releaseState()])
      restore('releasing', 'on a released machine')
    })
  }
}

export function checkIncremental(reference: Reference): void {
  if (reference.withMachine(({ machine }) => machine.incremental === undefined)) return
  for (const count of reference.states.keys()) {
    reference.withMachine((subject) => {
      const incremental = subject.machine.incremental as Incremental
      const what = `an incremental snapshot or restore of ${stateAfter(count)}`
      blaming('incremental', [], what, () => {
        for (const command of reference.commands.slice(0, count)) subject.apply(command)
        const captured = copied(captureDuringCommands(reference, subject, incremental, count))
        const last = reference.commands.length
        reference.expectState('incremental', 'after a capture', last, subject)
        const restore = incremental.beginRestore(captured)
        for (const _ of restore.steps);
        reference.expectState('incremental', 'before the finish of beginRestore', last, subject)
        restore.finish()
        reference.expectState('incremental', 'in a capture that was read while commands continued', count, subject)
        reference.expectRest('incremental', `after ${what}`, count, subject)
      })
    })
  }
}

/** Yields the chunks of a capture, and applies one of the commands after the first `count` before each. */
function* captureDuringCommands(
  reference: Reference,
  subject: Subject,
  incremental: Incremental,
  count: number,
): Iterable<Uint8Array> {
  const rest = reference.commands.slice(count)
  const applyNext = () => {
    const command = rest.shift()
    if (command === undefined) return
    reference.expectResult('incremental', 'during a capture', command, subject.apply(command, { rule: 'incremental' }))
    subject.endBatch()
  }
  subject.endBatch()
  const capture = incremental.capture()
  try {
    applyNext()
    for (const chunk of capture.chunks) {
      yield chunk
      applyNext()
    }
  } finally {
    capture.release()
  }
  while (rest.length > 0) applyNext()
}
