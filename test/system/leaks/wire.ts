import { connect, type Socket } from 'node:net'
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls'
import { HANG_MS } from '../../support/until.ts'

const contexts = new Map<string, SecureContext>()

/** A connection on loopback that exchanges text, without the polls and the pools of other clients. */
export class Wire {
  readonly #tcp: Socket
  readonly #socket: Socket
  #received = ''
  #wake: () => void = () => {}

  /** @param ca the CA of the server; null without TLS */
  constructor(port: number, ca: string | null) {
    const host = '127.0.0.1'
    this.#tcp = connect({ host, port, noDelay: true }).on('error', () => {})
    if (ca !== null && !contexts.has(ca)) contexts.set(ca, createSecureContext({ ca }))
    this.#socket = ca === null ? this.#tcp : connectTls({ socket: this.#tcp, host, secureContext: contexts.get(ca) })
    this.#socket.setEncoding('latin1').setTimeout(HANG_MS, () => this.#socket.destroy())
    this.#socket.on('error', () => {}).on('close', () => this.#wake())
    this.#socket.on('data', (text) => {
      this.#received += text
      this.#wake()
    })
  }

  /** Resolves when the text has left this process. */
  send(text: string): Promise<void> {
    return new Promise((resolve) => this.#socket.write(text, 'latin1', () => resolve()))
  }

  /** Sends the text, and resolves with all that has arrived once it matches. Rejects if the connection closes first. */
  async ask(text: string, expected: RegExp): Promise<string> {
    if (text !== '') void this.send(text)
    await this.#until(() => expected.test(this.#received))
    const received = this.#received
    this.#received = ''
    if (!expected.test(received)) throw new Error(`expected ${expected}, got ${JSON.stringify(received.slice(0, 400))}`)
    return received
  }

  /** Resolves with all that has arrived, once the server has closed the connection. */
  async closed(): Promise<string> {
    await this.#until(() => false)
    return this.#received
  }

  /** Closes the connection in order, and waits for the server to do so too. */
  async end(): Promise<void> {
    this.#socket.end()
    await this.closed()
  }

  reset(): void {
    // After the server's end, the socket ends too. A reset then fails, and its handle keeps Node from ever exiting.
    if (!this.#socket.writableEnded) this.#tcp.resetAndDestroy()
    this.#socket.destroy()
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition() && !this.#socket.destroyed) await new Promise<void>((resolve) => (this.#wake = resolve))
  }
}
