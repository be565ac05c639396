import type { CommandGroup, CommandTable, RedisCommand } from '../call.ts'
import type { Args } from '../parser.ts'
import { RedisError } from '../plan.ts'
import { ACL } from './acl.ts'
import { BITS } from './bits.ts'
import { BLOCKING } from './blocking.ts'
import { HASHES, LISTS, OTHERS, SETS, SORTED_SETS, STREAMS } from './collections.ts'
import { CONNECTION } from './connection.ts'
import { KEYS } from './keys.ts'
import { PUBSUB } from './pubsub.ts'
import { SCANS } from './scans.ts'
import { SCRIPTS } from './scripts.ts'
import { SENTINEL } from './sentinel.ts'
import { SERVER } from './server.ts'
import { STRINGS } from './strings.ts'
import { TRANSACTIONS } from './transactions.ts'

/** How much of the arguments the error for an unknown command repeats. */
const SHOWN = 128

const GROUPS: readonly CommandGroup[] = [
  STRINGS,
  BITS,
  HASHES,
  LISTS,
  SETS,
  SORTED_SETS,
  STREAMS,
  ...BLOCKING,
  ...OTHERS,
  KEYS,
  SCANS,
  TRANSACTIONS,
  SCRIPTS,
  PUBSUB,
  CONNECTION,
  SERVER,
  ACL,
  SENTINEL,
]

/** Encodes a name of up to 6 letters as a number, ignoring case; 0 for any other name. */
function lettersOf(name: Buffer): number {
  if (name.length > 6) return 0
  let letters = 0
  for (const byte of name) {
    const letter = byte | 0x20
    if (letter < 0x61 || letter > 0x7a) return 0
    letters = letters * 32 + letter - 0x60
  }
  return letters
}

class AllCommands implements CommandTable {
  readonly commands = GROUPS.flatMap(({ commands }) => commands)
  readonly #byName = new Map(this.commands.map((command) => [command.name, command]))
  /** A faster index for the commands with short names. */
  readonly #byLetters = new Map(
    this.commands.flatMap((command) => {
      const letters = lettersOf(Buffer.from(command.name))
      return letters === 0 ? [] : [[letters, command]]
    }),
  )

  groupOf(command: RedisCommand): string {
    return GROUPS.find(({ commands }) => commands.includes(command))?.name ?? ''
  }

  find(args: Args): RedisCommand {
    const command = this.#byLetters.get(lettersOf(args[0] as Buffer)) ?? this.#byName.get(wordOf(args, 0).toLowerCase())
    if (command === undefined) throw unknownCommand(wordOf(args, 0), args)
    if (command.subcommands.size === 0 || args.length === 1) return command
    const word = wordOf(args, 1)
    const subcommand = command.subcommands.get(word.toLowerCase())
    if (subcommand !== undefined) return subcommand
    throw new RedisError(`ERR unknown subcommand '${word.slice(0, SHOWN)}'. Try ${command.name.toUpperCase()} HELP.`)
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
