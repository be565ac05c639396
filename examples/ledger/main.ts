// One of the three replicas of a payments ledger. Run it in this folder, or in a copy in a project that has epaxos
// and "type": "module":
//
//   for id in 0 1 2; do node main.ts --id $id & done
//   node consumer.ts &
//
// Once all three are ready, call the commands of commands.ts at any of them:
//
//   curl -d '["ada", 100]' http://127.0.0.1:8000/call/open
//   curl -d '["bob", 100]' http://127.0.0.1:8000/call/open
//   curl -d '["ada", "rent", "bob", 30]' http://127.0.0.1:8001/call/transfer     (repeat it: it is applied once)
//   curl -d '["ada", "hotel", 50, 5000]' http://127.0.0.1:8002/call/hold         (released after 5 s)
//   curl -d '["ada", "bob"]' http://127.0.0.1:8000/call/balances
//   curl -g 'http://127.0.0.1:8000/keys?prefix=statement/{ada}/&reverse=true&limit=20&values=true'
//   cat events.jsonl
//
// To restore a file from `epaxos backup`, start all three once with `--restore FILE` and another `--data`.
import { parseArgs } from 'node:util'
import { Replica, restoreBackup, serveClients } from 'epaxos'
import { ledger } from './commands.ts'

const { values: flags } = parseArgs({
  options: {
    id: { type: 'string', default: '0' },
    'first-port': { type: 'string', default: '8000' },
    data: { type: 'string', default: 'data' },
    restore: { type: 'string' },
  },
})
const host = '127.0.0.1'
const id = Number(flags.id)
const firstPort = Number(flags['first-port'])
const peers = [3, 4, 5].map((offset) => `${host}:${firstPort + offset}`)
const data = `${flags.data}/${id}`

if (flags.restore !== undefined)
  await restoreBackup({ file: flags.restore, data, id, replicas: peers.length, machine: ledger })

const replica = await Replica.open({
  id,
  peers,
  data,
  machine: ledger,
  onFailure(error) {
    console.error(error)
    process.exit(1)
  },
})
const server = await serveClients(replica, { host, port: firstPort + id })
await replica.ready()
console.log(`replica ${id} is ready`)

async function shutDown(): Promise<void> {
  await replica.close()
  await server.close()
}
process.once('SIGINT', shutDown).once('SIGTERM', shutDown)
