/**
 * A replica of functions over JSON: `replica.ts RELEASE`, and the command line of `epaxos replica`, as far as it needs
 * that. Release 2 has one function more.
 */
import { parseArgs } from 'node:util'
import { Replica, serveClients } from '../../../../src/index.ts'
import { RELEASES } from './bank.ts'

const text = { type: 'string', default: '' } as const
const options = { id: text, peers: text, data: text, client: text }
const { values, positionals } = parseArgs({ options, strict: false, allowPositionals: true })
const { id, peers, data, client } = values as Record<keyof typeof options, string>
const replica = await Replica.open({
  id: Number(id),
  peers: peers.split(','),
  data,
  machine: RELEASES[positionals[0] === '2' ? 1 : 0],
  onFailure: (error) => {
    throw error
  },
})
const [host = '', port] = client.split(':')
await serveClients(replica, { host, port: Number(port) })
