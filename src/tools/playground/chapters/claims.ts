import { MessageType, Phase } from '../../../core/protocol/messages.ts'
import { type JournalRecord, RecordType } from '../../../core/protocol/records.ts'
import { type PlaygroundCommand, valueIn } from '../command.ts'
import type { Replica } from '../replica.ts'
import type { World } from '../world.ts'

/** Queries about a run, used to check the sentences of the chapters. */

export const RED: PlaygroundCommand = { kind: 'put', key: 'color', value: 'red' }
export const BLUE: PlaygroundCommand = { kind: 'put', key: 'color', value: 'blue' }
export const LARGE: PlaygroundCommand = { kind: 'put', key: 'size', value: 'large' }

export function at({ replicas }: World, id: number): Replica {
  return replicas[id] as Replica
}

/** The messages of this type that are in flight, each as `from→to`. */
export function inFlight({ messages }: World, type: keyof typeof MessageType): string {
  const found = [...messages.values()].filter(({ message }) => message.type === MessageType[type])
  return found.map(({ from, to }) => `${from}→${to}`).join(' ')
}

/** The phase of the instance at each replica: `none`, `preaccepted`, …; or `unknown`. */
export function phases({ replicas }: World, name: string): string {
  return replicas.map(({ known }) => known.get(name)?.phase ?? 'unknown').join(' ')
}

/** The dependencies of the instance at one replica: the highest slot per row. */
export function after(world: World, id: number, name: string): string {
  return `${at(world, id).known.get(name)?.deps}`
}

/** The value of the key at each replica, `-` for none. */
export function values({ replicas }: World, key: string): string {
  return replicas.map(({ machine }) => valueIn(machine, key) ?? '-').join(' ')
}

/** What each client has received: a result, `waits`, or `lost`. */
export function results({ requests }: World): string {
  return requests.map(({ result, lost }) => result ?? (lost ? 'lost' : 'waits')).join(' ')
}

/** The commands that each replica has executed, in its order. */
export function order({ replicas }: World): string {
  const isCommand = ({ known }: Replica, name: string) => known.get(name)?.isNoop === false
  return replicas.map((replica) => replica.executed.filter((name) => isCommand(replica, name)).join(',')).join(' ')
}

/** How many replicas have a record of this type on their disks. */
export function onDisks({ replicas }: World, type: keyof typeof RecordType, row: number): number {
  const isIt = (record: JournalRecord) => record.type === RecordType[type] && 'row' in record && record.row === row
  return replicas.filter(({ journal, durable }) => journal.slice(0, durable).some(({ records }) => records.some(isIt)))
    .length
}

/** How many replicas are writing to their disks. */
export function writing({ replicas }: World): number {
  return replicas.filter(({ journal, durable }) => journal.length > durable).length
}

/** The commit path of a row's instance (`fast`, `slow` or `recovered`), and the commit time in ms. */
export function decided({ history }: World, row: number): string {
  const event = history.events.find((one) => one.row === row && one.path !== null)
  return event === undefined ? 'open' : `${event.path} ${event.atMs}`
}

/** The last vote of a replica: its ballot, and whether it is for the command or for a no-op. */
export function vote(world: World, id: number, row: number, slot: number): string {
  const instance = at(world, id).core.instance(row, slot)
  if (instance === undefined || instance.phase < Phase.accepted) return 'none'
  return `${instance.voteBallot} ${at(world, id).known.get(`${row}.${slot}`)?.isNoop ? 'nothing' : 'command'}`
}
