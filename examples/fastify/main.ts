// One of three instances of a shop: a replica, the HTTP API, and a candidate for delivering the outbox to a webhook.
// Run it in this folder. In a copy elsewhere, first point the dependency `epaxos` in package.json to your tarball.
//
//   npm install --ignore-scripts
//   node -e "http.createServer((message, response) => message.on('end', () => response.end()).pipe(process.stdout))
//     .listen(9000, '127.0.0.1')" &
//   for id in 0 1 2; do node main.ts --id $id & done
//
// Once all three have printed their URL, an order makes the webhook print {"order":"a","text":"ship 2 of tea"}:
//
//   curl --json '{"count":5}' http://127.0.0.1:8000/stock/tea
//   curl --json '{"item":"tea","count":2}' -X PUT http://127.0.0.1:8001/orders/a
//   curl http://127.0.0.1:8002/orders/a
//
// An order is safe to retry at any instance, because its caller chooses the id. Restocking is not, after status 504.
// If you kill one instance, the others take over the outbox. Operators use the ports 8003 to 8005.
import { parseArgs } from 'node:util'
import { connect, Replica, serveClients } from 'epaxos'
import Fastify from 'fastify'
import { createStore } from './commands.ts'
import { runOutbox } from './outbox.ts'
import { addRoutes } from './routes.ts'

const { values: flags } = parseArgs({
  options: {
    id: { type: 'string', default: '0' },
    'first-port': { type: 'string', default: '8000' },
    data: { type: 'string', default: 'data' },
    webhook: { type: 'string', default: 'http://127.0.0.1:9000' },
  },
})
const host = '127.0.0.1'
const id = Number(flags.id)
const firstPort = Number(flags['first-port'])

const app = Fastify({ logger: { level: 'warn' } })
const replica = await Replica.open({
  id,
  peers: [6, 7, 8].map((offset) => `${host}:${firstPort + offset}`),
  data: `${flags.data}/${id}`,
  machine: createStore(),
  logger: app.log,
  // The replica has logged the reason. A supervisor starts the process again.
  onFailure: () => process.exit(1),
})
// Only operators need this port, for `epaxos members`, backups and metrics.
const admin = await serveClients(replica, { host, port: firstPort + 3 + id })
const db = await connect(replica)

const stop = new AbortController()
const outbox = runOutbox(db, flags.webhook, stop.signal, (error) => app.log.warn(error, 'failed to deliver the outbox'))
addRoutes(app, db)
console.log(`instance ${id} serves ${await app.listen({ host, port: firstPort + id })}`)

async function shutDown(): Promise<void> {
  stop.abort()
  await Promise.all([app.close(), outbox])
  await db.close()
  await replica.close()
  await admin.close()
}
process.once('SIGINT', shutDown).once('SIGTERM', shutDown)
