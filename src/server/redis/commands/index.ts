import { type Format, LATEST_FORMAT } from '../../../store/base/format.ts'
import { CONTAINERS, DEFINITIONS } from '../../../store/commands/command-table.ts'
import { Arguments } from '../../../store/commands/handler/arguments.ts'
import type { CommandDefinition } from '../../../store/commands/handler/definition.ts'
import { NameIndex } from '../../../store/commands/name-index.ts'
import type { CommandGroup, CommandHandler, CommandTable, RedisCommand } from '../planning/call.ts'
import { container, defineData, isInFormat } from '../planning/table.ts'
import { RedisError } from '../resp/errors.ts'
import type { Args } from '../resp/parser.ts'
import { ACL } from './acl.ts'
import { blockingPlan } from './blocking.ts'
import { CLUSTER } from './cluster.ts'
import { CONNECTION } from './connection.ts'
import { dataPlan } from './data.ts'
import { flushDb } from './flush.ts'
import { keys } from './keys-walk.ts'
import { PUBSUB } from './pubsub.ts'
import { dbSize, randomKey, scan } from './scans.ts'
import { SCRIPTS } from './scripts.ts'
import { SENTINEL } from './sentinel.ts'
import { SERVER } from './server.ts'
import { TRANSACTIONS } from './transactions.ts'

/** How much of the arguments the error for an unknown command repeats. */
const SHOWN = 128

/**
 * The data commands that the port carries out in steps or by queries, because they may cover millions of keys. In
 * scripts and transactions, their handlers in the store run instead.
 */
const STEPWISE: { readonly [name: string]: CommandHandler } = {
  scan,
  keys,
  randomkey: randomKey,
  dbsize: dbSize,
  flushdb: flushDb,
}

function plannerOf(definition: CommandDefinition): CommandHandler {
  const stepwise = STEPWISE[definition.name]
  if (stepwise !== undefined) return (call) => (call.isQueued ? dataPlan(definition, call) : stepwise(call))
  const { blocks } = definition
  return blocks === null ? (call) => dataPlan(definition, call) : (call) => blockingPlan(definition, blocks, call)
}

/**
 * The entries for the definitions in the store's command table that belong to a section of the help.
 *
 * A data command needs nothing else in the port. For a command about a connection or a replica, call `define` in a file
 * of this folder, with a function that returns a `Plan`.
 */
function dataGroup(name: string): CommandGroup {
  const definitions = DEFINITIONS.filter(({ group, flags }) => group === name && !flags.includes('internal'))
  const entriesIn = (parent: string | null) =>
    definitions
      .filter(({ container }) => container === parent)
      .map((definition) => defineData(definition, plannerOf(definition)))
  const containers = Object.entries(CONTAINERS)
    .filter(([parent]) => definitions.some(({ container }) => container === parent))
    .map(([parent, summary]) => container(parent, summary, entriesIn(parent)))
  return { name, commands: [...entriesIn(null), ...containers] }
}

const GROUPS: readonly CommandGroup[] = [
  ...[...new Set(DEFINITIONS.map(({ group }) => group))].map(dataGroup),
  TRANSACTIONS,
  SCRIPTS,
  PUBSUB,
  CONNECTION,
  SERVER,
  ACL,
  SENTINEL,
  CLUSTER,
]

class AllCommands implements CommandTable {
  readonly commands = GROUPS.flatMap(({ commands }) => commands)
  readonly #byName = new Map(this.commands.map((command) => [command.name, command]))
  readonly #byBytes = new NameIndex(this.#byName)

  groupOf(command: RedisCommand): string {
    return GROUPS.find(({ commands }) => commands.includes(command))?.name ?? ''
  }

  lookUp(args: readonly Uint8Array[], format: Format): RedisCommand | undefined {
    let command = args.length === 0 ? undefined : this.#byBytes.find(args[0] as Uint8Array)
    if (command !== undefined && command.subcommands.size > 0 && args.length > 1) {
      command = command.subcommands.get(new Arguments('', args).word(1).toLowerCase())
    }
    return command !== undefined && isInFormat(command, format) ? command : undefined
  }

  find(args: Args, format: Format = LATEST_FORMAT): RedisCommand {
    const found = this.lookUp(args, format)
    if (found !== undefined) return found
    const command = this.#byBytes.find(args[0] as Buffer)
    if (command === undefined || command.subcommands.size === 0) throw unknownCommand(wordOf(args, 0), args)
    throw new RedisError(`ERR unknown subcommand '${wordOf(args, 1)}'. Try ${command.name.toUpperCase()} HELP.`)
  }

  named(name: string): RedisCommand | undefined {
    const [first = '', second] = name.toLowerCase().split('|')
    const command = this.#byName.get(first)
    return second === undefined ? command : command?.subcommands.get(second)
  }
}

export const TABLE: CommandTable = new AllCommands()

/** Clients read this text: it must name the command and its arguments as they were sent. */
function unknownCommand(name: string, args: Args): RedisError {
  let shown = ''
  for (let at = 1; at < args.length && shown.length < SHOWN; at++) {
    shown += `'${wordOf(args, at).slice(0, SHOWN - shown.length)}' `
  }
  return new RedisError(`ERR unknown command '${name.slice(0, SHOWN)}', with args beginning with: ${shown}`)
}

function wordOf(args: Args, at: number): string {
  const word = args[at] as Buffer
  return word.toString('utf8', 0, Math.min(word.length, SHOWN))
}
