/** Tells the user the state of a run: how it has ended, what it waits for, and what has become of an instance. */

import type { GraphInstance } from '../dashboard/model.ts'
import { type PlaygroundCommand, textOf, valueIn } from './command.ts'
import type { Replica } from './replica.ts'
import { comesAfter, PHASES } from './words.ts'
import type { World } from './world.ts'

const LIST = new Intl.ListFormat('en')

/** Null if the run continues by itself, or if nothing has happened yet. */
export function statusOf(world: World): string | null {
  const { replicas, requests } = world
  const up = replicas.filter((replica) => replica.up)
  const messages = [...world.messages.values()]
  const isBusy = messages.some(({ held }) => !held) || up.some(({ journal, durable }) => durable < journal.length)
  const halted = replicas.filter(({ failure }) => failure !== null)
  if (halted.length > 0 && !isBusy) return `A safety violation has halted ${named(halted)}. Undo, or start over.`
  if (up.length === 0) return 'All replicas are down, so nothing can happen. Restart a majority of them.'
  if (world.isSettled) return requests.length === 0 ? null : closingText(world)
  if (isBusy) return null
  const open = namesOf(world).filter((name) => !up.every(({ known }) => known.get(name)?.phase === 'executed'))
  if (messages.length > 0 && (world.byHand || world.isStuck || open.length === 0)) {
    const count = messages.length === 1 ? 'A message waits' : `${messages.length} messages wait`
    const how = world.byHand ? 'turn off “deliver manually”' : 'Drop'
    return `${count} for you under “Messages in flight”. Press Deliver, or ${how}.`
  }
  const down = replicas.filter((replica) => !replica.up)
  if (up.length < down.length)
    return `Without a majority, ${described(world, open)} cannot finish. Restart ${named(down)}.`
  const remedy = down.length === 0 ? 'Undo, or start over' : `Restart ${named(down)}`
  return world.isStuck ? `Nothing happens any more, and ${described(world, open)} did not finish. ${remedy}.` : null
}

/** The running replicas have executed all that they know. Other commands may have disappeared with a crash. */
function closingText(world: World): string {
  const { replicas } = world
  const up = replicas.filter((replica) => replica.up)
  const unseen = namesOf(world).filter((name) => !up.some(({ known }) => known.has(name)))
  const holders = replicas.filter((replica) => unseen.some((name) => isOnDisk(replica, name)))
  const stuck = unseen.filter((name) => holders.some((replica) => isOnDisk(replica, name)))
  const hasMajority = 2 * up.length > replicas.length
  if (stuck.length > 0) {
    const remedy = hasMajority ? 'to learn the outcome. The others can go on: write something' : 'to continue'
    return `No running replica knows ${described(world, stuck)}. Restart ${named(holders)} ${remedy}.`
  }
  const down = replicas.filter((replica) => !replica.up)
  const next = hasMajority ? 'Write something.' : `Restart ${named(down)} to regain a majority.`
  const isWhole = world.requests.every(({ row, slot, command }) => {
    const name = `${row}.${slot}`
    return world.commandOf(name) === command && !up.some(({ known }) => known.get(name)?.isNoop)
  })
  const all = `All commands have executed${down.length === 0 ? '' : ' on the running replicas'}.`
  const done = isWhole ? all : 'Nothing is left to execute.'
  const end =
    unseen.length === 0
      ? done
      : `A crash erased ${described(world, unseen)} before any disk had it. No client was told that it had succeeded.`
  const order = [...cycleText(world), ...conflictTexts(world, up)]
  return [end, ...order, ...noopTexts(world, up), ...catchUpTexts(world, up), next].join(' ')
}

/** Describes the latest cycle. */
function cycleText(world: World): string[] {
  const events = world.history.events.filter(({ component, commands }) => component > 0 && commands > 0)
  const components = Map.groupBy(events, ({ replica, component, atMs }) => `${replica} ${component} ${atMs}`)
  const names = [...components.values()].findLast(({ length }) => length > 1)?.map(({ row, slot }) => `${row}.${slot}`)
  if (names === undefined) return []
  const order = names.map((name) => textOf(world.commandOf(name) as PlaygroundCommand)).join(', then ')
  const rule = 'Such a cycle executes in the order of its ids, first by the number after the dot'
  return [`${LIST.format(names)} depend on each other. ${rule}: ${order}.`]
}

/** Explains the value of the last key that was written twice. `cycleText` explains the order within a cycle. */
function conflictTexts(world: World, up: readonly Replica[]): string[] {
  const [{ executed, known, machine }] = up as [Replica]
  const keyOf = (name: string) => world.commandOf(name)?.key ?? ''
  const writes = executed.filter((name) => (world.commandOf(name)?.kind ?? 'get') !== 'get' && !known.get(name)?.isNoop)
  const [before, last] = [...Map.groupBy(writes, keyOf).values()].findLast(({ length }) => length > 1)?.slice(-2) ?? []
  if (before === undefined || last === undefined) return []
  const [key, value] = [keyOf(last), valueIn(machine, keyOf(last))]
  if (up.some((replica) => valueIn(replica.machine, key) !== value)) return []
  const agreement = `All running replicas agree: ${key} is “${value}”.`
  if (world.history.events.some(({ row, slot, component }) => component > 0 && `${row}.${slot}` === last))
    return [agreement]
  const [winner, loser] = [described(world, [last]), described(world, [before])]
  return [`${winner} executed last, because it depends on ${loser}, which a replica had seen first.`, agreement]
}

/** Describes a mark of the graph. By the old rule, replicas can disagree on whether it is a no-op. */
export function captionOf(world: World, { row, slot, phase, deps }: GraphInstance): string {
  const name = `${row}.${slot}`
  const command = textOf(world.commandOf(name) as PlaygroundCommand)
  const commits = world.history.events.filter((one) => one.phase === 'committed' && `${one.row}.${one.slot}` === name)
  const noops = commits.filter(({ commands }) => commands === 0)
  if (noops.length > 0 && noops.length === commits.length) return `${name}: a no-op in place of ${command}, ${phase}`
  const after = comesAfter(world, name, deps)
  const order = after.length === 0 ? '' : `, depends on ${after.join(' and ')}`
  const dissent = world.replicas.filter(({ id }) => noops.some(({ replica }) => replica === id))
  return `${name}: ${command}, ${PHASES[phase]}${order}${noops.length > 0 ? `; but a no-op at ${named(dissent)}` : ''}`
}

function noopTexts(world: World, up: readonly Replica[]): string[] {
  return namesOf(world).flatMap((name) => {
    const noops = up.filter(({ known }) => known.get(name)?.isNoop)
    if (noops.length === 0) return []
    const what = described(world, [name])
    if (noops.length < up.length) return [`But ${what} is a no-op only at ${named(noops)}: the replicas disagree.`]
    const isOver = world.requests.some(
      ({ row, slot, command }) => `${row}.${slot}` === name && command === world.commandOf(name),
    )
    return [`Recovery has replaced ${what} with a no-op, so it ${isOver ? 'had no effect' : 'was proposed again'}.`]
  })
}

/** A replica has caught up on what others had executed before its last restart, and it has executed since. */
function catchUpTexts({ history: { marks } }: World, up: readonly Replica[]): string[] {
  const byMissed = Map.groupBy(up, ({ id }) => {
    const restart = marks.findLastIndex(({ replica, what }) => replica === id && what === 'restarted')
    const before = marks.slice(0, Math.max(0, restart)).filter(({ what }) => what === 'executed')
    const since = marks.slice(restart + 1).filter(({ replica, what }) => replica === id && what === 'executed')
    return LIST.format(since.map(({ text }) => text).filter((name) => before.some(({ text }) => text === name)))
  })
  byMissed.delete('')
  return [...byMissed].map(([missed, replicas]) => `After a restart, ${named(replicas)} caught up on ${missed}.`)
}

/** The instances that were proposed for a command. */
function namesOf({ history }: World): string[] {
  return [...new Set(history.events.map(({ row, slot }) => `${row}.${slot}`))]
}

function isOnDisk({ journal }: Replica, name: string): boolean {
  return journal.some(({ records }) => records.some((one) => 'slot' in one && `${one.row}.${one.slot}` === name))
}

function described(world: World, names: readonly string[]): string {
  return LIST.format(names.map((name) => `${name} (${textOf(world.commandOf(name) as PlaygroundCommand)})`))
}

function named(replicas: readonly Replica[]): string {
  return `${replicas.length === 1 ? 'replica' : 'replicas'} ${LIST.format(replicas.map(({ id }) => String(id)))}`
}
