import { once } from 'node:events'
import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls, type PeerCertificate } from 'node:tls'
import { checkServerIdentity } from '../../consensus/tls/host-check.ts'
import { latin1 } from '../../core/base/bytes.ts'
import { RespWriter } from '../../store/encoding/resp-writer.ts'

const CONNECT_MS = 5000

/** A server that owes a reply and is silent for this long counts as failed. */
const SILENCE_MS = 60_000

/** Servers and proxies close idle connections: Redis, at its shortest `timeout`, after one second. */
const PING_INTERVAL_MS = 250

/** More is sent at once, because a buffer that grows by doubling takes several times the memory of its commands. */
const MAX_GATHERED_BYTES = 256 << 10

const [CR, LF] = [0x0d, 0x0a]
const NEWLINE_BYTES = 2

/** A Redis command with its arguments. */
export type Line = readonly (Buffer | string)[]

/** A RESP reply. Strings are returned as bytes. */
export type Reply = Buffer | number | null | readonly Reply[]

/** An error reply from the server. */
export class ReplyError extends Error {}

/** Sends a command to one server. Rejects with its error reply. */
export type Ask = (line: Line) => Promise<Reply>

/** Returns an error reply, which concerns one command. Rethrows any other error, such as a lost connection. */
export function refusalOf(error: unknown): ReplyError {
  if (error instanceof ReplyError) return error
  throw error
}

interface OpenArray {
  readonly count: number
  readonly items: (Reply | ReplyError)[]
}

interface PendingReply {
  resolve(reply: Reply): void
  reject(error: Error): void
}

export interface Login {
  /** CA certificates in PEM. Defaults to the CAs that Node.js trusts. */
  readonly ca?: string
  /** Another host that the certificate may name instead of that of the URL. */
  readonly alias?: string
  readonly username?: string
  readonly password?: string
}

/** The name or IP address in a URL, without brackets. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, '')
}

/** A pipelined RESP2 connection. It does not reconnect: when it breaks, all pending and later commands fail. */
export class RespConnection {
  readonly #socket: Socket
  readonly #pending: PendingReply[] = []
  readonly #writer = new RespWriter()
  #ended: Error | null = null
  /** Unparsed input, its size, and the size needed before parsing can continue. */
  #chunks: Buffer[] = []
  #size = 0
  #needed = 1
  #open: OpenArray[] = []

  private constructor(socket: Socket) {
    this.#socket = socket
    socket.on('data', (chunk: Buffer) => this.#onData(chunk))
    socket.on('close', () => this.#end(new Error('connection closed')))
    // While a reply is owed, a write would restart the silence timeout, or fall between `MULTI` and `EXEC`.
    const pings = setInterval(() => {
      if (this.#pending.length === 0) this.ask(['PING']).catch(() => {})
    }, PING_INTERVAL_MS).unref()
    socket.on('close', () => clearInterval(pings))
  }

  /** Rejects if the server is unreachable or authentication fails. Credentials in the URL take precedence. */
  static async open(url: URL, { ca, alias, username, password }: Login): Promise<RespConnection> {
    const host = hostOf(url)
    const where = { host, port: Number(url.port || 6379) }
    const isSecure = url.protocol === 'rediss:'
    const tls = { ...where, ...(ca !== undefined && { ca }), ...(isIP(host) === 0 && { servername: host }) }
    const check = (_: string, certificate: PeerCertificate) => {
      const error = checkServerIdentity(host, certificate)
      return alias !== undefined && checkServerIdentity(alias, certificate) === undefined ? undefined : error
    }
    const socket = isSecure ? connectTls({ ...tls, checkServerIdentity: check }) : connect(where)
    socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error(`no response within ${CONNECT_MS / 1000} s`)))
    await once(socket, isSecure ? 'secureConnect' : 'connect')
    socket.removeAllListeners('timeout').setTimeout(SILENCE_MS).setNoDelay(true)
    const connection = new RespConnection(socket)
    socket.on('timeout', () => {
      if (connection.#pending.length > 0) socket.destroy(new Error(`no response within ${SILENCE_MS / 1000} s`))
    })
    socket.on('error', (error) => connection.#end(error))
    try {
      let name = decodeURIComponent(url.username) || (url.password === '' ? username : undefined)
      let secret = decodeURIComponent(url.password) || password
      // As for redis-cli, redis://PASSWORD@HOST is a login, unless the password comes from elsewhere.
      if (secret === undefined && url.username !== '') [name, secret] = [username, name]
      if (secret !== undefined) await connection.ask(['AUTH', ...(name ? [name] : []), secret])
      return connection
    } catch (error) {
      connection.close()
      throw error
    }
  }

  /**
   * Rejects with a {@link ReplyError} if the command, or any command of a transaction, fails. Send all commands of a
   * transaction without waiting for a reply.
   */
  readonly ask = (line: Line): Promise<Reply> =>
    new Promise((resolve, reject) => {
      if (this.#ended !== null) return reject(this.#ended)
      this.#pending.push({ resolve, reject })
      // The commands of one turn of the event loop share a system call.
      if (this.#writer.length === 0) process.nextTick(() => this.#socket.write(this.#writer.take()))
      this.#writer.array(line.length)
      for (const arg of line) {
        if (typeof arg === 'string') this.#writer.text(arg)
        else this.#writer.bytes(arg)
      }
      if (this.#writer.length > MAX_GATHERED_BYTES) this.#socket.write(this.#writer.take())
    })

  get bytesWritten(): number {
    return this.#socket.bytesWritten
  }

  close(): void {
    this.#socket.destroy()
  }

  #end(error: Error): void {
    this.#ended ??= error
    for (const { reject } of this.#pending.splice(0)) reject(this.#ended)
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

  /** Parses one string, integer or array header. Returns the offset of the next one, or 0 if it is incomplete. */
  #read(bytes: Buffer, at: number): number {
    let lineEnd = at
    while (lineEnd + 1 < bytes.length && (bytes[lineEnd] !== CR || bytes[lineEnd + 1] !== LF)) lineEnd++
    this.#needed = bytes.length - at + 1
    const next = lineEnd + NEWLINE_BYTES
    if (next > bytes.length) return 0
    const [type, text] = [String.fromCharCode(bytes[at] as number), latin1(bytes, at + 1, lineEnd)]
    if (type === '+') this.#found(bytes.subarray(at + 1, lineEnd))
    else if (type === '-') this.#found(new ReplyError(bytes.toString('utf8', at + 1, lineEnd)))
    else if (type === ':') this.#found(Number(text))
    else if (type !== '$' && type !== '*') this.#socket.destroy(new Error('invalid RESP reply: not a Redis server'))
    else if (Number(text) < 0) this.#found(null)
    else if (type === '*') {
      this.#open.push({ count: Number(text), items: [] })
      this.#endArray()
    } else {
      const end = next + Number(text)
      this.#needed = end + NEWLINE_BYTES - at
      if (bytes.length - at < this.#needed) return 0
      this.#found(bytes.subarray(next, end))
      return end + NEWLINE_BYTES
    }
    return next
  }

  #found(reply: Reply | ReplyError): void {
    const array = this.#open.at(-1)
    if (array !== undefined) {
      array.items.push(reply)
      return this.#endArray()
    }
    const pending = this.#pending.shift()
    if (reply instanceof ReplyError) pending?.reject(reply)
    else pending?.resolve(reply)
  }

  /** Closes the innermost array if it is complete. */
  #endArray(): void {
    const { count, items } = this.#open.at(-1) as OpenArray
    if (items.length < count) return
    this.#open.pop()
    this.#found(items.find((item) => item instanceof ReplyError) ?? (items as Reply[]))
  }
}
