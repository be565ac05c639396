import { connect } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { HANG_MS, until } from '../../../support/until.ts'

/** One command, as people type it, and its replies as they were sent, with blanks for the ends of lines. */
export interface Exchange {
  readonly command: string
  readonly reply: string
}

/** Reads lines `command` and, indented, `reply`; a line with `#` begins a part. */
export function exchangesOf(text: string): Exchange[] {
  const lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('#'))
  return lines.flatMap((command, i) => {
    if (command.startsWith('  ')) return []
    const next = lines[i + 1] ?? ''
    return [{ command, reply: next.startsWith('  ') ? next.slice(2) : '' }]
  })
}

/** Returns a command as a RESP array. Each character of its words is one byte. */
export function encodeCommand(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}

/** These have several replies, or others between: the reply to a PING ends them. */
const SEVERAL = /^(un|[ps]un)?[ps]?subscribe|^publish/i
const END = /(\*2\r\n\$4\r\npong\r\n)?\$3\r\nend\r\n$/

/** A client that sends lines and shows replies. */
export class Client {
  readonly #socket
  #received = ''
  isClosed = false

  constructor(port: number, host = '127.0.0.1') {
    this.#socket = connect(port, host).setNoDelay(true)
    this.#socket.on('data', (chunk) => {
      this.#received += chunk.toString('latin1')
    })
    this.#socket.on('error', () => {})
    this.#socket.on('close', () => {
      this.isClosed = true
    })
  }

  /** The data received and not yet returned, on one line. */
  get received(): string {
    return shown(this.#received)
  }

  write(bytes: string | Uint8Array): void {
    this.#socket.write(bytes)
  }

  /** Sends a line, and resolves with its reply. */
  async ask(command: string): Promise<string> {
    const isOne = !SEVERAL.test(command)
    this.write(isOne ? `${command}\r\n` : `${command}\r\nping end\r\n`)
    const isWhole = () => (isOne ? endOf(this.#received, 0) === this.#received.length : END.test(this.#received))
    await until(isWhole, `the reply to ${command}`)
    return this.take().replace(/ (\*2 \$4 pong )?\$3 end$/, '')
  }

  /** Asks the same until the reply matches. */
  async untilReply(command: string, expected: RegExp): Promise<string> {
    for (const end = performance.now() + HANG_MS; ; await pause(10)) {
      const reply = await this.ask(command)
      if (expected.test(reply)) return reply
      if (performance.now() > end) throw new Error(`${command} still gives ${reply}`)
    }
  }

  /** Resolves with so many replies, each in one line; if `mayClose`, with fewer once the connection has closed. */
  async replies(count: number, mayClose = false): Promise<string[]> {
    const replies: string[] = []
    let at = 0
    const readNext = () => {
      for (let end = endOf(this.#received, at); end <= this.#received.length; end = endOf(this.#received, at)) {
        replies.push(shown(this.#received.slice(at, end)))
        at = end
      }
      return replies.length >= count || (mayClose && this.isClosed)
    }
    await until(readNext, `${count} replies`)
    this.#received = this.#received.slice(at)
    return replies
  }

  take(): string {
    const { received } = this
    this.#received = ''
    return received
  }

  /** Reads nothing from now on. */
  pause(): void {
    this.#socket.pause()
  }

  /** Sends nothing from now on, but still reads. */
  end(): void {
    this.#socket.end()
  }

  close(): void {
    this.#socket.destroy()
  }
}

/** Sends the commands inline, one at a time, and returns the reply to each. */
export async function converse(port: number, commands: readonly string[]): Promise<string[]> {
  const client = new Client(port)
  const replies: string[] = []
  try {
    for (const command of commands) replies.push(await client.ask(command))
  } finally {
    client.close()
  }
  return replies
}

/** In one line of plain ASCII; connections have other numbers each time. */
function shown(reply: string): string {
  return reply
    .replaceAll('\r\n', ' ')
    .replaceAll(/[^ -~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`)
    .replaceAll(/(\$2 id :)\d+/g, '$1N')
    .trimEnd()
}

/** Where the reply at `at` ends; NaN if it is not whole. */
export function endOf(text: string, at: number): number {
  const line = Number.isNaN(at) ? -1 : text.indexOf('\r\n', at)
  if (line < 0) return Number.NaN
  const count = Number(text.slice(at + 1, line))
  let end = line + 2
  if ('$='.includes(text[at] as string)) {
    end += Math.max(count + 2, 0)
    return count < 0 ? line + 2 : end <= text.length ? end : Number.NaN
  }
  if (!'*~>%'.includes(text[at] as string)) return end
  for (let i = 0; i < (text[at] === '%' ? 2 * count : count); i++) end = endOf(text, end)
  return end
}
