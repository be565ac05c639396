/**
 * An application that embeds a replica, with commands of its own. Its arguments are the entry point of a build, the
 * version of the state machine, the format of its directory, and the command line that `LiveCluster` gives to `epaxos`.
 */
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import type { JournalKind } from '../../../src/consensus/storage/journal.ts'
import { STEP_COMMANDS } from '../../store/transaction-steps.ts'

const text = { type: 'string' } as const
const { values, positionals } = parseArgs({
  options: { peers: text, client: text, redis: text, data: text },
  strict: false,
})
const { peers, client, redis, data } = values as Record<'peers' | 'client' | 'redis' | 'data', string>
const [entry, version, format] = positionals as [string, string, string]
const epaxos: typeof import('../../../src/index.ts') = await import(pathToFileURL(entry).href)

const charge = {
  keys: (account: string) => [account],
  run: ([credits = 1000]: (number | undefined)[]) => {
    const left = credits - (epaxos.machineVersion() < 1 ? 10 : 15)
    return { values: [left], result: left }
  },
}

const commands = { charge, ...(Number(format) >= 17 && STEP_COMMANDS) }
const journal = process.env.EPAXOS_JOURNAL as JournalKind | undefined
const replica = await epaxos.Replica.open({
  id: 0,
  peers: [peers],
  // After a change of epoch, the directory keeps the address that it was written with.
  listen: peers,
  data,
  machine: new epaxos.KeyValueStore({ commands, version: Number(version) }),
  ...(journal !== undefined && { journal }),
})
const addressOf = (address: string) => ({ host: '127.0.0.1', port: Number(address.split(':')[1]) })
const servers = [
  await epaxos.serveRedis(replica, addressOf(redis)),
  await epaxos.serveClients(replica, addressOf(client)),
]
process.once('SIGTERM', async () => {
  for (const part of [...servers, replica]) await part.close()
})
