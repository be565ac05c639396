import { createReadStream } from 'node:fs'
import { STANDARD_INPUT } from '../../consensus/tls/read-input.ts'
import { CommandExit } from '../../server/outcomes.ts'
import { MAX_VALUE_BYTES } from '../../store/encoding/commands.ts'
import { type CliCommand, command } from '../base/command.ts'
import {
  ask,
  clientFlags,
  type HttpResponse,
  jsonOf,
  keyPath,
  readFlags,
  refused,
  reported,
  type Target,
  targetOf,
} from '../base/http.ts'
import { shownText } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, duration, type Settings, text, toggle } from '../base/settings.ts'
import { wasAskedToStop } from '../base/stop.ts'
import { get } from './get.ts'
import { reportNoMatch } from './prefix.ts'

/** A command that is one write request to one replica, over HTTP. */
interface KeyCommand<F extends typeof clientFlags> {
  readonly name: string
  readonly alias?: string
  readonly args: readonly string[]
  readonly summary: string
  readonly flags: F
  readonly examples: readonly (readonly [line: string, does: string])[]
  readonly request: (target: Target, args: readonly string[], settings: Settings<F>) => Promise<HttpResponse>
  /** Matches the status and body of a successful response, strictly enough to exclude other web servers if possible. */
  readonly done: RegExp
  /** Matches the response when the condition was not met. */
  readonly unmet?: RegExp
  /** Whether the body of the response is printed. */
  readonly prints?: boolean
}

const put = keyCommand({
  name: 'put',
  alias: 'set',
  args: ['<KEY>', '[VALUE]'],
  summary: 'Sets a key to a value.',
  flags: {
    ...clientFlags,
    ttl: duration('expire the key after this long, unless it is put again: 90s, 5m, 2h, 1d', ['1ms', '36500d']),
    file: text('FILE', 'read the value from FILE; without it or VALUE, the value is read from standard input'),
  },
  examples: [
    ['epaxos put greeting hello', 'succeeds once the write is durable on a majority'],
    ['epaxos put session/7 Ada --ttl 30m', 'expires after 30 minutes'],
    ['epaxos put logo < logo.png', 'binary values up to 1 MiB'],
  ],
  request: async (target, [key, value], { ttl, file }) => {
    const path = `${keyPath('kv', key)}${ttl === undefined ? '' : `?ttl=${ttl / 1000}`}`
    if (value !== undefined && file !== undefined) throw configurationError('VALUE and --file are mutually exclusive')
    return await ask(target, 'PUT', path, value ?? (await valueIn(file)))
  },
  done: /^204 /,
})

const del = keyCommand({
  name: 'del',
  alias: 'delete',
  args: ['<KEY>'],
  summary: 'Deletes a key.',
  flags: clientFlags,
  examples: [['epaxos del greeting', 'exits with 1 if the key did not exist']],
  request: (target, [key]) => ask(target, 'DELETE', keyPath('kv', key)),
  done: /^204 /,
})

const incr = keyCommand({
  name: 'incr',
  args: ['<KEY>', '[STEP]'],
  summary: 'Adds STEP (default 1) to a counter and prints the result; a missing key counts as 0.',
  flags: clientFlags,
  examples: [['epaxos incr visits -5', 'subtract 5']],
  request: (target, [key, step = '1']) => ask(target, 'POST', `${keyPath('kv', key)}/increment`, checkedStep(step)),
  done: /^200 -?\d+$/,
  prints: true,
})

const cas = keyCommand({
  name: 'cas',
  args: ['<KEY>', '<OLD>', '<NEW>'],
  summary: 'Compare-and-set: sets a key to NEW if its value is OLD.',
  flags: clientFlags,
  examples: [['epaxos cas greeting hello goodbye', 'exits with 1 if the value differs or the key is missing']],
  request: (target, [key = '', old, value]) => {
    const transaction = { if: [{ key, equals: old }], then: [{ put: key, value }] }
    return ask(target, 'POST', '/transaction', JSON.stringify(transaction))
  },
  done: /^200 \{"succeeded":true,/,
  unmet: /^200 \{"succeeded":false,/,
})

const call = keyCommand({
  name: 'call',
  args: ['<NAME>', '[ARGUMENT...]'],
  summary: 'Calls a JSON command of your application and prints the result as JSON.',
  flags: readFlags,
  examples: [
    ['epaxos call reserve 12A Ada', 'arguments that are not valid JSON are passed as strings'],
    [`epaxos call order 7 '"7"' '{"tea": 2}'`, 'a number, a string, and an object'],
  ],
  request: (target, [name = '', ...args]) =>
    ask(target, 'POST', `/call/${encodeURIComponent(name)}`, `[${args.map(asJson).join()}]`),
  done: /^200 /,
  prints: true,
})

/** The commands that finish quickly, so that the prompt runs them in its own process. */
export const KEY_COMMANDS = [put, get, del, incr, cas, call]

export const keys = command(
  {
    name: 'keys',
    args: ['[PREFIX]'],
    summary: 'Lists all keys, or those that start with PREFIX, in sorted order.',
    flags: {
      ...readFlags,
      values: toggle('also print each value, after a tab'),
      json: toggle('print one JSON object per key, in the format of GET /keys'),
    },
    notes: [
      'Text with control characters is printed as a JSON string, and data that is not UTF-8 as its length; --json',
      'prints everything. A collection, or a string above 1 MiB, has its type in parentheses instead of a value.',
      'Exit codes: 0 success, 2 usage error, 4 no replica reachable, or request refused.',
    ].join('\n'),
    examples: [
      ['epaxos keys', 'all keys'],
      ['epaxos keys session/ --values', 'list the keys with their values'],
    ],
  },
  async (given) => {
    const target = targetOf(given)
    const { values, json } = given.settings
    const [prefix = ''] = given.positionals
    const lineOf = ({ key, key64, value, value64, type }: Listed) => {
      const shown = type === undefined ? shownText(value, value64) : `(${type})`
      return [shownText(key, key64), ...(values ? [shown] : [])].join('\t')
    }
    return await reported(false, async () => {
      let query: string | null = `?values=${values}${prefix === '' ? '' : `&prefix=${encodeURIComponent(prefix)}`}`
      let count = 0
      // Stop early if the reader has closed the pipe.
      while (query !== null && !wasAskedToStop()) {
        const response = await ask(target, 'GET', `/keys${query}`)
        if (response.status !== 200) return refused('keys', response, false)
        const page = jsonOf(target, response) as { readonly keys: readonly Listed[]; readonly next: string | null }
        const lines = page.keys.map((entry) => `${json ? JSON.stringify(entry) : lineOf(entry)}\n`)
        process.stdout.write(lines.join(''))
        count += lines.length
        query = page.next
      }
      if (count === 0 && query === null) reportNoMatch('keys', given.settings, 'key', prefix)
      return CommandExit.done
    })
  },
)

/** An entry of `GET /keys`. Binary keys and values are in base64. */
interface Listed {
  readonly key?: string
  readonly key64?: string
  readonly value?: string
  readonly value64?: string
  /** Present only for collections, and for strings above 1 MiB. */
  readonly type?: string
}

function keyCommand<F extends typeof clientFlags>(definition: KeyCommand<F>): CliCommand {
  const { name, args, request, done, unmet, prints, ...about } = definition
  const notes = [
    'Exit codes: 0 success, 1 not found or condition not met, 2 usage error, 3 outcome unknown (may have been',
    'applied) or output not writable, 4 no replica reachable, or request refused (not applied).',
  ].join('\n')
  const dashed = `epaxos ${name} -- ${args.join(' ').replaceAll(/[<>[\]]/g, '')}`
  const examples = [...about.examples, [dashed, 'for arguments that start with a dash']] as const
  return command({ ...about, name, args, notes, examples }, async (given) => {
    const target = targetOf(given)
    return await reported(true, async () => {
      const response = await request(target, given.positionals, given.settings)
      const text = `${response.status} ${new TextDecoder().decode(response.body)}`
      if (unmet?.test(text)) {
        printError(`${name}: the condition is not met`)
        return CommandExit.unmet
      }
      if (!done.test(text)) return refused(name, response, true)
      if (prints) process.stdout.write(Buffer.concat([response.body, Buffer.from('\n')]))
      return CommandExit.done
    })
  })
}

function asJson(argument: string): string {
  try {
    JSON.parse(argument)
    return argument
  } catch {
    return JSON.stringify(argument)
  }
}

function checkedStep(step: string): string {
  if (/^-?\d+$/.test(step) && Number.isSafeInteger(Number(step))) return step
  throw configurationError(`invalid STEP: must be an integer within ±(2⁵³−1), got ${step}`)
}

/** The whole file, or standard input. Rejects with an `EpaxosError` with code `configuration`. */
async function valueIn(file: string | undefined): Promise<Uint8Array> {
  const missing = "VALUE is missing: pass an argument ('' for an empty value), --file FILE, or standard input"
  if (file === undefined && process.stdin.isTTY) throw configurationError(missing)
  const chunks: Buffer[] = []
  let length = 0
  try {
    for await (const chunk of file === undefined || file === STANDARD_INPUT ? process.stdin : createReadStream(file)) {
      chunks.push(chunk)
      length += chunk.length
      if (length > MAX_VALUE_BYTES) break
    }
  } catch (error) {
    throw configurationError(`${file === undefined ? 'standard input' : '--file'}: ${(error as Error).message}`)
  }
  if (length > MAX_VALUE_BYTES) throw configurationError(`value too large: the limit is ${MAX_VALUE_BYTES} bytes`)
  // Empty non-interactive input, as in a cron job, usually means that the value was forgotten.
  if (length === 0 && file === undefined) throw configurationError(missing)
  return Buffer.concat(chunks)
}
