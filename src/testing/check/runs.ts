/** The checks that run the commands again in their order, each under other circumstances that a replica may create. */

import { NOT_WANTED } from '../../consensus/execution/result-buffer.ts'
import { EVERYTHING, type Footprint } from '../../core/engine/footprint.ts'
import { alone, type Command, embedded, footprintOf, keysOf, PADDING, type Range } from './commands.ts'
import { atLaterDate } from './later-date.ts'
import { type Reference, stateAfter } from './reference.ts'
import type { Result, Subject } from './subject.ts'
import { blaming, MachineCheckError, type MachineRule } from './violation.ts'

/** Runs all commands through `apply`, and compares each state and each result that it returns. */
function rerun(
  reference: Reference,
  rule: MachineRule,
  when: string,
  apply: (subject: Subject, command: Command) => Result | null,
): void {
  reference.withMachine((subject) => {
    reference.expectState(rule, when, 0, subject)
    for (const command of reference.commands) {
      const result = apply(subject, command)
      if (result !== null) reference.expectResult(rule, when, command, result)
      reference.expectState(rule, when, command.index + 1, subject, command)
    }
  })
}

export function checkDeterminism(reference: Reference): void {
  const rule = 'determinism'
  rerun(reference, rule, 'on a second machine', (subject, command) => subject.apply(command, { rule }))
  atLaterDate(() =>
    rerun(reference, rule, 'on a second machine, at a later date', (subject, command) =>
      subject.apply(command, { rule }),
    ),
  )
}

export function checkBuffers(reference: Reference): void {
  const inArray = 'in the middle of a larger array'
  rerun(reference, 'range', inArray, (subject, command) => {
    expectFootprint('range', inArray, subject, command, embedded(command.sent))
    return subject.apply(command, { range: embedded(command.bytes), rule: 'range' })
  })
  rerun(reference, 'buffer', 'when its array is overwritten after the call', (subject, command) => {
    const range = alone(command.bytes)
    const result = subject.apply(command, { range, rule: 'buffer' })
    if (Buffer.compare(range[0], command.bytes) !== 0)
      throw new MachineCheckError('buffer', [command.index], `apply has modified the bytes of ${command.label}`)
    range[0].fill(PADDING)
    return result
  })
  rerun(reference, 'budget', 'when no client waits for results', (subject, command) => {
    subject.apply(command, { budget: NOT_WANTED, rule: 'budget' })
    return null
  })
}

/** The reference run ends a batch and takes a snapshot after each command. These runs do neither. */
export function checkBatches(reference: Reference): void {
  reference.withMachine((subject) => reference.expectRest('batches', 'in a single batch', 0, subject))
  rerun(reference, 'batches', 'with prefetching and maintenance', (subject, command) => {
    const { keyspace } = subject.machine
    const range = embedded(command.bytes)
    keyspace?.prefetch(range[0], Int32Array.of(range[1], range[2]), 1)
    const result = subject.apply(command, { range, rule: 'batches' })
    if (keyspace?.maintenance.isDue) keyspace.maintenance.step(true)
    return result
  })
}

export function checkFootprints(reference: Reference): void {
  rerun(reference, 'footprint', 'after calls of footprint', (subject, command) => {
    const result = subject.apply(command, { rule: 'footprint' })
    const when = `in ${stateAfter(command.index + 1)}`
    for (const other of reference.commands) expectFootprint('footprint', when, subject, other, alone(other.sent))
    return result
  })
}

function expectFootprint(rule: MachineRule, when: string, { machine }: Subject, command: Command, range: Range): void {
  const { index, label } = command
  const footprint = blaming(rule, [index], `${when}, the footprint of ${label}`, () => footprintOf(machine, range))
  if (textOf(footprint) === textOf(command.footprint)) return
  throw new MachineCheckError(rule, [index], `${when}, ${label} has another footprint`)
}

/** Ignores the order of the keys. */
function textOf(footprint: Footprint): string {
  return (footprint[0] as number) >= EVERYTHING ? 'everything' : [...keysOf(footprint)].sort().join()
}

/** Only the replica that responds applies a read, so each is tried in every state. */
export function checkReads(reference: Reference): void {
  const reads = reference.commands.filter(({ isRead }) => isRead)
  reference.withMachine((subject) => {
    for (let count = 0; count <= reference.commands.length; count++) {
      for (const read of reads) {
        subject.apply(read)
        reference.expectState('reads', `in ${stateAfter(count)}`, count, subject, read)
      }
      const next = reference.commands[count]
      if (next !== undefined)
        reference.expectResult('reads', 'after more reads', next, subject.apply(next, { rule: 'reads' }))
    }
  })
}
