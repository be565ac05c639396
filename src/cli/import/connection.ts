import { once } from 'node:events'
import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { ReplyWriter as Writer } from '../../server/redis/reply.ts'

const CONNECT_MS = 5000

const NEWLINE = Buffer.from('\r\n')

/** One command of Redis with its arguments. */
export type Line = readonly (Buffer | string)[]

/** What a store answers; all texts are bytes. */
export type Reply = Buffer | number | null | readonly Reply[]

/** A store has refused a command. */
export class ReplyError extends Error {}

interface OpenArray {
  readonly count: number
  readonly items: (Reply | ReplyError)[]
}

interface Question {
  resolve(reply: Reply): void
  reject(error: Error): void
}

export interface Login {
  /** Certificates of the authority, in PEM; without them, those that Node.js trusts. */
  readonly ca?: string
  readonly username?: string
  readonly password?: string
}

/**
 * A connection to a Redis, in version 2 of its protocol. Many commands may be under way; their replies come in the same
 * order. A connection that breaks is not opened again: what is not answered then fails, and so does each later command.
 */
export class Connection {
  readonly #socket: Socket
  readonly #questions: Question[] = []
  readonly #writer = new Writer()
  #ended: Error | null = null
  /** What has arrived and is not read, and how much there must be before a reply can be read on. */
  #chunks: Buffer[] = []
  #size = 0
  #needed = 1
  #open: OpenArray[] = []

  private constructor(socket: Socket) {
    this.#socket = socket
    socket.on('data', (chunk) => this.#onData(chunk))
    socket.on('close', () => this.#end(new Error('the connection has ended')))
  }

  /** Rejects if nobody answers at the URL, or if the login is refused. A login in the URL counts before another. */
  static async open(url: URL, { ca, username, password }: Login): Promise<Connection> {
    const host = url.hostname.replace(/^\[|\]$/g, '')
    const where = { host, port: Number(url.port || 6379) }
    const isSecure = url.protocol === 'rediss:'
    const tls = { ...where, ...(ca !== undefined && { ca }), ...(isIP(host) === 0 && { servername: host }) }
    const socket = isSecure ? connectTls(tls) : connect(where)
    socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error(`no answer within ${CONNECT_MS / 1000} s`)))
    await once(socket, isSecure ? 'secureConnect' : 'connect')
    socket.setTimeout(0)
    const connection = new Connection(socket)
    socket.on('error', (error) => connection.#end(error))
    try {
      const name = decodeURIComponent(url.username) || (url.password === '' ? username : undefined)
      const secret = decodeURIComponent(url.password) || password
      if (secret !== undefined) await connection.ask(['AUTH', ...(name ? [name] : []), secret])
      return connection
    } catch (error) {
      connection.close()
      throw error
    }
  }

  /** Rejects with a {@link ReplyError} if the store refuses the command, or any of a transaction. */
  readonly ask = (line: Line): Promise<Reply> =>
    new Promise((resolve, reject) => {
      if (this.#ended !== null) return reject(this.#ended)
      this.#questions.push({ resolve, reject })
      this.#writer.array(line.length)
      for (const arg of line) this.#writer.bytes(Buffer.from(arg))
      this.#socket.write(this.#writer.take())
    })

  close(): void {
    this.#socket.destroy()
  }

  #end(error: Error): void {
    this.#ended ??= error
    for (const { reject } of this.#questions.splice(0)) reject(this.#ended)
  }

  #onData(chunk: Buffer): void {
    this.#chunks.push(chunk)
    this.#size += chunk.length
    if (this.#size < this.#needed) return
    const bytes = Buffer.concat(this.#chunks)
    let at = 0
    for (let next = this.#read(bytes, at); next > 0; next = this.#read(bytes, at)) at = next
    this.#chunks = [bytes.subarray(at)]
    this.#size -= at
  }

  /** Reads one text, number or head of an array; returns where the next one begins, or 0 if this one is not whole. */
  #read(bytes: Buffer, at: number): number {
    const lineEnd = bytes.indexOf(NEWLINE, at)
    this.#needed = bytes.length - at + 1
    if (lineEnd < 0) return 0
    const [type, text] = [String.fromCharCode(bytes[at] as number), bytes.subarray(at + 1, lineEnd)]
    const next = lineEnd + NEWLINE.length
    if (type === '+') this.#found(text)
    else if (type === '-') this.#found(new ReplyError(String(text)))
    else if (type === ':') this.#found(Number(text))
    else if (type !== '$' && type !== '*') this.#socket.destroy(new Error('this is no Redis'))
    else if (Number(text) < 0) this.#found(null)
    else if (type === '*') {
      this.#open.push({ count: Number(text), items: [] })
      this.#endArray()
    } else {
      const end = next + Number(text)
      this.#needed = end + NEWLINE.length - at
      if (bytes.length - at < this.#needed) return 0
      this.#found(bytes.subarray(next, end))
      return end + NEWLINE.length
    }
    return next
  }

  #found(reply: Reply | ReplyError): void {
    const array = this.#open.at(-1)
    if (array !== undefined) {
      array.items.push(reply)
      return this.#endArray()
    }
    const question = this.#questions.shift()
    if (reply instanceof ReplyError) question?.reject(reply)
    else question?.resolve(reply)
  }

  /** Ends the innermost array if it is whole. */
  #endArray(): void {
    const { count, items } = this.#open.at(-1) as OpenArray
    if (items.length < count) return
    this.#open.pop()
    this.#found(items.find((item) => item instanceof ReplyError) ?? (items as Reply[]))
  }
}
