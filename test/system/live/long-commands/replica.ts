/**
 * A replica of a `SlowStore`: `replica.ts WORK_MS TAKES_MS`, and the command line of `epaxos replica`, as far as it
 * needs that. Long commands sleep, so their duration does not depend on the load of the machine.
 */
import { parseArgs } from 'node:util'
import { Replica, serveClients, serveRedis } from '../../../../src/index.ts'
import { SlowStore } from '../../../support/store/slow-store.ts'

const text = { type: 'string', default: '' } as const
const options = { id: text, peers: text, data: text, client: text, redis: text }
const { values, positionals } = parseArgs({ options, strict: false, allowPositionals: true })
const { id, peers, data, client, redis } = values as Record<keyof typeof options, string>
const [workMs = 0, takesMs = 0] = positionals.map(Number)
const replica = await Replica.open({
  id: Number(id),
  peers: peers.split(','),
  data,
  machine: new SlowStore(workMs, () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, takesMs)),
  onFailure: (error) => {
    throw error
  },
})
const addressOf = (address: string) => ({ host: '127.0.0.1', port: Number(address.split(':')[1]) })
await serveClients(replica, addressOf(client))
await serveRedis(replica, addressOf(redis))
