import { type InstanceMessage, MessageType, CommandKind as Outcome, Phase } from '../../consensus/protocol/messages.ts'
import { type JournalRecord, RecordType } from '../../consensus/protocol/records.ts'
import { grouped } from '../dashboard/model.ts'
import { conflict, textOf } from './command.ts'
import type { Mark } from './history.ts'
import type { Known } from './replica.ts'
import type { World } from './world.ts'

/** How far a replica is with a command, in plain words; the protocol's own are in docs/protocol.md. */
export const PHASES: Readonly<Record<Known['phase'], string>> = {
  none: 'heard of',
  preaccepted: 'noted',
  accepted: 'voted',
  committed: 'decided',
  executed: 'executed',
}

/**
 * What the instance comes after: of each row the last one that it depends on, and that conflicts with it. A dependency
 * names everything in its row up to a slot.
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
  return names.length === 0 ? 'nothing comes before it' : `it comes after ${names.join(' and ')}`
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
  [MessageType.preAccept]: (_, { what }) => `New: ${what}. Does anything come before it?`,
  [MessageType.preAcceptOk]: ({ deps }, { world, name, what }) => `Noted: ${what}; ${afterText(world, name, deps)}.`,
  [MessageType.accept]: (message, { world, name }) =>
    `Vote for ${valueText(world, name, message)}, in ballot ${message.ballot}.`,
  [MessageType.acceptOk]: ({ ballot }) => `I have voted in ballot ${ballot}.`,
  [MessageType.commit]: (message, { world, name }) => `Decided: ${valueText(world, name, message)}.`,
  [MessageType.recover]: ({ ballot }, { name }) => `I take over ${name}, in ballot ${ballot}. What do you know?`,
  [MessageType.recoverOk]: (message, { world, name }) =>
    `I follow ballot ${message.ballot}. ${knowledgeText(world, name, message)}`,
  [MessageType.validate]: (_, { what }) => `Does anything speak against ${what}?`,
  [MessageType.validateOk]: ({ conflicts }, { what }) => {
    const names = conflicts.map(({ row, slot }) => `${row}.${slot}`)
    return names.length === 0 ? `Nothing speaks against ${what}.` : `${names.join(', ')} may speak against ${what}.`
  },
  [MessageType.waiting]: (_, { name }) => `To finish ${name} I wait for others.`,
  [MessageType.nack]: ({ ballot }) => `No: I follow ballot ${ballot}.`,
  [MessageType.tryRecover]: (_, { name }) => `Please finish ${name}.`,
  [MessageType.ask]: () => 'What have I missed?',
  [MessageType.truncated]: (_, { name }) => `${name} was executed everywhere long ago.`,
}

interface Value {
  readonly command: Outcome
  readonly deps: readonly number[] | null
}

function valueText(world: World, name: string, { command, deps }: Value): string {
  const what = world.commandOf(name)
  if (command === Outcome.noop || what === undefined) return `“nothing” as ${name}`
  const names = comesAfter(world, name, deps ?? [])
  return names.length === 0 ? textOf(what) : `${textOf(what)}, after ${names.join(' and ')}`
}

function knowledgeText(world: World, name: string, message: Value & { phase: Phase; voteBallot: number }): string {
  if (message.phase === Phase.none) return `I have not heard of ${name}.`
  if (message.phase === Phase.preAccepted) return `I have noted ${name}; ${afterText(world, name, message.deps)}.`
  return `My last vote was for ${valueText(world, name, message)}, in ballot ${message.voteBallot}.`
}

/** What a record on a disk says; null for one that is about no command. */
export function recordText(world: World, record: JournalRecord): string | null {
  if (!('slot' in record)) return null
  const name = `${record.row}.${record.slot}`
  if (world.commandOf(name) === undefined) return null
  const ballot = 'ballot' in record ? record.ballot : 0
  const texts = {
    [RecordType.pre]: 'noted',
    [RecordType.acc]: `vote, ballot ${ballot}`,
    [RecordType.bal]: `promise, ballot ${ballot}`,
    [RecordType.val]: 'checked',
    [RecordType.com]: 'decided',
  }
  return `${name} ${texts[record.type]}`
}

/** What happened at a replica in one moment: the last of what is said about each instance, and what clients saw. */
export function momentText(marks: readonly Mark[]): string {
  const last = new Map<string, Mark>()
  const texts = marks.filter(({ what }) => !isStep(what)).map(({ text }) => text)
  for (const mark of marks) if (isStep(mark.what)) last.set(mark.text, mark)
  // Whoever hears the answer knows the rest.
  if (texts.length > 0) return texts.join(', ')
  const byWord = grouped([...last.values()], wordOf)
  return [...byWord].map(([word, all]) => `${all.map(({ text }) => text).join(', ')} ${word}`).join(', ')
}

/** Whether the mark is about an instance, and its text the name of that. */
function isStep(what: Mark['what']): boolean {
  return what === 'recovering' || what in PHASES
}

function wordOf({ what, isNoop }: Mark): string {
  if (what === 'recovering') return 'promised'
  if (isNoop) return what === 'accepted' ? 'voted “nothing”' : 'is “nothing”'
  return PHASES[what as Known['phase']]
}
