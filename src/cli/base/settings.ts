import { isUtf8 } from 'node:buffer'
import { shown } from '../../consensus/base/input.ts'
import type { TlsFiles } from '../../consensus/tls/credentials.ts'
import { readInput, STANDARD_INPUT, whyUnreadable } from '../../consensus/tls/read-input.ts'
import { secretLines, whyNotSecret, whyNotSecretFile } from '../../consensus/tls/secrets.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { repeatedName } from '../../server/json.ts'

/**
 * One setting of a command, and how it is read. A flag named `requestTimeoutMs` here is `--request-timeout-ms 500` on
 * the command line, `EPAXOS_REQUEST_TIMEOUT_MS=500` in the environment and `"requestTimeoutMs": 500` in a file.
 */
export interface Flag<T> {
  /** Names the value in the help; empty for a boolean flag. */
  readonly placeholder: string
  readonly help: string
  readonly fallback: T
  readonly repeatable: boolean
  /** Not allowed on the command line, where other users of the machine could read it. */
  readonly hidden: boolean
  /** The type that a file may hold besides a string: JSON's `1.10` is not text. */
  readonly json: 'string' | 'number' | 'boolean'
  /** Throws an `EpaxosError` with code `configuration` that says what is wrong with the text. */
  parse(texts: readonly string[]): T
}

export type Flags = Readonly<Record<string, Flag<unknown>>>
export type Settings<F extends Flags> = { readonly [Name in keyof F]: F[Name] extends Flag<infer T> ? T : never }

export function configurationError(message: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, message)
}

function flag<T>(placeholder: string, help: string, fallback: T, parse: (text: string) => T): Flag<T> {
  const one = { placeholder, help, fallback, repeatable: false, hidden: false, json: 'string' } as const
  return { ...one, parse: ([text = '']) => parse(text) }
}

export function text(placeholder: string, help: string): Flag<string | undefined>
export function text(placeholder: string, help: string, fallback: string): Flag<string>
export function text(placeholder: string, help: string, fallback?: string): Flag<string | undefined> {
  return flag(placeholder, help, fallback, (value) => {
    if (value === '') throw configurationError('must not be empty')
    return value
  })
}

/** Like {@link text}, but not a flag and never shown. */
export function secretText(help: string): Flag<string | undefined> {
  return { ...text('', help), hidden: true }
}

export function choice<const T extends string>(choices: readonly T[], help: string): Flag<T | undefined>
export function choice<const T extends string>(choices: readonly T[], help: string, fallback: T): Flag<T>
export function choice<const T extends string>(choices: readonly T[], help: string, fallback?: T): Flag<T | undefined> {
  return flag<T | undefined>(choices.join('|'), help, fallback, (value) => {
    const found = choices.find((choice) => choice === value)
    if (found === undefined) throw configurationError(`must be ${choices.join(' or ')}, got ${shown(value)}`)
    return found
  })
}

/** The minimum and the optional maximum. */
type Range = readonly [min: number, max?: number]

export function integer(placeholder: string, help: string, range: Range): Flag<number | undefined>
export function integer(placeholder: string, help: string, range: Range, fallback: number): Flag<number>
export function integer(placeholder: string, help: string, range: Range, fallback?: number): Flag<number | undefined> {
  return { ...flag(placeholder, help, fallback, numberIn(range, /^\d{1,16}$/, 'an integer')), json: 'number' }
}

/** A number with a fraction. */
export function decimal(placeholder: string, help: string, range: Required<Range>, fallback: number): Flag<number> {
  return { ...flag(placeholder, help, fallback, numberIn(range, /^\d{1,16}(\.\d{1,9})?$/, 'a number')), json: 'number' }
}

function numberIn([min, max]: Range, pattern: RegExp, what: string): (text: string) => number {
  return (text) => {
    const number = pattern.test(text) ? Number(text) : Number.NaN
    if (number >= min && number <= (max ?? Number.MAX_SAFE_INTEGER)) return number
    throw configurationError(
      `must be ${what} ${max === undefined ? `of at least ${min}` : `from ${min} to ${max}`}, got ${shown(text)}`,
    )
  }
}

const UNITS_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const

/** A duration, parsed to ms: `500ms`, `30s`, `5m`, `2h` or `1d`. A bare number is seconds, as for `sleep`. */
export function duration(help: string, [min, max]: readonly [min: string, max: string]): Flag<number | undefined> {
  const parse = (text: string): number | undefined => {
    const ms = msOf(text)
    if (ms >= msOf(min) && ms <= msOf(max)) return ms
    throw configurationError(`must be a duration from ${min} to ${max}, such as 90s, 5m or 1.5h, got ${shown(text)}`)
  }
  return { ...flag('TIME', help, undefined, parse), json: 'number' }
}

/** Returns `NaN` if the text is not a duration. */
function msOf(text: string): number {
  const [, number, unit = 's'] = /^(\d{1,12}(?:\.\d{1,3})?)(ms|[smhd])?$/.exec(text) ?? []
  return Math.round(Number(number) * UNITS_MS[unit as keyof typeof UNITS_MS])
}

/** On or off; `--no-NAME` turns off what is on by default. */
export function toggle(help: string, fallback = false): Flag<boolean> {
  const parse = (value: string) => {
    if (value !== 'true' && value !== 'false') throw configurationError(`must be true or false, got ${shown(value)}`)
    return value === 'true'
  }
  return { ...flag('', help, fallback, parse), json: 'boolean' }
}

/** Whitespace that separates two URLs. */
const URL_GAP = /(?<=[^\s,])\s+(?=\w+:\/\/)/

/** Several values, separated by commas or given by repeating the flag. Whitespace around each is dropped. */
export function list(placeholder: string, help: string, separator = /,/): Flag<readonly string[]> {
  const parse = (texts: readonly string[]) => {
    const parts = texts.flatMap((value) => value.split(separator))
    const values = parts.flatMap((value) => value.trim().split(URL_GAP))
    if (values.includes(''))
      throw configurationError('has an empty element: look for an extra comma, a space after one, or an unset variable')
    return values
  }
  return { ...flag(placeholder, help, [], (value) => parse([value])), repeatable: true, parse }
}

/** A {@link list} of URLs. A password may contain a comma, so one separates only before a scheme or at the end. */
export function urls(help: string, fallback: readonly string[] = []): Flag<readonly string[]> {
  return { ...list('URL,…', help, /,(?=[\s,]*(?:\w+:\/\/|$))/), fallback }
}

/** `requestTimeoutMs` → `request-timeout-ms`. */
export function flagName(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
}

/** The prefix of all epaxos environment variables. */
export const PREFIX = 'EPAXOS_'

/** The variable that passes the fencing token to a command run under a lock. It is not a setting. */
export const LOCK_TOKEN = `${PREFIX}LOCK_TOKEN`

/** `requestTimeoutMs` → `EPAXOS_REQUEST_TIMEOUT_MS`. */
export function variableName(name: string): string {
  return `${PREFIX}${flagName(name).replaceAll('-', '_').toUpperCase()}`
}

export type Environment = Readonly<Record<string, string | undefined>>

/** The settings of one source, by name: the texts to parse. */
type RawSettings = ReadonlyMap<string, readonly string[]>

export interface Arguments {
  readonly raw: RawSettings
  /** The settings file; null for none. */
  readonly file: string | null
  readonly positionals: readonly string[]
}

export interface ParsedInput<F extends Flags> {
  readonly settings: Settings<F>
  readonly positionals: readonly string[]
  /** The source of each setting that does not have its default: the flag, variable or key as it is written. */
  readonly origins: ReadonlyMap<string, Origin>
  /** Warnings about input that was ignored. */
  readonly warnings: readonly string[]
}

export interface Origin {
  /** 0 command line, 1 environment, 2 file: the lower one wins. */
  readonly level: number
  readonly written: string
}

/**
 * Reads the settings of a command: a flag beats the environment, which beats the file. `variables` are those of all
 * commands: variables of other commands are allowed, and those that no command knows give a warning. Unknown keys of
 * the file are errors.
 *
 * @throws EpaxosError with code `configuration` that says what is wrong, and where
 */
export function readSettings<F extends Flags>(
  flags: F,
  { raw, positionals, file }: Arguments,
  environment: Environment,
  variables: ReadonlySet<string>,
): ParsedInput<F> {
  const sources = [raw, readEnvironment(flags, environment), readFile(flags, file)]
  const origins = new Map<string, Origin>()
  const settings: Record<string, unknown> = {}
  for (const [name, flag] of Object.entries(flags)) {
    const level = sources.findIndex((source) => source.has(name))
    if (level < 0) settings[name] = flag.fallback
    else {
      const written = writtenAs(name, level, file)
      origins.set(name, { level, written })
      const texts = sources[level]?.get(name) as readonly string[]
      if (level < FILE && texts.some(isUnreadable)) throw configurationError(`${written} ${UNREADABLE}`)
      settings[name] = parse(flag, texts, written)
    }
  }
  const readers = [...origins].flatMap(([name, { written }]) => {
    return flags[name]?.placeholder === 'FILE' && settings[name] === STANDARD_INPUT ? [written] : []
  })
  if (file === STANDARD_INPUT) readers.push('--config')
  if (readers.length > 1) throw configurationError(`${readers[0]} and ${readers[1]} cannot both read standard input`)
  const unknown = Object.entries(environment).flatMap(([name, value = '']) => {
    return !name.startsWith(PREFIX) || variables.has(name) || isOfService(name, value) ? [] : [name]
  })
  const warnings = unknown.sort().map((name) => `unknown environment variable ${name}: ignored`)
  return { settings: settings as Settings<F>, positionals, origins, warnings }
}

/** The precedence level of the config file, whose encoding is validated when it is read. */
const FILE = 2

export const UNREADABLE = 'is not valid UTF-8, or contains the replacement character U+FFFD'

/** Whether Node.js has put U+FFFD for bytes that are not UTF-8, or cannot encode the text. */
export function isUnreadable(text: string): boolean {
  return /[\uFFFD\p{Surrogate}]/u.test(text)
}

function writtenAs(name: string, level: number, file: string | null): string {
  if (level === 0) return `--${flagName(name)}`
  return level === 1 ? variableName(name) : `"${name}" in ${file}`
}

function parse(flag: Flag<unknown>, texts: readonly string[], written: string): unknown {
  try {
    return flag.parse(texts)
  } catch (error) {
    throw configurationError(`${written} ${(error as Error).message}`)
  }
}

/**
 * These flags say what one call does, and mean different things to different commands. A variable would reach them
 * all: `EPAXOS_TTL` for `epaxos lock` would expire the keys that its job puts.
 */
export const WITHOUT_VARIABLE = ['ttl', 'wait', 'minHold', 'value', 'file', 'delete', 'retry', 'replace', 'force']

function readEnvironment(flags: Flags, environment: Environment): RawSettings {
  const ours = Object.keys(flags).flatMap((name) => {
    const variable = variableName(name)
    const value = environment[variable]
    if (value === undefined || isOfService(variable, value)) return []
    if (WITHOUT_VARIABLE.includes(name))
      throw configurationError(
        `--${flagName(name)} cannot come from the environment: unset ${variable}, and pass the flag`,
      )
    return [[name, [value]] as const]
  })
  return new Map(ours)
}

/** A JSON object; its keys are written like the flags, or in camel case. */
function readFile(flags: Flags, path: string | null): RawSettings {
  const raw = new Map<string, string[]>()
  if (path === null) return raw
  for (const [key, value] of Object.entries(readObject(path, '--config'))) {
    const name = Object.keys(flags).find((name) => key === name || key === flagName(name))
    if (name === undefined) throw configurationError(`unknown key "${key}" in ${path}`)
    if (raw.has(name)) throw configurationError(`"${name}" occurs twice in ${path}`)
    raw.set(name, textsOfValue(flags[name] as Flag<unknown>, value, `"${key}" in ${path}`))
  }
  return raw
}

function textsOfValue({ repeatable, json }: Flag<unknown>, value: unknown, written: string): string[] {
  const values = repeatable && Array.isArray(value) ? value : [value]
  if (values.every((element) => typeof element === 'string' || typeof element === json)) return values.map(String)
  const kinds = json === 'string' ? 'a string' : `a ${json}, or a string that contains one`
  throw configurationError(`${written} must be ${kinds}${repeatable ? ', or an array of them' : ''}`)
}

/** A JSON object. Throws an `EpaxosError` with code `configuration` whose message begins with `written`. */
export function readObject(path: string, written: string): object {
  const text = readText(path, written)
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (error) {
    // The rest of the message may quote the file, and so a secret in it.
    const [, place] = /\((line \d+ column \d+)\)$/.exec((error as Error).message) ?? []
    const where = place === undefined ? ': check its double quotes, commas and brackets' : ` at ${place}`
    throw configurationError(`${written} ${path} is not valid JSON${where}`)
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw configurationError(`${written} ${path}: is not a JSON object`)
  const repeated = repeatedName(text)
  if (repeated !== null) throw configurationError(`"${repeated}" occurs twice in ${path}`)
  return value
}

/**
 * The whole file or standard input, without a byte order mark. Throws an `EpaxosError` with code `configuration` whose
 * message begins with `written`; also if the file is not UTF-8.
 */
export function readText(path: string, written: string, isSecret = false): string {
  let bytes: Uint8Array
  try {
    bytes = readInput(path)
  } catch (error) {
    throw configurationError(`${written}: ${isSecret ? whyUnreadable(error as Error) : (error as Error).message}`)
  }
  if (!isUtf8(bytes)) throw configurationError(`${written}: ${path} is not UTF-8`)
  return new TextDecoder().decode(bytes)
}

/**
 * Kubernetes sets variables in every container for each service of its namespace. For a service named `epaxos-client`
 * these are EPAXOS_CLIENT_SERVICE_HOST, EPAXOS_CLIENT_SERVICE_PORT[_NAME], EPAXOS_CLIENT_PORT=tcp://10.0.0.1:7001 and
 * EPAXOS_CLIENT_PORT_7001_TCP[_PROTO|_PORT|_ADDR]. They are not meant for this program. One of them may have the name
 * of a flag of ours, as `EPAXOS_CLIENT_PORT` has: then its value, which is not a port, shows whose it is.
 */
const OF_SERVICE =
  /^EPAXOS(_\w+)?_(SERVICE_(HOST|PORT(_\w+)?)=|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?=|PORT=(tcp|udp|sctp):\/\/)/

/** Whether Kubernetes sets this variable for a service whose name starts with `epaxos`. */
function isOfService(name: string, value: string): boolean {
  return OF_SERVICE.test(`${name}=${value}`)
}

/** The shared secret: from a file, or from the variable `EPAXOS_SECRET`; never from a flag. */
export const secretFlags = {
  secretFile: text('FILE', 'file with the cluster secret, or two lines during a rotation; or set EPAXOS_SECRET'),
  secret: secretText('the secret itself'),
}

/** The TLS flags of a replica. Client commands need only the CA. */
export const tlsFlags = {
  tlsCert: text('FILE', 'TLS certificate for all ports, in PEM, followed by any intermediate certificates'),
  tlsKey: text('FILE', 'private key for --tls-cert'),
  tlsCa: text('FILE', 'CA certificate that signs the certificates of all replicas'),
} as const

/** Returns the three TLS files, or undefined if none is set. Throws an `EpaxosError` with code `configuration`. */
export function tlsOf({ tlsCert: cert, tlsKey: key, tlsCa: ca }: Settings<typeof tlsFlags>): TlsFiles | undefined {
  if (cert !== undefined && key !== undefined && ca !== undefined) return { cert, key, ca }
  if (cert === undefined && key === undefined && ca === undefined) return undefined
  throw configurationError('--tls-cert, --tls-key and --tls-ca must be given together')
}

type GivenSecret = Pick<ParsedInput<typeof secretFlags>, 'settings' | 'origins'>

/** The path of the secret file; undefined if there is none, or if the secret itself takes precedence. */
export function secretPath({ settings, origins }: GivenSecret): string | undefined {
  const [direct, file] = [origins.get('secret'), origins.get('secretFile')]
  if (direct === undefined || file === undefined || file.level < direct.level) return settings.secretFile
  if (direct.level < file.level) return undefined
  throw configurationError(`${direct.written} and ${file.written} are mutually exclusive`)
}

/** The secret to present, from the first source that has one; undefined if there is none. */
export function readSecret(given: GivenSecret): string | undefined {
  const path = secretPath(given)
  const written = given.origins.get(path === undefined ? 'secret' : 'secretFile')?.written ?? ''
  const lines = path === undefined ? [] : secretLines(readText(path, written, true))
  const [secret = given.settings.secret] = lines
  const why = secret === undefined ? null : (whyNotSecretFile(lines) ?? whyNotSecret(secret))
  if (why !== null) throw configurationError(`${written}: ${why}`)
  return secret
}

/** Returns a copy without the properties that are undefined. */
export function defined<T extends object>(values: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined)) as Partial<T> as never
}
