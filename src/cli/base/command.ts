import { Option, Command as Parser } from 'commander'
import { shown } from '../../consensus/base/input.ts'
import { STANDARD_INPUT } from '../../consensus/tls/read-input.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Arguments, ParsedInput } from './settings.ts'
import { configurationError, type Flags, flagName, variableName, WITHOUT_VARIABLE } from './settings.ts'

/** A command's help text and the arguments and flags that it accepts. */
export interface Description<F extends Flags = Flags> {
  readonly name: string
  readonly alias?: string
  /** Arguments in commander's notation: `<REQUIRED>`, `[OPTIONAL]`. */
  readonly args?: readonly string[]
  /** Replaces the generated usage line. */
  readonly usage?: string
  readonly summary: string
  readonly flags: F
  /** Whole command lines, and what each does. */
  readonly examples: readonly (readonly [line: string, does: string])[]
  /** More text for the help, below the flags. */
  readonly notes?: string
  /** Started by other commands only, and not listed. */
  readonly internal?: boolean
  /** Standard error is its log. The command itself logs the warnings of {@link ParsedInput}. */
  readonly logs?: boolean
}

/** A subcommand of `epaxos`. */
export interface CliCommand extends Description {
  /** Resolves with the exit code. Errors with code `configuration` are usage errors. */
  run(given: ParsedInput<Flags>): Promise<number>
}

export function command<F extends Flags>(
  description: Description<F>,
  run: (given: ParsedInput<F>) => Promise<number>,
): CliCommand {
  return { ...description, run: run as CliCommand['run'] }
}

/** An invalid command line. `help` is the command that prints the relevant help. */
export class UsageError extends EpaxosError {
  readonly help: string

  constructor(message: string, help: string) {
    super(ErrorCode.configuration, message)
    this.help = help
  }
}

/** Builds the commander command. It calls `run` with a function that returns the parsed arguments. */
export function parserOf(definition: CliCommand, run: (given: () => Arguments) => Promise<void>): Parser {
  const { name, alias, args = [], usage, summary, flags } = definition
  const parser = quiet(new Parser(name), `epaxos ${name} --help`)
  parser.summary(summary).description(summary).helpOption('-h, --help', 'print this help')
  for (const arg of args) parser.argument(arg)
  if (alias !== undefined) parser.alias(alias)
  if (usage !== undefined) parser.usage(usage)
  const given = addFlags(parser, flags)
  return parser
    .addHelpText('after', () => textAfter(definition))
    .allowExcessArguments()
    .action(() => run(given))
}

/** Throws instead of writing errors and ending the process. */
export function quiet(parser: Parser, help: string): Parser {
  return parser.configureOutput({ writeErr: () => {} }).exitOverride((error) => {
    if (error.exitCode === 0) throw error
    const usage = `${help.replace(' --help', '')} ${parser.usage()}`
    const message = unshielded(error.message)
      .replace(/^error: /, '')
      .replace(/(?<=^unknown option ').*(?=')/s, withoutValue)
      .replace(/(?<=^unknown command ').*(?=')/s, shown)
    throw new UsageError(`${message}\nUsage: ${usage}`, help)
  })
}

/** Cuts off what follows the name of a flag in the same argument, because it may be a secret. */
function withoutValue(argument: string): string {
  const [name = ''] = /^(--[\w-]*=?|-.)/su.exec(argument) ?? []
  return name === argument ? name : `${name}…`
}

function textAfter({ flags, notes, examples }: CliCommand): string {
  const first = Object.entries(flags).find(([, { hidden }]) => !hidden)?.[0]
  const order = `Precedence: flag, then environment variable (${variableName(first ?? '')}, …), then --config file.`
  const own = WITHOUT_VARIABLE.filter((name) => name in flags).map((name) => `--${flagName(name)}`)
  return [
    ...(first === undefined ? [] : ['', order]),
    ...(own.length === 0 ? [] : [`No variable can set ${own.join(' or ')}.`]),
    ...(notes === undefined ? [] : ['', notes]),
    ...(examples.length === 0 ? [] : ['', 'Examples:']),
    ...examples.flatMap(([line, does]) => [`  ${line}`, `      ${does}`]),
  ].join('\n')
}

const CONFIG = 'config'

/**
 * Adds the flags to a commander command. Call the returned function after parsing to get the arguments; it throws an
 * `EpaxosError` with code `configuration` if a flag is given twice.
 */
export function addFlags(parser: Parser, flags: Flags): () => Arguments {
  const texts = new Map<string, string[]>()
  const add = (option: Option, name: string, implied?: string) => {
    parser.addOption(option)
    parser.on(`option:${option.name()}`, (text: string) => {
      texts.set(name, [...(texts.get(name) ?? []), implied ?? text])
    })
  }
  for (const [name, { placeholder, help, fallback, hidden }] of Object.entries(flags)) {
    if (hidden) continue
    const flag = flagName(name)
    const description = `${help}${shownFallback(flag, fallback)}`
    if (placeholder !== '') add(new Option(`--${flag} <${placeholder}>`, description), name)
    else {
      add(new Option(`--${flag}`, description), name, 'true')
      add(new Option(`--no-${flag}`).hideHelp(), name, 'false')
    }
  }
  add(new Option(`--${CONFIG} <FILE>`, 'JSON file with any of these settings, keyed by name'), CONFIG)
  return () => {
    const raw = new Map<string, readonly string[]>()
    for (const [name, values] of texts) {
      const flag = `--${flagName(name)}`
      if (values.length > 1 && flags[name]?.repeatable !== true)
        throw configurationError(`${flag} is given more than once`)
      const isFile = name === CONFIG || flags[name]?.placeholder === 'FILE'
      raw.set(
        name,
        values.map((text) => (isFile && text === STANDARD_INPUT ? text : valueAfter(flag, text))),
      )
    }
    const file = raw.get(CONFIG)?.[0] ?? null
    raw.delete(CONFIG)
    return { raw, file, positionals: parser.args.map(unshielded) }
  }
}

/** Returns the value of a flag. A value that starts with a dash is rejected: it is more likely the next flag. */
function valueAfter(flag: string, text: string): string {
  if (!text.startsWith('-')) return unshielded(text)
  throw configurationError(`${flag} requires a value; if the value starts with a dash, write ${flag}=VALUE`)
}

function shownFallback(flag: string, fallback: unknown): string {
  if (fallback === undefined || fallback === false || (Array.isArray(fallback) && fallback.length === 0)) return ''
  return fallback === true ? ` (default on; --no-${flag} turns it off)` : ` (default ${fallback})`
}

/**
 * Prefix for text that starts with a dash but is not a flag: a negative number such as `-5`, or the value in
 * `--flag=-value`. No argument can contain this character.
 */
const SHIELD = '\0'

/** Escapes the arguments for commander. */
export function shielded(args: readonly string[]): string[] {
  return args.map((arg) => (/^-\d/.test(arg) ? SHIELD + arg : arg.replace(/^(--[^=]+=)(?=-)/, `$1${SHIELD}`)))
}

function unshielded(text: string): string {
  return text.replaceAll(SHIELD, '')
}
