import { type ClientHttp2Session, connect } from 'node:http2'
import { join } from 'node:path'
import { freePortRange } from '../../src/cli/ports.ts'
import {
  type Client,
  endServers,
  eventually,
  IDS,
  measureClients,
  type PeerSystem,
  pidsOf,
  randomKey,
  startServers,
  type Workload,
} from './server.ts'

const HEADERS = {
  ':method': 'POST',
  'content-type': 'application/grpc',
  te: 'trailers',
}
const PUT = '/etcdserverpb.KV/Put'
const RANGE = '/etcdserverpb.KV/Range'
const VALUE = 'vvvvvvvv'

/** etcd, accessed over gRPC. Its puts are always durable on a majority. */
export const etcd: PeerSystem = {
  needs: { program: 'etcd', package: 'etcd-server' },
  durabilities: ['fsync'],
  work: ['writes', 'reads'],
  async start(folder) {
    const port = await freePortRange(2 * IDS.length)
    const client = (id: number) => `http://127.0.0.1:${port + id}`
    const peer = (id: number) => `http://127.0.0.1:${port + IDS.length + id}`
    const members = IDS.map((id) => `m${id}=${peer(id)}`).join(',')
    const servers = startServers(
      'etcd',
      IDS.map((id) => [
        ...['--name', `m${id}`, '--data-dir', join(folder, String(id)), '--initial-cluster', members],
        ...['--listen-peer-urls', peer(id), '--initial-advertise-peer-urls', peer(id)],
        ...['--listen-client-urls', client(id), '--advertise-client-urls', client(id), '--log-level', 'error'],
      ]),
    )
    const clients = IDS.map((id) => new EtcdClient(client(id)))
    for (const client of clients) await client.ready()
    const end = async () => {
      for (const client of clients) client.close()
      await endServers(servers)
    }
    return {
      at: IDS.map((id) => `127.0.0.1:${port + id}`),
      measure: (work, inFlight, span) => {
        const groups = new Array<number>(inFlight).fill(1)
        return measureClients(clients, pidsOf(servers), { work, groups, ...span })
      },
      end,
    }
  },
}

class EtcdClient implements Client {
  readonly #url: string
  #session: ClientHttp2Session

  constructor(url: string) {
    this.#url = url
    this.#session = this.#open()
  }

  close(): void {
    this.#session.destroy()
  }

  async ready(): Promise<void> {
    await eventually('a put at etcd', () => {
      if (this.#session.destroyed) this.#session = this.#open()
      return this.ask('writes').catch(() => null)
    })
  }

  #open(): ClientHttp2Session {
    return connect(this.#url).on('error', () => {})
  }

  /** Rejects unless the request succeeds. */
  ask(work: Workload): Promise<true> {
    return new Promise((resolve, reject) => {
      const stream = this.#session.request({ ...HEADERS, ':path': work === 'writes' ? PUT : RANGE })
      let status: unknown
      stream.on('trailers', (trailers) => {
        status = trailers['grpc-status']
      })
      stream.on('error', reject)
      stream.on('close', () =>
        status === '0' ? resolve(true) : reject(new Error(`etcd responded with status ${status}`)),
      )
      stream.resume()
      stream.end(work === 'writes' ? frameOf(randomKey(), VALUE) : frameOf(randomKey()))
    })
  }
}

/** A frame of gRPC with fields 1, 2, …, each below 128 bytes: a key, or a key and a value. */
function frameOf(...fields: string[]): Buffer {
  const parts = fields.map((text, i) => String.fromCharCode(((i + 1) << 3) | 2, text.length) + text)
  const message = Buffer.from(parts.join(''), 'latin1')
  const head = Buffer.alloc(5)
  head.writeUInt32BE(message.length, 1)
  return Buffer.concat([head, message])
}
