import { type Client, type ConnectOptions, connect } from '../../../src/client/index.ts'
import { HANG_MS } from '../../support/until.ts'
import { Wire } from './wire.ts'

export const SECRET = 'the secret of the cluster'

type Port = 'peer' | 'client' | 'redis'

/** The ports of each kind, by replica. */
export type PortNumbers = Readonly<Record<Port, readonly number[]>>

/** The ways to reach the replicas of a cluster on loopback. */
export class Ports {
  readonly #ports: PortNumbers
  readonly #ca: string | null

  /** @param ca the CA of the cluster; null without TLS */
  constructor(ports: PortNumbers, ca: string | null) {
    this.#ports = ports
    this.#ca = ca
  }

  /** Opens a connection, with TLS if the cluster has it, unless `isPlain`. */
  wire(port: Port, id: number, isPlain = false): Wire {
    return new Wire(this.#ports[port][id] as number, isPlain ? null : this.#ca)
  }

  /** Connects the client library, and closes it after its use. */
  async withClient(id: number, options: ConnectOptions, use: (client: Client) => Promise<void>): Promise<void> {
    const url = `${this.#ca === null ? 'ws' : 'wss'}://127.0.0.1:${this.#ports.client[id]}`
    const patient = { openTimeoutMs: HANG_MS, silenceMs: HANG_MS, requestTimeoutMs: HANG_MS }
    const tls = this.#ca === null ? {} : { tls: { ca: this.#ca } }
    const client = await connect(url, { learn: false, ...patient, ...tls, ...options })
    await use(client).finally(() => client.close())
  }
}
