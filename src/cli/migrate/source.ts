import { HASH_SLOTS, hashSlotOf, type SlotRange } from '../../store/encoding/hash-slots.ts'
import { type Ask, hostOf, type Login, type Reply, ReplyError } from './connection.ts'
import { Server, type ServerInfo } from './server.ts'

/** How a cluster with one database, and a server with fewer databases, refuse `SELECT`. Valkey 9 can have several. */
const NO_DATABASE = /not allowed in cluster mode|DB index is out of range/

/** Consecutive hash slots of a Redis Cluster, and the primary that serves them. */
interface OwnedRange extends SlotRange {
  readonly host: string
  readonly port: number
  /** The node ID of the primary. */
  readonly id: string
}

/** A server that holds a part of the keys, and its `INFO` at the start of the run. */
interface Shard {
  readonly server: Server
  readonly info: ServerInfo
}

/**
 * The side that is read: one server, or all primaries of a Redis Cluster. A migration deletes what the source lacks
 * and reports success if nothing differs, so the source must be complete from the first key to the last.
 */
export class Source {
  /** By node ID; a single server has the empty one. */
  readonly #shards = new Map<string, Shard>()
  /** Every connection that was opened. */
  readonly #servers: Server[] = []
  /** Null for a single server. */
  #slots: readonly OwnedRange[] | null = null

  /** Connects to the server of the URL, and to the rest of its cluster. Rejects if the source is not complete. */
  async connect(url: URL, login: Login): Promise<void> {
    const first = await this.#open(url, login)
    const slots = first.info.isClusterNode ? await slotsOf(first.server) : null
    // Any replica of the only shard has all keys, whereas the address in its map may lead elsewhere from here.
    if (slots === null || (first.info.isEpaxos && slots.length === 1)) this.#shards.set('', first)
    else {
      this.#slots = slots
      // Hosted clusters announce IP addresses, while all their nodes have a certificate for the public name.
      const ofNodes = { ...login, alias: hostOf(url) }
      for (const { id, host, port } of this.#slots) {
        if (!this.#shards.has(id)) this.#shards.set(id, await this.#open(withAddress(url, host, port), ofNodes))
      }
    }
    await this.verify()
  }

  /** The servers among which the keys are divided. */
  get shards(): readonly Shard[] {
    return [...this.#shards.values()]
  }

  /** The databases that had keys at the start, ascending. */
  get databases(): readonly number[] {
    return [...new Set(this.shards.flatMap(({ info }) => info.databases ?? []))].sort((a, b) => a - b)
  }

  /** Selects a database at all servers. Resolves with false if the source has no such database. */
  async select(database: number): Promise<boolean> {
    if (database > 0 && this.shards.some(({ info }) => info.ignoresSelect)) return false
    try {
      await Promise.all(this.shards.map(({ server }) => server.ask(['SELECT', String(database)])))
      return true
    } catch (error) {
      const hasKeys = this.databases.includes(database)
      if (!hasKeys && error instanceof ReplyError && NO_DATABASE.test(error.message)) return false
      throw error
    }
  }

  /** The server that has the key, if any has it. */
  ownerOf(key: Buffer): Ask {
    if (this.#slots === null) return (this.shards[0] as Shard).server.ask
    const slot = hashSlotOf(key)
    const { id } = this.#slots.find(({ last }) => slot <= last) as OwnedRange
    return (this.#shards.get(id) as Shard).server.ask
  }

  /** Rejects unless the source is still complete, and still the one to which {@link connect} connected. */
  async verify(): Promise<void> {
    await Promise.all([...this.#shards].map(([id, shard]) => this.#verifyShard(id, shard)))
  }

  close(): void {
    for (const server of this.#servers) server.close()
  }

  async #open(url: URL, login: Login): Promise<Shard> {
    const server = await Server.open(url, login)
    this.#servers.push(server)
    const info = await server.survey()
    if (info.databases === null) throw new Error(`${server.name} does not show all its keys to this user`)
    return { server, info }
  }

  async #verifyShard(id: string, { server, info }: Shard): Promise<void> {
    if ((await server.inspect()).replicationId !== info.replicationId) {
      throw new Error(`${server.name} has a new replication ID, so its data may have been replaced: run it again`)
    }
    if (this.#slots === null) return
    const [myself = ''] = /^\S+ \S+ myself.*/m.exec(String(await server.ask(['CLUSTER', 'NODES']))) ?? []
    if (!myself.startsWith(id)) throw new Error(`${server.name} is not the node ${id} that announces this address`)
    // A node lists the slots that it migrates or imports in brackets, on its own line.
    if (myself.includes(' [')) throw new Error(`${server.name} is moving slots: run it again after the resharding`)
    if (ownersOf(await slotsOf(server)) !== ownersOf(this.#slots)) {
      throw new Error(`the slots of the Redis Cluster have moved, according to ${server.name}: run it again`)
    }
  }
}

/** The slot ranges that a node knows, ascending. Rejects unless they cover all slots. */
async function slotsOf(server: Server): Promise<OwnedRange[]> {
  const reply = (await server.ask(['CLUSTER', 'SLOTS'])) as [number, number, [Reply, number, Reply]][]
  const ranges = reply.map(([first, last, [host, port, id]]) => {
    return { first, last, host: String(host ?? ''), port, id: String(id) }
  })
  const count = ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0)
  if (count !== HASH_SLOTS)
    throw new Error(`the Redis Cluster of ${server.name} serves only ${count} of ${HASH_SLOTS} slots`)
  return ranges.sort((a, b) => a.first - b.first)
}

function ownersOf(ranges: readonly OwnedRange[]): string {
  return ranges.map(({ last, id }) => `${last} ${id}`).join()
}

/** The URL with another address, and the same login. A node that announces no host has that of the URL. */
function withAddress(url: URL, host: string, port: number): URL {
  const other = new URL(url)
  if (host !== '') other.hostname = host.includes(':') ? `[${host}]` : host
  other.port = String(port)
  return other
}
