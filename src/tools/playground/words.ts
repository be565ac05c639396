import { type InstanceMessage, MessageType, CommandKind as Outcome, Phase } from '../../core/protocol/messages.ts'
import { type JournalRecord, RecordType } from '../../core/protocol/records.ts'
import { conflict, textOf } from './command.ts'
import type { Mark } from './history.ts'
import type { Known } from './replica.ts'
import type { World } from './world.ts'

/** The display name of each phase (docs/protocol.md). */
export const PHASES: Readonly<Record<Known['phase'], string>> = {
  none: 'seen',
  preaccepted: 'pre-accepted',
  accepted: 'accepted',
  committed: 'committed',
  executed: 'executed',
}

/**
 * The direct dependencies of an instance: per row, the last conflicting instance that it depends on. A dependency
 * covers its whole row up to a slot.
 */
export function comesAfter(world: World, name: string, deps: readonly number[]): string[] {
  const command = world.commandOf(name)
  if (command === undefined) return []
  return deps.flatMap((last, row) => {
    for (let slot = last; slot > 0; slot--) {
      const other = world.commandOf(`${row}.${slot}`)
      if (other !== undefined && `${row}.${slot}` !== name && conflict(command, other)) return [`${row}.${slot}`]
    }
    return []
  })
}

function afterText(world: World, name: string, deps: readonly number[] | null): string {
  const names = comesAfter(world, name, deps ?? [])
  return names.length === 0 ? 'no dependencies' : `depends on ${names.join(' and ')}`
}

export function messageText(world: World, message: InstanceMessage): string {
  const name = `${message.row}.${message.slot}`
  const command = world.commandOf(name)
  const what = command === undefined ? name : textOf(command)
  return (TEXTS[message.type] as (message: InstanceMessage, about: About) => string)(message, { world, name, what })
}

interface About {
  readonly world: World
  /** The name of the instance, and the command that it was proposed for. */
  readonly name: string
  readonly what: string
}

const TEXTS: {
  readonly [T in InstanceMessage['type']]: (message: Extract<InstanceMessage, { type: T }>, about: About) => string
} = {
  [MessageType.preAccept]: (_, { what }) => `PreAccept: ${what}. Any dependencies?`,
  [MessageType.preAcceptOk]: ({ deps }, { world, name, what }) =>
    `PreAcceptOk: ${what}; ${afterText(world, name, deps)}.`,
  [MessageType.accept]: (message, { world, name }) =>
    `Accept: ${valueText(world, name, message)}, in ballot ${message.ballot}.`,
  [MessageType.acceptOk]: ({ ballot }) => `AcceptOk: voted in ballot ${ballot}.`,
  [MessageType.commit]: (message, { world, name }) => `Commit: ${valueText(world, name, message)}.`,
  [MessageType.recover]: ({ ballot }, { name }) => `Recover: ${name}, in ballot ${ballot}. What do you know?`,
  [MessageType.recoverOk]: (message, { world, name }) =>
    `RecoverOk: promised ballot ${message.ballot}. ${knowledgeText(world, name, message)}`,
  [MessageType.validate]: (_, { what }) => `Validate: does anything conflict with ${what}?`,
  [MessageType.validateOk]: ({ conflicts }, { what }) => {
    const names = conflicts.map(({ row, slot }) => `${row}.${slot}`)
    const which = names.length === 0 ? 'nothing conflicts' : `${names.join(', ')} may conflict`
    return `ValidateOk: ${which} with ${what}.`
  },
  [MessageType.waiting]: (_, { name }) => `Waiting: recovery of ${name} waits for other instances.`,
  [MessageType.nack]: ({ ballot }) => `Nack: already promised ballot ${ballot}.`,
  [MessageType.tryRecover]: (_, { name }) => `TryRecover: please recover ${name}.`,
  [MessageType.ask]: () => 'Ask: what have I missed?',
  [MessageType.truncated]: (_, { name }) => `Truncated: ${name} was executed everywhere.`,
}

interface Value {
  readonly command: Outcome
  readonly deps: readonly number[] | null
}

function valueText(world: World, name: string, { command, deps }: Value): string {
  const what = world.commandOf(name)
  if (command === Outcome.noop || what === undefined) return `a no-op as ${name}`
  const names = comesAfter(world, name, deps ?? [])
  return names.length === 0 ? textOf(what) : `${textOf(what)}, which depends on ${names.join(' and ')}`
}

function knowledgeText(world: World, name: string, message: Value & { phase: Phase; voteBallot: number }): string {
  if (message.phase === Phase.none) return `I have not seen ${name}.`
  if (message.phase === Phase.preAccepted)
    return `I have pre-accepted ${name}; ${afterText(world, name, message.deps)}.`
  return `My last vote was for ${valueText(world, name, message)}, in ballot ${message.voteBallot}.`
}

/** Describes a journal record; null if it concerns no command. */
export function recordText(world: World, record: JournalRecord): string | null {
  if (!('slot' in record)) return null
  const name = `${record.row}.${record.slot}`
  if (world.commandOf(name) === undefined) return null
  const ballot = 'ballot' in record ? record.ballot : 0
  const texts = {
    [RecordType.pre]: 'pre-accepted',
    [RecordType.acc]: `vote, ballot ${ballot}`,
    [RecordType.bal]: `promise, ballot ${ballot}`,
    [RecordType.val]: 'validated',
    [RecordType.com]: 'committed',
    [RecordType.idx]: 'indexed',
  }
  return `${name} ${texts[record.type]}`
}

/** Describes one moment at a replica: what clients saw, or else the last phase of each instance. */
export function momentText(marks: readonly Mark[]): string {
  const last = new Map<string, Mark>()
  const texts = marks.filter(({ what }) => !isStep(what)).map(({ text }) => text)
  for (const mark of marks) if (isStep(mark.what)) last.set(mark.text, mark)
  // A result implies the phases that led to it.
  if (texts.length > 0) return texts.join(', ')
  const byWord = Map.groupBy([...last.values()], wordOf)
  return [...byWord].map(([word, all]) => `${all.map(({ text }) => text).join(', ')} ${word}`).join(', ')
}

/** Whether the mark concerns an instance, in which case its text is the instance's name. */
function isStep(what: Mark['what']): boolean {
  return what === 'recovering' || what in PHASES
}

function wordOf({ what, isNoop }: Mark): string {
  if (what === 'recovering') return 'promised'
  if (isNoop) return what === 'accepted' ? 'accepted as no-op' : 'is a no-op'
  return PHASES[what as Known['phase']]
}
