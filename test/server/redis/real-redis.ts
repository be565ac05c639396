import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { freePorts } from '../../support/ports.ts'
import { endOf } from './compatibility/conversation.ts'

/** Where `.ci/install` installs it, beside that of the system. */
const OWN = join(import.meta.dirname, '../../../.ci/tools/bin/redis-server')

/** The binary of Redis 8 or later; null if there is none. */
export function redisBinary(): string | null {
  for (const program of [OWN, 'redis-server']) {
    if (program === OWN && !existsSync(OWN)) continue
    try {
      const output = execFileSync(program, ['--version'], { encoding: 'utf8', stdio: 'pipe' })
      if (Number(/v=(\d+)/.exec(output)?.[1]) >= 8) return program
    } catch {
      // Redis is not installed there.
    }
  }
  return null
}

/** A real Redis without any keys, and one client. */
export class RealRedis {
  readonly port: number
  readonly #process: ChildProcess
  readonly #socket: Socket
  #received = ''
  #wake = () => {}

  private constructor(port: number, process: ChildProcess, socket: Socket) {
    this.port = port
    this.#process = process
    this.#socket = socket
    socket.on('data', (chunk) => {
      this.#received += chunk.toString('latin1')
      this.#wake()
    })
  }

  /** @param options the first arguments of the server, which may begin with a configuration file */
  static async start(program: string, options: readonly string[] = []): Promise<RealRedis> {
    const [port] = (await freePorts(1)) as [number]
    const storage = options.includes('--sentinel') ? [] : ['--save', '', '--appendonly', 'no']
    const server = spawn(program, [...options, '--port', String(port), '--bind', '127.0.0.1', ...storage])
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject)
      server.once('exit', () => reject(new Error('redis-server has ended')))
      server.stdout.on('data', (output) => {
        if (/Ready to accept connections|Sentinel ID is/.test(String(output))) resolve()
      })
    })
    return new RealRedis(port, server, connect(port, '127.0.0.1').setNoDelay(true))
  }

  /** A second connection to the same server. It ends with the server. */
  anotherClient(): RealRedis {
    const socket = connect(this.port, '127.0.0.1').setNoDelay(true)
    return new RealRedis(this.port, this.#process, socket)
  }

  /** Sends commands at once; resolves with the bytes of their replies, one character each. */
  async ask(commands: readonly (readonly (string | Uint8Array)[])[]): Promise<string[]> {
    const parts = commands.flatMap((args) => [
      Buffer.from(`*${args.length}\r\n`),
      ...args.flatMap((arg) => [Buffer.from(`$${Buffer.byteLength(arg)}\r\n`), Buffer.from(arg), Buffer.from('\r\n')]),
    ])
    this.#received = ''
    this.#socket.write(Buffer.concat(parts))
    const replies: string[] = []
    for (let at = 0; replies.length < commands.length;) {
      const end = endOf(this.#received, at)
      if (end <= this.#received.length) {
        replies.push(this.#received.slice(at, end))
        at = end
      } else await this.#nextChunk()
    }
    return replies
  }

  /** For a subscriber in RESP2: resolves with the messages that Redis has sent since the last call. */
  async messages(): Promise<string> {
    const pong = '*2\r\n$4\r\npong\r\n$0\r\n\r\n'
    this.#socket.write('ping\r\n')
    while (!this.#received.endsWith(pong)) await this.#nextChunk()
    const messages = this.#received.slice(0, -pong.length)
    this.#received = ''
    return messages
  }

  #nextChunk(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve
    })
  }

  stop(): void {
    this.#socket.destroy()
    this.#process.kill()
  }
}
