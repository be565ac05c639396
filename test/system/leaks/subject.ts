/**
 * The process that the check for leaks measures: three replicas with all their ports, and none of their clients. The
 * replicas share a process, so that one collection serves all. `cluster.ts` starts it, and calls its actions.
 */
import { createSecretKey, randomBytes } from 'node:crypto'
import { appendFileSync, openSync, writeFileSync } from 'node:fs'
import { devNull } from 'node:os'
import { join } from 'node:path'
import { connect, KeyValueStore, Replica, type ReplicaOptions, serveClients, serveRedis } from '../../../src/index.ts'
import { Code, item, WRITES_KEY } from '../../../src/store/encoding/commands.ts'
import { until } from '../../support/until.ts'
import { COMMANDS } from './commands.ts'
import type { Sample } from './level.ts'
import { measure } from './measure.ts'

export interface Setup {
  readonly folder: string
  readonly replicas: readonly {
    readonly options: Omit<ReplicaOptions, 'machine'> & { readonly secret: string }
    readonly clientPort: number
    readonly redisPort: number
  }[]
}

const setup: Setup = JSON.parse(process.argv[2] as string)

async function open(id: number) {
  const { options, clientPort, redisPort } = setup.replicas[id] as Setup['replicas'][number]
  const machine = new KeyValueStore({ commands: COMMANDS })
  const replica = await Replica.open({
    ...options,
    machine,
    onFailure: (error) => {
      throw error
    },
  })
  const common = { host: '127.0.0.1', secret: options.secret }
  const http = await serveClients(replica, { ...common, port: clientPort })
  const redis = await serveRedis(replica, { ...common, port: redisPort })
  return { replica, machine, servers: [http, redis] }
}

const members = await Promise.all(setup.replicas.map((_, id) => open(id)))
const member = (id: number) => members[id] as (typeof members)[number]

/**
 * Replicas let the recent writes grow to 1 MiB, which is far above the tolerances. No `EXEC` is in flight during a
 * sample, so the command that trims them need not be ordered. Their own row checks that replicas propose it.
 */
function trimRecentWrites({ bookkeeping }: KeyValueStore): void {
  const prefix = BigUint64Array.from(bookkeeping.progress?.executed.vector ?? [], BigInt)
  const command = item(Code.forgetWrites, WRITES_KEY, new Uint8Array(prefix.buffer))
  bookkeeping.apply(command, 0, command.length)
}

/** What the canary has leaked. */
const kept: unknown[] = []

/** The file into which the canary leaks disk space. */
const CANARY_FILE = join(setup.folder, 'canary')

const PIECE = randomBytes(64 << 10)

const ACTIONS = {
  /** Resolves when all replicas are ready in the same epoch, and connected to each other. */
  async ready(): Promise<void> {
    const isReady = ({ replica }: (typeof members)[number]) =>
      replica.notReady === null &&
      replica.members().epoch === member(0).replica.members().epoch &&
      replica.members().members.every(({ up }) => up)
    await until(() => members.every(isReady), 'all replicas to be ready and connected')
  },

  async restart(id: number): Promise<void> {
    await member(id).replica.close()
    await Promise.all(member(id).servers.map((server) => server.close()))
    members[id] = await open(id)
  },

  async useInProcessClient(id: number): Promise<void> {
    const client = await connect(member(id).replica)
    await client.put('key', 'value')
    await client.close()
  },

  /** A follower loads the state, forwards a write, and leaves. */
  async useFollower(id: number): Promise<void> {
    const { options, clientPort } = setup.replicas[id] as Setup['replicas'][number]
    const { secret, followerSecret = '', requestTimeoutMs = 2000 } = options
    const follow = [`http://127.0.0.1:${clientPort}`]
    const machine = new KeyValueStore({ commands: COMMANDS })
    await using follower = await Replica.open({ follow, machine, secret, followerSecret, requestTimeoutMs })
    await follower.ready()
    await follower.delete('key')
  },

  /** The followers that the members know. */
  async followers(): Promise<number> {
    return members.reduce((sum, { replica }) => sum + replica.metrics().followers, 0)
  },

  /** The memory of the recent writes on the replica that has the most. */
  async recentBytes(): Promise<number> {
    return Math.max(...members.map(({ machine }) => machine.recent.bytes))
  },

  /** What the times of keys add to the checkpoints of all replicas, in bytes. */
  async timesBytes(): Promise<number> {
    for (const { machine } of members) trimRecentWrites(machine)
    return Buffer.concat(members.flatMap(({ machine }) => [...machine.bookkeeping.capture()])).length
  },

  /** Trims the journal of each replica by a checkpoint, and its recent writes, and measures after a collection. */
  async sample(): Promise<Sample> {
    await ACTIONS.ready()
    let state = 0
    for (const { replica, machine } of members) {
      trimRecentWrites(machine)
      const backup = await replica.backup()
      state = backup.bytes
      await backup.close()
    }
    return { ...(await measure(setup.folder)), state }
  },

  /** The canary: leaks so much of each measure. */
  async leak({ heap, buffers, native, state, descriptors, files, disk }: Sample): Promise<void> {
    kept.push(new Array(Math.ceil(heap / 8)).fill(0), new ArrayBuffer(buffers))
    // OpenSSL copies the key, and V8 does not know of the copy.
    for (let bytes = 0; bytes < native; bytes += PIECE.length) kept.push(createSecretKey(PIECE))
    await member(0).replica.put(`canary/${kept.length}`, new Uint8Array(state))
    for (let i = 0; i < descriptors; i++) openSync(devNull, 'r')
    for (let i = 0; i < files; i++) writeFileSync(`${CANARY_FILE}-${kept.length}-${i}`, '')
    for (let bytes = 0; bytes < disk; bytes += PIECE.length) appendFileSync(CANARY_FILE, PIECE)
  },
}

export type Actions = typeof ACTIONS

process.on('message', async ({ id, name, argument }: { id: number; name: keyof Actions; argument: never }) => {
  try {
    process.send?.({ id, result: await ACTIONS[name](argument) })
  } catch (error) {
    process.send?.({ id, error: (error as Error).stack })
  }
})
process.on('disconnect', () => process.exit())
process.send?.('listening')
