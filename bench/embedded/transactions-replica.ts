/**
 * A replica of transactions.bench.ts. Its argument is a {@link ReplicaSettings} as JSON. It sends its parent a message
 * when it is ready, and responds to each message with a {@link Usage}.
 */
import { pathToFileURL } from 'node:url'
import type { JsonCommands, Tx } from '../../src/index.ts'

export interface ReplicaSettings {
  /** The `dist/index.js` of a build. */
  readonly entry: string
  readonly hasTransactions: boolean
  readonly id: number
  readonly peers: readonly string[]
  /** Null for a cluster in memory. */
  readonly data: string | null
  readonly clientPort: number
  readonly redisPort: number
}

export interface Usage {
  readonly cpuMicros: number
  readonly pendingTimers: number
}

interface Account {
  readonly balance: number
  readonly transfers: number
}

const settings: ReplicaSettings = JSON.parse(process.argv[2] as string)
const epaxos: typeof import('../../src/index.ts') = await import(pathToFileURL(settings.entry).href)

const keys = (from: string, to: string) => [from, to]

function changed({ balance, transfers }: Account = { balance: 0, transfers: 0 }, by: number): Account {
  return { balance: balance + by, transfers: transfers + 1 }
}

function update(tx: Tx, from: string, to: string, amount: number): number {
  tx.put(from, changed(tx.get(from), -amount))
  tx.put(to, changed(tx.get(to), amount))
  return amount
}

const older: JsonCommands = {
  run: {
    keys,
    run: ([from, to]: Account[], _from: string, _to: string, amount: number) => ({
      values: [changed(from, -amount), changed(to, amount)],
      result: amount,
    }),
  },
}

const newer: JsonCommands = {
  update: { keys, update },
  logged: {
    keys,
    update(tx: Tx, from: string, to: string, amount: number, id: number) {
      tx.append(`log${from}`, { id, amount: -amount })
      tx.append(`log${to}`, { id, amount })
      tx.put(`done${from}${id}`, amount, { ttlMs: 3_600_000 })
      return update(tx, from, to, amount)
    },
  },
  later: {
    keys: (key: string) => [key],
    update: (tx: Tx, key: string, atMs: number, command = 'count') => tx.schedule(key, atMs, command, key),
  },
  stamp: { keys: (key: string) => [key], update: (tx: Tx, key: string) => tx.put(key, epaxos.agreedTime()) },
  count: { keys: (key: string) => [key], update: (tx: Tx, key: string) => tx.put(key, (tx.get(key) ?? 0) + 1) },
}

const { id, peers, data, clientPort, redisPort, hasTransactions } = settings
const machine = epaxos.jsonMachine(hasTransactions ? { ...older, ...newer } : older)
const storage = data === null ? ({ durability: 'memory' } as const) : { data }
const replica = await epaxos.Replica.open({ id, peers, machine, ...storage })
await epaxos.serveClients(replica, { host: '127.0.0.1', port: clientPort })
await epaxos.serveRedis(replica, { host: '127.0.0.1', port: redisPort })
process.on('disconnect', () => process.exit())
process.on('message', () => {
  const { user, system } = process.cpuUsage()
  process.send?.({ cpuMicros: user + system, pendingTimers: replica.metrics().pendingTimers } satisfies Usage)
})
await replica.ready()
process.send?.('ready')
