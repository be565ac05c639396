import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { createInterface, type Interface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { VERSION } from '../../consensus/base/version.ts'
import type { CliCommand } from '../base/command.ts'
import { ask, jsonOf, type Target, targetOf } from '../base/http.ts'
import { configurationError, flagName, type ParsedInput, variableName } from '../base/settings.ts'
import type { prompt } from '../definitions/client-commands.ts'

const PROGRAM = fileURLToPath(new URL('./main.js', import.meta.url))

/** The history file is in the home directory, like those of other shells. */
const HISTORY = join(homedir(), '.epaxos_history')
const HISTORY_LINES = 1000

/** Tab completion offers at most this many keys. */
const OFFERED_KEYS = 100
const OFFER_MS = 1000

const ENDS = ['exit', 'quit']

/** The commands available at the prompt. */
export interface Commands {
  readonly all: readonly CliCommand[]
  /** Single-request commands, which run in this process. Others run in a child process, which Ctrl-C stops. */
  readonly quick: readonly CliCommand[]
  run(args: readonly string[]): Promise<number>
}

/** Reads command lines from the terminal until its user leaves. */
export async function runPrompt(given: ParsedInput<typeof prompt.flags>, commands: Commands): Promise<number> {
  if (!process.stdin.isTTY)
    throw configurationError('the prompt requires a terminal; in scripts, run each command separately')
  const target = targetOf(given)
  exportSettings(given, target.password)
  const lines = createInterface({
    input: process.stdin,
    output: process.stdout,
    prompt: `${new URL(target.url).host}> `,
    history: history(),
    historySize: HISTORY_LINES,
    removeHistoryDuplicates: true,
    completer: (line: string, callback: (error: null, offer: [string[], string]) => void) => {
      void offered(line, commands.all, target).then((offer) => callback(null, offer))
    },
  })
  lines.on('history', keep)
  let isClosed = false
  lines.once('close', () => {
    isClosed = true
  })
  let isBusy = false
  lines.on('SIGINT', () => {
    if (isBusy || lines.line === '') process.exit(isBusy ? 130 : 0)
    lines.write(null, { ctrl: true, name: 'e' })
    lines.write(null, { ctrl: true, name: 'u' })
  })
  // Ignore SIGINT here: it is meant for the child process that has the terminal.
  process.on('SIGINT', () => {})
  process.stdout.write(
    `epaxos ${VERSION}: \`help\` lists the commands, Tab completes commands and keys, Ctrl-D exits.\n`,
  )
  lines.prompt()
  for await (const line of lines) {
    const words = wordsOf(line)
    if (words[0] === 'epaxos') words.shift()
    if (ENDS.includes(words[0] ?? '')) break
    isBusy = true
    if (words.length > 0) await run(words, lines, commands, () => isClosed)
    isBusy = false
    // After Ctrl-D, a prompt would resume the input, and the process would never exit.
    if (!isClosed) lines.prompt()
  }
  lines.close()
  return 0
}

/** Exports the prompt's settings as environment variables, so that they apply to all its commands. */
function exportSettings(given: ParsedInput<typeof prompt.flags>, secret: string | undefined): void {
  const { user, tlsCa, timeoutMs } = given.settings
  const url = given.settings.url.join() || undefined
  for (const [name, value] of Object.entries({ url, user, tlsCa, timeoutMs, secret, secretFile: undefined })) {
    if (value === undefined) delete process.env[variableName(name)]
    else process.env[variableName(name)] = String(value)
  }
}

async function run(
  words: readonly string[],
  lines: Interface,
  { all, quick, run }: Commands,
  isClosed: () => boolean,
): Promise<void> {
  const command = commandOf(words[0], all)
  if (command === undefined || quick.includes(command)) return void (await run(words))
  if (!isClosed()) lines.pause()
  process.stdin.setRawMode(false)
  await once(spawn(process.execPath, [PROGRAM, ...words], { stdio: 'inherit' }), 'exit')
  if (isClosed()) return
  process.stdin.setRawMode(true)
  lines.resume()
}

function commandOf(word: string | undefined, all: readonly CliCommand[]): CliCommand | undefined {
  return all.find(({ name, alias }) => word === name || (alias !== undefined && word === alias))
}

const QUOTED = /'([^']*)'?|"((?:[^"\\]|\\.)*)"?|\\(.?)/g
const WORD = new RegExp(`(?:[^\\s'"\\\\]|${QUOTED.source})+`, 'g')

/** The words of a line, with quotes and backslashes as in a shell. */
export function wordsOf(line: string): string[] {
  const plain = (_: string, single?: string, double?: string, escaped = '') => {
    return single ?? double?.replaceAll(/\\(["\\])/g, '$1') ?? escaped
  }
  return (line.match(WORD) ?? []).map((word) => word.replaceAll(QUOTED, plain))
}

/** Returns the completions for the last word of the line, and that word. */
async function offered(line: string, all: readonly CliCommand[], target: Target): Promise<[string[], string]> {
  const [last = ''] = /(?:\S|(?<=\\)\s)*$/.exec(line) ?? []
  const before = wordsOf(line.slice(0, line.length - last.length))
  const listed = all.filter(({ internal }) => internal !== true)
  const starting = (words: readonly string[]): [string[], string] => [
    words.filter((word) => word.startsWith(last)),
    last,
  ]
  if (before.length === 0) return starting([...listed.map(({ name }) => `${name} `), 'help ', ...ENDS])
  if (before[0] === 'help') return starting(listed.map(({ name }) => name))
  const command = commandOf(before[0], listed)
  if (last.startsWith('--')) {
    const flags = Object.entries(command?.flags ?? {}).filter(([, { hidden }]) => !hidden)
    return starting(flags.map(([name]) => `--${flagName(name)}`))
  }
  if (before.length > 1 || !/KEY|PREFIX/.test(command?.args?.[0] ?? '')) return [[], last]
  return starting(await keysLike(wordsOf(last)[0] ?? '', target))
}

async function keysLike(prefix: string, target: Target): Promise<string[]> {
  try {
    const path = `/keys?limit=${OFFERED_KEYS}&prefix=${encodeURIComponent(prefix)}`
    const response = await ask({ ...target, timeoutMs: OFFER_MS }, 'GET', path)
    const { keys } = jsonOf(target, response) as { readonly keys: readonly { readonly key?: string }[] }
    const texts = keys.flatMap(({ key }) => (key === undefined || /\p{Cc}/u.test(key) ? [] : [key]))
    return texts.map((key) => key.replaceAll(/[\s'"\\]/g, String.raw`\$&`))
  } catch {
    // Completion fails silently; running the command reports the error.
    return []
  }
}

/** Loads the history, newest line first. */
function history(): string[] {
  try {
    return readFileSync(HISTORY, 'utf8').split('\n').filter(Boolean).reverse().slice(0, HISTORY_LINES)
  } catch {
    return []
  }
}

/** Saves the history with mode 0600, since it may contain values. Lines that start with a space are omitted. */
function keep(lines: string[]): void {
  if (lines[0]?.startsWith(' ')) lines.shift()
  try {
    writeFileSync(HISTORY, `${lines.toReversed().join('\n')}\n`, { mode: 0o600 })
  } catch {
    // Without a home directory there is no history.
  }
}
