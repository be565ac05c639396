import { createReadStream } from 'node:fs'
import { CommandExit } from '../server/outcomes.ts'
import { MAX_VALUE_BYTES } from '../store/commands.ts'
import { type Command, command } from './command.ts'
import { complain } from './complain.ts'
import { type Answer, ask, askingFlags, jsonOf, refused, reported, type Target, targetOf } from './http.ts'
import { shownText } from './output.ts'
import { duration, type Settings, text, toggle, wrong } from './settings.ts'
import { wasAskedToStop } from './stop.ts'

/** A command that is one request to one replica, over HTTP. */
interface KeyCommand<F extends typeof askingFlags> {
  readonly name: string
  readonly alias?: string
  readonly args: readonly string[]
  readonly summary: string
  readonly flags: F
  readonly examples: readonly (readonly [line: string, does: string])[]
  readonly request: (target: Target, args: readonly string[], settings: Settings<F>) => Promise<Answer>
  /** The status and the body of the answer when it was done: other pages have another form, if that is possible. */
  readonly done: RegExp
  /** The same if the condition was not met. */
  readonly unmet?: RegExp
  /** What is printed behind the body; without it, nothing is printed. */
  readonly prints?: (settings: Settings<F>) => string
}

const put = keyCommand({
  name: 'put',
  alias: 'set',
  args: ['<KEY>', '[VALUE]'],
  summary: 'Sets a key to a value.',
  flags: {
    ...askingFlags,
    ttl: duration('the key is deleted after this time, unless it is put again: 90s, 5m, 2h, 1d', ['1ms', '36500d']),
    file: text('FILE', 'holds the value; without it and VALUE, the value is read from standard input'),
  },
  examples: [
    ['epaxos put greeting hello', 'succeeds when a majority has it on disk'],
    ['epaxos put session/7 Ada --ttl 30m', 'for half an hour'],
    ['epaxos put logo < logo.png', 'any bytes, up to 1 MiB'],
  ],
  request: async (target, [key, value], { ttl, file }) => {
    const path = `${pathOf(key)}${ttl === undefined ? '' : `?ttl=${ttl / 1000}`}`
    if (value !== undefined && file !== undefined) throw wrong('VALUE and --file are given both')
    return await ask(target, 'PUT', path, value ?? (await valueIn(file)))
  },
  done: /^204 /,
})

const get = keyCommand({
  name: 'get',
  args: ['<KEY>'],
  summary: 'Prints the value of a key, and a newline.',
  flags: { ...askingFlags, newline: toggle('a newline behind the value', true) },
  examples: [
    ['epaxos get greeting --url http://127.0.0.1:7002', 'the latest value, from another replica'],
    ['epaxos get logo --no-newline > logo.png', 'exactly the bytes that were put'],
  ],
  request: (target, [key]) => ask(target, 'GET', pathOf(key)),
  done: /^200 /,
  prints: ({ newline }) => (newline ? '\n' : ''),
})

const del = keyCommand({
  name: 'del',
  alias: 'delete',
  args: ['<KEY>'],
  summary: 'Deletes a key.',
  flags: askingFlags,
  examples: [['epaxos del greeting', 'exits with 1 if there was none']],
  request: (target, [key]) => ask(target, 'DELETE', pathOf(key)),
  done: /^204 /,
})

const incr = keyCommand({
  name: 'incr',
  args: ['<KEY>', '[STEP]'],
  summary: 'Adds a step, 1 by default, to a counter, and prints the new number; an absent key counts as 0.',
  flags: askingFlags,
  examples: [['epaxos incr visits -5', 'five less']],
  request: (target, [key, step = '1']) => ask(target, 'POST', `${pathOf(key)}/increment`, checkedStep(step)),
  done: /^200 -?\d+$/,
  prints: () => '\n',
})

const cas = keyCommand({
  name: 'cas',
  args: ['<KEY>', '<OLD>', '<NEW>'],
  summary: 'Sets a key to NEW if its value is OLD.',
  flags: askingFlags,
  examples: [['epaxos cas greeting hello goodbye', 'exits with 1 if the key has another value, or none']],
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
  summary: 'Calls a command of your own jsonMachine, and prints its answer as JSON.',
  flags: askingFlags,
  examples: [
    ['epaxos call reserve 12A Ada', 'an argument that is no JSON is a text'],
    [`epaxos call order 7 '"7"' '{"tea": 2}'`, 'a number, a text, and an object'],
  ],
  request: (target, [name = '', ...args]) =>
    ask(target, 'POST', `/call/${encodeURIComponent(name)}`, `[${args.map(asJson).join()}]`),
  done: /^200 /,
  prints: () => '\n',
})

/** Each is one request. */
export const KEY_COMMANDS = [put, get, del, incr, cas, call]

export const keys = command(
  {
    name: 'keys',
    args: ['[PREFIX]'],
    summary: 'Prints the keys in order: all, or those that begin with PREFIX.',
    flags: {
      ...askingFlags,
      values: toggle('print the value of each key, too, behind a tab'),
      json: toggle('print a JSON object per key, as GET /keys has them'),
    },
    notes: [
      'What has control characters is printed as a JSON string, and of what is not UTF-8 only the length; --json has',
      'all of it.',
      'Exit codes: 0 done, 2 wrong usage, 4 no replica reached, or refused.',
    ].join('\n'),
    examples: [
      ['epaxos keys', 'all keys'],
      ['epaxos keys session/ --values', 'with their values'],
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
      // Whoever reads the output may have enough.
      while (query !== null && !wasAskedToStop()) {
        const answer = await ask(target, 'GET', `/keys${query}`)
        if (answer.status !== 200) return refused('keys', answer, false)
        const page = jsonOf(target, answer) as { readonly keys: readonly Listed[]; readonly next: string | null }
        const lines = page.keys.map((entry) => `${json ? JSON.stringify(entry) : lineOf(entry)}\n`)
        process.stdout.write(lines.join(''))
        query = page.next
      }
      return CommandExit.done
    })
  },
)

/** What `GET /keys` has of a key: texts, or bytes in base64. */
interface Listed {
  readonly key?: string
  readonly key64?: string
  readonly value?: string
  readonly value64?: string
  /** Only of a collection. */
  readonly type?: string
}

function keyCommand<F extends typeof askingFlags>(definition: KeyCommand<F>): Command {
  const { name, args, request, done, unmet, prints, ...about } = definition
  const notes = [
    'Exit codes: 0 done, 1 not found or condition not met, 2 wrong usage, 3 outcome unknown (it may be done),',
    'or the output could not be written, 4 no replica reached, or refused (certainly not done).',
  ].join('\n')
  const dashed = `epaxos ${name} -- ${args.join(' ').replaceAll(/[<>[\]]/g, '')}`
  const examples = [...about.examples, [dashed, 'for arguments that begin with a dash']] as const
  return command({ ...about, name, args, notes, examples }, async (given) => {
    const target = targetOf(given)
    return await reported(true, async () => {
      const answer = await request(target, given.positionals, given.settings)
      const said = `${answer.status} ${new TextDecoder().decode(answer.body)}`
      if (unmet?.test(said)) {
        complain(`${name}: the condition is not met`)
        return CommandExit.unmet
      }
      if (!done.test(said)) return refused(name, answer, name !== 'get')
      if (prints) process.stdout.write(Buffer.concat([answer.body, Buffer.from(prints(given.settings))]))
      return CommandExit.done
    })
  })
}

function pathOf(key = ''): string {
  if (key === '') throw wrong('a key has at least 1 byte')
  return `/kv/${encodeURIComponent(key)}`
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
  throw wrong(`a step is a whole number within ±(2⁵³−1), not ${step}`)
}

/** The whole file, or standard input. Rejects with an `EpaxosError` with code `configuration`. */
async function valueIn(file: string | undefined): Promise<Uint8Array> {
  const missing = "the VALUE is missing: an argument ('' for an empty one), --file FILE, or standard input"
  if (file === undefined && process.stdin.isTTY) throw wrong(missing)
  const chunks: Buffer[] = []
  let length = 0
  try {
    for await (const chunk of file === undefined ? process.stdin : createReadStream(file)) {
      chunks.push(chunk)
      length += chunk.length
      if (length > MAX_VALUE_BYTES) break
    }
  } catch (error) {
    throw wrong(`${file === undefined ? 'standard input' : '--file'}: ${(error as Error).message}`)
  }
  if (length > MAX_VALUE_BYTES) throw wrong(`a value has up to ${MAX_VALUE_BYTES} bytes`)
  // Somebody forgot the value, where nobody types: a job of cron, for instance.
  if (length === 0 && file === undefined) throw wrong(missing)
  return Buffer.concat(chunks)
}
