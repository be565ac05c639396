import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import type { TlsFiles } from '../consensus/tls/credentials.ts'
import { repeatedName } from '../server/json.ts'

/**
 * One setting of a command, and how it is read. A flag named `requestTimeoutMs` here is `--request-timeout-ms 500` on
 * the command line, `EPAXOS_REQUEST_TIMEOUT_MS=500` in the environment and `"requestTimeoutMs": 500` in a file.
 */
export interface Flag<T> {
  /** Stands for the value in the help; empty for a switch, which has no value. */
  readonly placeholder: string
  readonly help: string
  readonly fallback: T
  readonly repeatable: boolean
  /** Not allowed on the command line, where everybody on the machine could read it. */
  readonly hidden: boolean
  /** The type that a file may hold besides a string: JSON's `1.10` is not text. */
  readonly json: 'string' | 'number' | 'boolean'
  /** Throws an `EpaxosError` with code `configuration` that says what is wrong with the text. */
  parse(texts: readonly string[]): T
}

export type Flags = Readonly<Record<string, Flag<unknown>>>
export type Settings<F extends Flags> = { readonly [Name in keyof F]: F[Name] extends Flag<infer T> ? T : never }

export function wrong(message: string): EpaxosError {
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
    if (value === '') throw wrong('must not be empty')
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
    if (found === undefined) throw wrong(`is ${choices.join(' or ')}, not ${shown(value)}`)
    return found
  })
}

/** The lowest and the highest value; without the latter there is no highest. */
type Range = readonly [min: number, max?: number]

export function integer(placeholder: string, help: string, range: Range): Flag<number | undefined>
export function integer(placeholder: string, help: string, range: Range, fallback: number): Flag<number>
export function integer(placeholder: string, help: string, range: Range, fallback?: number): Flag<number | undefined> {
  return { ...flag(placeholder, help, fallback, numberIn(range, /^\d{1,16}$/, 'whole number')), json: 'number' }
}

/** A number with a fraction. */
export function decimal(placeholder: string, help: string, range: Required<Range>, fallback: number): Flag<number> {
  return { ...flag(placeholder, help, fallback, numberIn(range, /^\d{1,16}(\.\d{1,9})?$/, 'number')), json: 'number' }
}

function numberIn([min, max]: Range, pattern: RegExp, what: string): (text: string) => number {
  return (text) => {
    const number = pattern.test(text) ? Number(text) : Number.NaN
    if (number >= min && number <= (max ?? Number.MAX_SAFE_INTEGER)) return number
    throw wrong(
      `is a ${what} ${max === undefined ? `of at least ${min}` : `from ${min} to ${max}`}, not ${shown(text)}`,
    )
  }
}

const UNITS_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const

/** A time, read into ms: `500ms`, `30s`, `5m`, `2h` or `1d`; a number alone is seconds, as for `sleep`. */
export function duration(help: string, [min, max]: readonly [min: string, max: string]): Flag<number | undefined> {
  const parse = (text: string): number | undefined => {
    const ms = msOf(text)
    if (ms >= msOf(min) && ms <= msOf(max)) return ms
    throw wrong(`is a time from ${min} to ${max}, such as 90s, 5m or 1.5h, not ${shown(text)}`)
  }
  return { ...flag('TIME', help, undefined, parse), json: 'number' }
}

/** `NaN` if it is no time. */
function msOf(text: string): number {
  const [, number, unit = 's'] = /^(\d{1,12}(?:\.\d{1,3})?)(ms|[smhd])?$/.exec(text) ?? []
  return Math.round(Number(number) * UNITS_MS[unit as keyof typeof UNITS_MS])
}

/** On or off; `--no-NAME` turns off what is on by default. */
export function toggle(help: string, fallback = false): Flag<boolean> {
  const parse = (value: string) => {
    if (value !== 'true' && value !== 'false') throw wrong(`is true or false, not ${shown(value)}`)
    return value === 'true'
  }
  return { ...flag('', help, fallback, parse), json: 'boolean' }
}

/** Several values, separated by commas or given by repeating the flag. */
export function list(placeholder: string, help: string): Flag<readonly string[]> {
  const parse = (texts: readonly string[]) => {
    const values = texts.flatMap((value) => value.split(','))
    if (values.includes('')) throw wrong('has an empty element')
    return values
  }
  return { ...flag(placeholder, help, [], (value) => parse([value])), repeatable: true, parse }
}

/** Adds quotes if the value would otherwise be invisible. */
function shown(value: string): string {
  return /^[!-~]+$/.test(value) ? value : JSON.stringify(value)
}

/** `requestTimeoutMs` → `request-timeout-ms`. */
export function flagName(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)
}

/** Of all our environment variables. */
export const PREFIX = 'EPAXOS_'

/** What the command under a lock finds in its environment: the fencing token. No setting. */
export const LOCK_TOKEN = `${PREFIX}LOCK_TOKEN`

/** `requestTimeoutMs` → `EPAXOS_REQUEST_TIMEOUT_MS`. */
export function variableName(name: string): string {
  return `${PREFIX}${flagName(name).replaceAll('-', '_').toUpperCase()}`
}

export type Environment = Readonly<Record<string, string | undefined>>

/** The settings of one source, by name: the texts to parse. */
type Said = ReadonlyMap<string, readonly string[]>

export interface Arguments {
  readonly said: Said
  /** The settings file; null for none. */
  readonly file: string | null
  readonly positionals: readonly string[]
}

export interface Given<F extends Flags> {
  readonly settings: Settings<F>
  readonly positionals: readonly string[]
  /** The source of each setting that does not have its default: the flag, variable or key as it is written. */
  readonly origins: ReadonlyMap<string, Origin>
  /** For people: what was not understood and is ignored. */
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
  { said, positionals, file }: Arguments,
  environment: Environment,
  variables: ReadonlySet<string>,
): Given<F> {
  const sources = [said, readEnvironment(flags, environment), readFile(flags, file)]
  const origins = new Map<string, Origin>()
  const settings: Record<string, unknown> = {}
  for (const [name, flag] of Object.entries(flags)) {
    const level = sources.findIndex((source) => source.has(name))
    if (level < 0) settings[name] = flag.fallback
    else {
      const written = writtenAs(name, level, file)
      origins.set(name, { level, written })
      const texts = sources[level]?.get(name) as readonly string[]
      if (level < FILE && texts.some(isUnreadable)) throw wrong(`${written} ${UNREADABLE}`)
      settings[name] = parse(flag, texts, written)
    }
  }
  const unknown = Object.entries(environment).flatMap(([name, value = '']) => {
    return !name.startsWith(PREFIX) || variables.has(name) || isOfService(name, value) ? [] : [name]
  })
  const warnings = unknown.sort().map((name) => `unknown environment variable ${name}: ignored`)
  return { settings: settings as Settings<F>, positionals, origins, warnings }
}

/** The level of the file, which is read strictly. */
const FILE = 2

export const UNREADABLE = 'is not UTF-8, or holds the character U+FFFD, which stands for what is none'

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
    throw wrong(`${written} ${(error as Error).message}`)
  }
}

function readEnvironment(flags: Flags, environment: Environment): Said {
  const ours = Object.keys(flags).flatMap((name) => {
    const value = environment[variableName(name)]
    return value === undefined || isOfService(variableName(name), value) ? [] : [[name, [value]] as const]
  })
  return new Map(ours)
}

/** A JSON object; its keys are written like the flags, or in camel case. */
function readFile(flags: Flags, path: string | null): Said {
  const said = new Map<string, string[]>()
  if (path === null) return said
  for (const [key, value] of Object.entries(readObject(path, '--config'))) {
    const name = Object.keys(flags).find((name) => key === name || key === flagName(name))
    if (name === undefined) throw wrong(`unknown key "${key}" in ${path}`)
    if (said.has(name)) throw wrong(`"${name}" occurs twice in ${path}`)
    said.set(name, textsOfValue(flags[name] as Flag<unknown>, value, `"${key}" in ${path}`))
  }
  return said
}

function textsOfValue({ repeatable, json }: Flag<unknown>, value: unknown, written: string): string[] {
  const values = repeatable && Array.isArray(value) ? value : [value]
  if (values.every((element) => typeof element === 'string' || typeof element === json)) return values.map(String)
  const kinds = json === 'string' ? 'a string' : `a ${json}, or a string that holds one`
  throw wrong(`${written} is ${kinds}${repeatable ? ', or an array of such' : ''}`)
}

/** A JSON object. Throws an `EpaxosError` with code `configuration` whose message begins with `written`. */
export function readObject(path: string, written: string): object {
  const text = readText(path, written)
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (error) {
    throw wrong(`${written} ${path}: ${(error as Error).message}`)
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw wrong(`${written} ${path}: is not a JSON object`)
  const repeated = repeatedName(text)
  if (repeated !== null) throw wrong(`"${repeated}" occurs twice in ${path}`)
  return value
}

/**
 * The whole file. Throws an `EpaxosError` with code `configuration` whose message begins with `written`; also if the
 * file is not UTF-8.
 */
function readText(path: string, written: string): string {
  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    throw wrong(`${written}: ${(error as Error).message}`)
  }
  if (!isUtf8(bytes)) throw wrong(`${written}: ${path} is not UTF-8`)
  return bytes.toString()
}

/**
 * Kubernetes sets variables in every container for each service of its namespace. For a service named `epaxos-client`
 * these are EPAXOS_CLIENT_SERVICE_HOST, EPAXOS_CLIENT_SERVICE_PORT[_NAME], EPAXOS_CLIENT_PORT=tcp://10.0.0.1:7001 and
 * EPAXOS_CLIENT_PORT_7001_TCP[_PROTO|_PORT|_ADDR]. They are not meant for this program. One of them may have the name
 * of a flag of ours, as `EPAXOS_CLIENT_PORT` has: then its value, which is not a port, shows whose it is.
 */
const OF_SERVICE =
  /^EPAXOS(_\w+)?_(SERVICE_(HOST|PORT(_\w+)?)=|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?=|PORT=(tcp|udp|sctp):\/\/)/

/** Whether Kubernetes sets this variable for a service whose name begins with ours. */
function isOfService(name: string, value: string): boolean {
  return OF_SERVICE.test(`${name}=${value}`)
}

/** The shared secret: from a file, or from the variable `EPAXOS_SECRET`; never from a flag. */
export const secretFlags = {
  secretFile: text('FILE', 'holds the secret that replicas and clients share; or the variable EPAXOS_SECRET'),
  secret: secretText('the secret itself'),
}

/** Of a replica; a command that asks one needs only the authority. */
export const tlsFlags = {
  tlsCert: text('FILE', 'its certificate for TLS on all ports, in PEM; also those between it and the authority'),
  tlsKey: text('FILE', 'the key of --tls-cert'),
  tlsCa: text('FILE', 'the authority of the certificates of all replicas'),
} as const

/** All three files or none. Throws an `EpaxosError` with code `configuration`. */
export function tlsOf({ tlsCert: cert, tlsKey: key, tlsCa: ca }: Settings<typeof tlsFlags>): TlsFiles | undefined {
  if (cert !== undefined && key !== undefined && ca !== undefined) return { cert, key, ca }
  if (cert === undefined && key === undefined && ca === undefined) return undefined
  throw wrong('--tls-cert, --tls-key and --tls-ca belong together: one is missing')
}

/** The secret of the first source that has one; undefined if there is none. */
export function readSecret({
  settings: { secret, secretFile },
  origins,
}: Pick<Given<typeof secretFlags>, 'settings' | 'origins'>): string | undefined {
  const [direct, file] = [origins.get('secret'), origins.get('secretFile')]
  if (direct !== undefined && file !== undefined && direct.level === file.level) {
    throw wrong(`${direct.written} and ${file.written} are given both`)
  }
  if (secretFile === undefined || (direct !== undefined && file !== undefined && direct.level < file.level)) {
    return secret === undefined ? undefined : checkedSecret(secret, direct?.written)
  }
  return checkedSecret(readText(secretFile, file?.written ?? '').replace(/\r?\n$/, ''), file?.written)
}

/** Refuses characters that HTTP would not carry, or would change. */
function checkedSecret(secret: string, written: string | undefined): string {
  if (secret === '') throw wrong(`${written}: the secret is empty`)
  if (secret.trim() !== secret) throw wrong(`${written}: the secret begins or ends with white space`)
  if (/[\p{Cc}\p{Zl}\p{Zp}]/u.test(secret))
    throw wrong(`${written}: the secret is one line, without control characters`)
  return secret
}

/** The same without what is undefined: an option that is there has a value. */
export function defined<T extends object>(values: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined)) as Partial<T> as never
}
