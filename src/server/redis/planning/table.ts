import type { Format } from '../../../store/base/format.ts'
import type { CommandDefinition } from '../../../store/commands/handler/definition.ts'
import { type KeyPositions, NO_KEYS } from '../../../store/commands/handler/key-specs.ts'
import type { CommandHandler, RedisCommand } from './call.ts'
import { replying } from './plan.ts'

const NO_SUBCOMMANDS: ReadonlyMap<string, RedisCommand> = new Map()

/**
 * Builds the entry of a command that the port implements. Data commands are declared in the store instead.
 *
 * @param spec see {@link RedisCommand}; the arity of a subcommand does not count its container
 * @param help is only shown, never parsed
 */
export function define(
  [name, arity, flags = '', keys = NO_KEYS]: readonly [
    name: string,
    arity: number,
    flags?: string,
    keys?: KeyPositions,
  ],
  [syntax, summary]: readonly [syntax: string, summary: string],
  run: CommandHandler,
): RedisCommand {
  return {
    name,
    syntax,
    summary,
    flags: flags.split(' '),
    isSubcommand: false,
    arity,
    keys,
    data: null,
    run,
    subcommands: NO_SUBCOMMANDS,
  }
}

/** Builds the entry of a data command, under its name without a container. */
export function defineData(data: CommandDefinition, run: CommandHandler): RedisCommand {
  const name = data.name.slice(data.name.indexOf('|') + 1)
  return { ...define([name, data.arity, data.flags.join(' '), data.keys], [data.syntax, data.summary], run), data }
}

/** Whether a cluster of this format has the command. */
export function isInFormat({ data }: RedisCommand, format: Format): boolean {
  return data === null || data.since <= format.number
}

/**
 * Builds a command with subcommands.
 * @param run handles a call without a subcommand, which by default is an error
 */
export function container(
  name: string,
  summary: string,
  commands: readonly RedisCommand[],
  run?: CommandHandler,
): RedisCommand {
  const help = define(['help', 1, 'any_user'], ['', 'Prints this help.'], () =>
    replying((out) => out.texts(helpOf(name, commands))),
  )
  const subcommands = [...commands, help].map((command): [string, RedisCommand] => {
    const arity = command.arity + Math.sign(command.arity)
    return [command.name, { ...command, name: `${name}|${command.name}`, arity, isSubcommand: true }]
  })
  const spec = run === undefined ? ([name, -2] as const) : ([name, -1, 'any_user'] as const)
  return { ...define(spec, ['[argument …]', summary], run ?? (() => null)), subcommands: new Map(subcommands) }
}

function helpOf(name: string, commands: readonly RedisCommand[]): string[] {
  const lines = commands.flatMap((command) => [
    `${command.name.toUpperCase()} ${command.syntax}`.trim(),
    `    ${command.summary}`,
  ])
  return [`${name.toUpperCase()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`, ...lines]
}
