import { Option, Command as Parser } from 'commander'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import type { Arguments, Given } from './settings.ts'
import { type Flags, flagName, variableName, wrong } from './settings.ts'

/** What the help says of a command, and what its command line may hold. */
export interface Description<F extends Flags = Flags> {
  readonly name: string
  readonly alias?: string
  /** Its arguments, as commander writes them: `<REQUIRED>`, `[OPTIONAL]`. */
  readonly args?: readonly string[]
  /** What the help shows after the name, if not the arguments. */
  readonly usage?: string
  readonly summary: string
  readonly flags: F
  /** Whole command lines, and what each does. */
  readonly examples: readonly (readonly [line: string, does: string])[]
  /** More text for the help, below the flags. */
  readonly notes?: string
  /** Started by other commands only, and not listed. */
  readonly internal?: boolean
  /** Standard error is its log. The command itself logs the warnings of {@link Given}. */
  readonly logs?: boolean
}

/** One word after `epaxos`. */
export interface Command extends Description {
  /** Resolves with the exit code. Errors with the code `configuration` are the caller's fault. */
  run(given: Given<Flags>): Promise<number>
}

export function command<F extends Flags>(
  description: Description<F>,
  run: (given: Given<F>) => Promise<number>,
): Command {
  return { ...description, run: run as Command['run'] }
}

/** A command line that cannot be run; `help` is the command line that shows what can. */
export class UsageError extends EpaxosError {
  readonly help: string

  constructor(message: string, help: string) {
    super(ErrorCode.configuration, message)
    this.help = help
  }
}

/** The command for commander, which calls `run` with a function that says what the command line holds. */
export function parserOf(definition: Command, run: (given: () => Arguments) => Promise<void>): Parser {
  const { name, alias, args = [], usage, summary, flags } = definition
  const parser = quiet(new Parser(name), `epaxos ${name} --help`)
  parser.summary(summary).description(summary).helpOption('-h, --help', 'print this text')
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
    throw new UsageError(`${unshielded(error.message).replace(/^error: /, '')}\nUsage: ${usage}`, help)
  })
}

function textAfter({ flags, notes, examples }: Command): string {
  const first = Object.entries(flags).find(([, { hidden }]) => !hidden)?.[0]
  const order = `A flag overrides its environment variable (${variableName(first ?? '')}, …), which overrides the file.`
  return [
    ...(first === undefined ? [] : ['', order]),
    ...(notes === undefined ? [] : ['', notes]),
    ...(examples.length === 0 ? [] : ['', 'Examples:']),
    ...examples.flatMap(([line, does]) => [`  ${line}`, `      ${does}`]),
  ].join('\n')
}

const CONFIG = 'config'

/**
 * Adds the flags to a command of commander. The result, called when the command line is parsed, says what it holds; it
 * throws an `EpaxosError` with code `configuration` if a flag is given twice.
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
  add(new Option(`--${CONFIG} <FILE>`, 'a JSON object with any of these settings, by name'), CONFIG)
  return () => {
    const said = new Map<string, readonly string[]>()
    for (const [name, values] of texts) {
      const flag = `--${flagName(name)}`
      if (values.length > 1 && flags[name]?.repeatable !== true) throw wrong(`${flag} is given more than once`)
      said.set(
        name,
        values.map((text) => valueAfter(flag, text)),
      )
    }
    const file = said.get(CONFIG)?.[0] ?? null
    said.delete(CONFIG)
    return { said, file, positionals: parser.args.map(unshielded) }
  }
}

/** What follows a flag is its value; if it begins with a dash, it more likely is the next flag. */
function valueAfter(flag: string, text: string): string {
  if (!text.startsWith('-')) return unshielded(text)
  throw wrong(`${flag} has no value, or one that begins with a dash: then write ${flag}=${text}`)
}

function shownFallback(flag: string, fallback: unknown): string {
  if (fallback === undefined || fallback === false || (Array.isArray(fallback) && fallback.length === 0)) return ''
  return fallback === true ? ` (default on; --no-${flag} turns it off)` : ` (default ${fallback})`
}

/**
 * Put in front of what begins with a dash and is not a flag: an argument like `-5`, which is a number, and the value in
 * `--flag=-value`. No argument contains this character.
 */
const SHIELD = '\0'

/** The arguments in the form in which commander gets them. */
export function shielded(args: readonly string[]): string[] {
  return args.map((arg) => (/^-\d/.test(arg) ? SHIELD + arg : arg.replace(/^(--[^=]+=)(?=-)/, `$1${SHIELD}`)))
}

function unshielded(text: string): string {
  return text.replaceAll(SHIELD, '')
}
