import { type ClientHttp2Session, connect } from 'node:http2'
import { join } from 'node:path'
import { freePortRange } from '../../../src/cli/base/ports.ts'
import { ETCD } from '../../harness/result.ts'
import { endServers, eventually, IDS, type PeerSystem, pidsOf, randomKey, startServers } from './server.ts'

type Workload = 'writes' | 'reads'

const HEADERS = {
  ':method': 'POST',
  'content-type': 'application/grpc',
  te: 'trailers',
}
const PUT = '/etcdserverpb.KV/Put'
const RANGE = '/etcdserverpb.KV/Range'
/** Field 7 of a `RangeRequest`, set to true. */
const SERIALIZABLE = '\x38\x01'
const VALUE = 'vvvvvvvv'
const MAINTENANCE_MS = 5000

/** etcd, accessed over gRPC. Its puts are always durable on a majority. */
export const etcd: PeerSystem = {
  needs: { program: ETCD, package: 'etcd-server' },
  async start(folder) {
    const port = await freePortRange(2 * IDS.length)
    const at = IDS.map((id) => `127.0.0.1:${port + id}`)
    const members = IDS.map((id) => `127.0.0.1:${port + IDS.length + id}`)
    const servers = startServers(
      ETCD,
      at.map((client, id) =>
        etcdArgs(id, { data: join(folder, String(id)), client, peer: members[id] as string, members }),
      ),
    )
    const clients = at.map((address) => new EtcdClient(`http://${address}`))
    for (const client of clients) await client.ready()
    for (const client of clients) client.close()
    return { at, pids: pidsOf(servers), end: () => endServers(servers) }
  },
}

/** The data directory of a member, and addresses as `HOST:PORT`. */
interface Member {
  readonly data: string
  /** Where the member listens for clients. */
  readonly client: string
  /** Where the member listens for its peers. */
  readonly peer: string
  /** Where the peers reach each member. */
  readonly members: readonly string[]
}

export function etcdArgs(id: number, { data, client, peer, members }: Member): string[] {
  const cluster = members.map((address, i) => `m${i}=http://${address}`).join(',')
  return [
    ...['--name', `m${id}`, '--data-dir', data, '--initial-cluster', cluster, '--log-level', 'error'],
    // etcd keeps every version of a key, so large values would fill its default quota of 2 GiB.
    `--quota-backend-bytes=${8 * 2 ** 30}`,
    ...['--listen-peer-urls', `http://${peer}`, '--initial-advertise-peer-urls', `http://${members[id]}`],
    ...['--listen-client-urls', `http://${client}`, '--advertise-client-urls', `http://${client}`],
  ]
}

interface Status {
  readonly header: { readonly member_id: string }
  readonly leader?: string
}

/** Transfers the leadership to the member with this index, and resolves when all members report it as the leader. */
export async function moveLeader(urls: readonly string[], index: number): Promise<void> {
  const attempt = async () => {
    const statuses = (await Promise.all(urls.map((url) => maintain(url, 'status', {})))) as Status[]
    const targetID = statuses[index]?.header.member_id
    if (statuses.every(({ leader }) => leader === targetID)) return true
    const url = urls[statuses.findIndex(({ header, leader }) => leader === header.member_id)]
    if (url !== undefined) await maintain(url, 'transfer-leadership', { targetID })
    return null
  }
  await eventually('the leadership transfer of etcd', () => attempt().catch(() => null))
}

/** Calls the maintenance service through the JSON gateway. */
async function maintain(url: string, method: string, request: object): Promise<unknown> {
  const options = { method: 'POST', body: JSON.stringify(request), signal: AbortSignal.timeout(MAINTENANCE_MS) }
  const response = await fetch(`${url}/v3/maintenance/${method}`, options)
  if (!response.ok) throw new Error(`etcd responded with status ${response.status}: ${await response.text()}`)
  return response.json()
}

export class EtcdClient {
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
      return this.request('writes', randomKey()).catch(() => null)
    })
  }

  #open(): ClientHttp2Session {
    return connect(this.#url).on('error', () => {})
  }

  /** Puts or reads the key. A serializable read is local. Rejects unless the request succeeds. */
  request(work: Workload | 'serializable reads', key: string, value = VALUE): Promise<true> {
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
      stream.end(work === 'writes' ? frameOf([key, value]) : frameOf([key], work === 'reads' ? '' : SERIALIZABLE))
    })
  }
}

/** A frame of gRPC with fields 1, 2, …, each below 16 KiB: a key, or a key and a value. `rest` is encoded. */
function frameOf(fields: readonly string[], rest = ''): Buffer {
  const varint = (n: number) => (n < 128 ? [n] : [(n & 127) | 128, n >> 7])
  const parts = fields.map((text, i) => String.fromCharCode(((i + 1) << 3) | 2, ...varint(text.length)) + text)
  const message = Buffer.from(parts.join('') + rest, 'latin1')
  const head = Buffer.alloc(5)
  head.writeUInt32BE(message.length, 1)
  return Buffer.concat([head, message])
}
