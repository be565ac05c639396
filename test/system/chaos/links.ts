import { TcpProxy } from '../../support/tcp-proxy.ts'

/** The links of a cluster, each through a proxy of its own: each direction can be cut, delayed or broken separately. */
export class Links {
  readonly #proxies = new Map<string, TcpProxy>()

  /** For `LiveOptions.via`. */
  readonly via = async (from: number, to: number, port: number): Promise<number> => {
    const proxy = await TcpProxy.open(port)
    this.#proxies.set(`${from}>${to}`, proxy)
    return proxy.port
  }

  /** Messages go nowhere, and neither side notices. */
  cut(from: number, to: number): void {
    this.#proxies.get(`${from}>${to}`)?.shut()
  }

  /** All links of a replica, in both directions. */
  of(id: number): TcpProxy[] {
    return [...this.#proxies].flatMap(([name, proxy]) => (name.split('>').includes(`${id}`) ? [proxy] : []))
  }

  /** Removes all cuts and delays. */
  heal(): void {
    for (const proxy of this.#proxies.values()) {
      proxy.delayMs = 0
      proxy.reopen()
    }
  }

  async close(): Promise<void> {
    await Promise.all([...this.#proxies.values()].map((proxy) => proxy.close()))
  }
}
