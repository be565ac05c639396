import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { chromium, FLAGS } from './chromium.ts'

type DevToolsResponse = Record<string, unknown> & { readonly result?: { readonly value?: unknown } }

/** Pages may need this long to start on a busy machine. */
const START_MS = 30_000

/** A headless Chromium that opens any page and inspects it from outside, so the page is exactly what users get. */
export class Browser {
  readonly #process: ChildProcess
  readonly #profile: string
  #socket!: WebSocket
  #asked = 0
  readonly #open = new Map<number, (response: DevToolsResponse) => void>()
  /** The page's console output and uncaught errors. */
  readonly said: string[] = []

  static async start(): Promise<Browser> {
    const profile = await mkdtemp(join(tmpdir(), 'epaxos-chromium-'))
    const browser = new Browser(profile)
    try {
      await browser.#connect()
      return browser
    } catch (error) {
      await browser.close()
      throw error
    }
  }

  private constructor(profile: string) {
    this.#profile = profile
    const options = [...FLAGS, `user-data-dir=${profile}`, 'remote-debugging-port=0'].map((flag) => `--${flag}`)
    // It gets its own process group, so that all browser processes can be killed.
    this.#process = spawn(chromium, [...options, 'about:blank'], { stdio: 'ignore', detached: true })
  }

  async #connect(): Promise<void> {
    const port = await this.#port()
    const response = await fetch(`http://127.0.0.1:${port}/json/list`)
    const pages = (await response.json()) as { readonly type: string; readonly webSocketDebuggerUrl: string }[]
    const url = pages.find(({ type }) => type === 'page')?.webSocketDebuggerUrl as string
    this.#socket = new WebSocket(url)
    await new Promise((resolve, reject) => this.#socket.once('open', resolve).once('error', reject))
    this.#socket.on('message', (data) => this.#onMessage(JSON.parse(String(data))))
    for (const domain of ['Page', 'Runtime', 'Log']) await this.ask(`${domain}.enable`)
  }

  /** Reads the DevTools port, which Chromium writes to its profile directory. */
  async #port(): Promise<string> {
    for (let waitedMs = 0; waitedMs < START_MS; waitedMs += 50) {
      const text = await readFile(join(this.#profile, 'DevToolsActivePort'), 'utf8').catch(() => '')
      if (text.includes('\n')) return text.split('\n')[0] as string
      await pause(50)
    }
    throw new Error(`${chromium} does not start`)
  }

  #onMessage({
    id,
    method,
    params,
    result,
  }: {
    id?: number
    method?: string
    params?: unknown
    result?: DevToolsResponse
  }): void {
    if (method === 'Runtime.exceptionThrown' || method === 'Log.entryAdded') this.said.push(JSON.stringify(params))
    if (id === undefined) return
    this.#open.get(id)?.(result ?? {})
    this.#open.delete(id)
  }

  /** A call of the DevTools protocol. */
  ask(method: string, params: object = {}): Promise<DevToolsResponse> {
    const id = ++this.#asked
    this.#socket.send(JSON.stringify({ id, method, params }))
    return new Promise((resolve) => this.#open.set(id, resolve))
  }

  async go(url: string): Promise<void> {
    await this.ask('Page.navigate', { url })
  }

  /** Gives the page another width, in px, and colour scheme: `light` or `dark`. Below 500 px it is a phone. */
  async show(width: number, scheme: string): Promise<void> {
    const size = { width, height: 900, deviceScaleFactor: 1, mobile: width < 500 }
    await this.ask('Emulation.setDeviceMetricsOverride', size)
    await this.ask('Emulation.setEmulatedMedia', { features: [{ name: 'prefers-color-scheme', value: scheme }] })
  }

  /** The value of an expression in the page, which may be a promise. */
  async value(expression: string): Promise<unknown> {
    const response = await this.ask('Runtime.evaluate', { expression, awaitPromise: true, returnByValue: true })
    return response.result?.value
  }

  /** Waits until an expression in the page is true; on timeout, throws with the page's text. */
  async until(expression: string, limitMs = START_MS): Promise<void> {
    for (let waitedMs = 0; waitedMs < limitMs; waitedMs += 50) {
      if ((await this.value(expression)) === true) return
      await pause(50)
    }
    throw new Error(`never true: ${expression}; ${this.said} ${await this.value('document.body.innerText')}`)
  }

  async close(): Promise<void> {
    const { exitCode, signalCode, pid } = this.#process
    const ended = new Promise<void>((resolve) => this.#process.once('exit', () => resolve()))
    if (exitCode === null && signalCode === null && pid !== undefined) {
      process.kill(-pid, 'SIGKILL')
      await ended
    }
    await rm(this.#profile, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 })
  }
}
