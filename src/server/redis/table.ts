import type { CommandFlag, CommandHandler, RedisCommand } from './call.ts'
import { replying } from './plan.ts'

const NO_SUBCOMMANDS: ReadonlyMap<string, RedisCommand> = new Map()

/**
 * Builds a table entry from its help line: the name, then the arguments. Arguments in brackets are optional, and a word
 * that ends with `key` is a key.
 */
export function row(line: string, summary: string, flags: string, run: CommandHandler): RedisCommand {
  const [name = '', ...words] = line.split(' ')
  const required = requiredWords(line)
  return {
    name,
    syntax: words.join(' '),
    summary,
    flags: flags.split(' ').filter((flag) => flag !== '') as CommandFlag[],
    arity: line.includes('[') ? -required : required,
    keys: keysOf(words),
    run,
    subcommands: NO_SUBCOMMANDS,
  }
}

/** Counts the words that are not in brackets. */
function requiredWords(line: string): number {
  let depth = 0
  const outside = line.replaceAll(/[[\]]|[^[\]]+/g, (part) => {
    if (part === '[') depth++
    else if (part === ']') depth--
    else if (depth === 0) return part
    return ''
  })
  return outside.trim().split(/ +/).length
}

/** Whether the command accepts `count` arguments, including its name. */
export function takes({ arity }: RedisCommand, count: number): boolean {
  return arity > 0 ? count === arity : count >= -arity
}

function keysOf(words: readonly string[]): RedisCommand['keys'] {
  const first = words.findIndex((word) => /^\[?(\w+-)?key$/.test(word)) + 1
  // Keys that are located by a count or a keyword have no fixed positions.
  if (first === 0 || words.includes('numkeys') || words.includes('STREAMS')) return [0, 0, 0]
  const line = words.join(' ')
  if (line.includes('[key value …]')) return [first, -1, 2]
  const [, behind] = line.split('[key …]')
  if (behind !== undefined) return [first, -requiredWords(`name${behind}`), 1]
  const last = words.findLastIndex((word) => /^(\w+-)?key$/.test(word)) + 1
  return [first, last, 1]
}

/**
 * Builds a command with subcommands.
 * @param run handles a call without a subcommand, which by default is an error
 */
export function container(
  name: string,
  summary: string,
  rows: readonly RedisCommand[],
  run?: CommandHandler,
): RedisCommand {
  const help = row('help', 'Prints this help.', '', () => replying((out) => out.texts(helpOf(name, rows))))
  const subcommands = [...rows, help].map((command) => {
    const { arity, keys } = command
    const shifted = arity < 0 ? arity - 1 : arity + 1
    const [first, last, step] = keys[0] === 0 ? keys : [keys[0] + 1, keys[1] < 0 ? keys[1] : keys[1] + 1, keys[2]]
    return { ...command, name: `${name}|${command.name}`, arity: shifted, keys: [first, last, step] as const }
  })
  return {
    ...row(`${name} [argument …]`, summary, '', run ?? (() => null)),
    arity: run === undefined ? -2 : -1,
    subcommands: new Map(subcommands.map((command) => [command.name.slice(name.length + 1), command])),
  }
}

function helpOf(name: string, rows: readonly RedisCommand[]): string[] {
  const lines = rows.flatMap((command) => [
    `${command.name.toUpperCase()} ${command.syntax}`.trim(),
    `    ${command.summary}`,
  ])
  return [`${name.toUpperCase()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`, ...lines]
}
