// One replica of the database, with an HTTP port on loopback. docs/state-machines.md explains the design.
//
//   node examples/sqlite/server.ts --id N --data bank/N --port 830N      (once each for N = 0, 1 and 2)
//   curl -d '{"name":"Ada","amount":100}' 127.0.0.1:8300/deposit
//   curl -d '{"name":"Ada"}' 127.0.0.1:8301/balance
//
// To replace replica 2:
//
//   node examples/sqlite/server.ts --join 127.0.0.1:7304 --data bank/3 --port 8303
//   curl -d '{"id":2,"address":"127.0.0.1:7304"}' 127.0.0.1:8300/replace
import { createServer, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { EpaxosError, Replica } from 'epaxos/consensus'
import { command, sqliteMachine } from './machine.ts'
import { VERSIONS } from './schema.ts'

const { values: flags } = parseArgs({
  options: {
    id: { type: 'string', default: '0' },
    peers: { type: 'string', default: '127.0.0.1:7301,127.0.0.1:7302,127.0.0.1:7303' },
    join: { type: 'string' },
    data: { type: 'string', default: 'bank' },
    port: { type: 'string', default: '8300' },
  },
})

const machine = sqliteMachine(VERSIONS)
const replica = await Replica.open({
  ...(flags.join === undefined ? { id: Number(flags.id), peers: flags.peers.split(',') } : { join: flags.join }),
  data: flags.data,
  machine,
  requestTimeoutMs: 10_000,
  onFailure(error) {
    console.error(error.message)
    process.exit(1)
  },
})

/** `POST /NAME` runs a statement; `/replace` and `/upgrade` change the cluster. The body holds the parameters. */
async function respond(request: IncomingMessage): Promise<Uint8Array | string> {
  const name = request.url?.slice(1) ?? ''
  const parameters = JSON.parse((await text(request)) || '{}')
  if (name === 'replace') {
    const { id, address } = parameters
    return JSON.stringify(await replica.change({ kind: 'replace', id, address }, false))
  }
  if (name === 'upgrade') return JSON.stringify(await replica.change({ kind: 'upgrade' }, false))
  // A query sees every write that any replica has acknowledged, and adds nothing to the log.
  if (machine.isRead(name)) return replica.query(command(name, parameters), { consistency: 'linearizable' })
  return replica.propose(command(name, parameters))
}

createServer((request, response) => {
  respond(request).then(
    (body) => response.end(body),
    (error) => {
      const isOurs = error instanceof EpaxosError && error.code !== 'bad_command'
      response.writeHead(isOurs ? 503 : 400).end(JSON.stringify({ error: error.message }))
    },
  )
}).listen(Number(flags.port), '127.0.0.1')

await replica.ready()
console.log(`replica ${replica.id} is ready`)
