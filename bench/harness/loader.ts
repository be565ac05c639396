import { once } from 'node:events'
import { connect, type Socket } from 'node:net'

/** Encodes `depth` commands `SET`, for the keys `ID/FIRST` and the following ones. */
export function pipelineOf(id: number, first: number, depth: number, valueBytes: number): Buffer {
  const value = `$${valueBytes}\r\n${'x'.repeat(valueBytes)}\r\n`
  const set = (key: string) => `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n${value}`
  return Buffer.from(Array.from({ length: depth }, (_, at) => set(`${id}/${first + at}`)).join(''), 'latin1')
}

/** A Redis connection that sends a pipeline of writes, and awaits its replies. */
export class Loader {
  /** The replies so far, and the successes among them. */
  replies = 0
  stored = 0
  readonly #socket: Socket

  private constructor(port: number) {
    const socket = connect(port, '127.0.0.1').setNoDelay().setEncoding('latin1')
    this.#socket = socket
    socket.on('end', () => socket.destroy(new Error('the replica has closed the connection')))
    socket.on('data', (text: string) => {
      this.replies += text.split('\n').length - 1
      if (text.startsWith('-')) console.error(text.slice(1, text.indexOf('\r')))
      this.stored += text.split('+').length - 1
    })
  }

  static async open(port: number): Promise<Loader> {
    const loader = new Loader(port)
    await once(loader.#socket, 'connect')
    return loader
  }

  /** Sends a pipeline of this many commands, and resolves when all have their replies. */
  async send(pipeline: Buffer, depth: number): Promise<void> {
    const replies = this.replies + depth
    this.#socket.write(pipeline)
    while (this.replies < replies) await once(this.#socket, 'data')
  }

  close(): void {
    this.#socket.destroy()
  }
}
