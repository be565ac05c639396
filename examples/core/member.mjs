// One of three members of a key-value store on `epaxos/core`, with TCP as its network and LMDB as its disk.
//
//   node examples/core/member.mjs ID [FIRST_PORT] [DIRECTORY] --bootstrap      (once each for the IDs 0, 1 and 2)
//   curl -X PUT -d hello http://127.0.0.1:7201/greeting
//   curl http://127.0.0.1:7202/greeting
//
// Only the first start has --bootstrap. Each member stores its log in DIRECTORY/ID. If that is lost or corrupt, delete
// it, and start with --rejoin.
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { loadEngine, RawNode } from 'epaxos/core'
import { open } from 'lmdb'

const MEMBERS = 3
const HOST = '127.0.0.1'
const options = { bootstrap: { type: 'boolean' }, rejoin: { type: 'boolean' } }
const { positionals, values: flags } = parseArgs({ allowPositionals: true, options })
const id = Number(positionals[0])
const [firstPort = 7201, directory = 'data/core'] = positionals.slice(1)
const httpPort = Number(firstPort) + id
const peerPort = (member) => Number(firstPort) + MEMBERS + member

const encode = (value) => new TextEncoder().encode(JSON.stringify(value))
const decode = (bytes) => JSON.parse(new TextDecoder().decode(bytes))

const engine = await loadEngine({ replicas: MEMBERS })
// The port is taken before the log is opened, so a second process with this ID fails here.
await once(createServer(accept).listen(peerPort(id), HOST), 'listening')

// Without overlappingSync, a write is durable when its promise resolves.
const log = open({ path: join(directory, `${id}`, 'log.mdb'), encoding: 'binary', overlappingSync: false })
const node = new RawNode({
  cluster: 'example',
  id,
  engine,
  records: log.getRange().map(({ value }) => value),
  bootstrap: flags.bootstrap,
  rejoin: flags.rejoin,
  clock: () => performance.now(),
  logBytes: 1 << 20,
  backlogBytes: 2 << 20,
})

let values = new Map()
/** The HTTP requests that wait, by their request number. */
const waiting = new Map()
const sockets = new Map()

function handle(effect) {
  switch (effect.type) {
    case 'persist':
      // A failed write is an unhandled rejection, which stops the process.
      return log.put(effect.number, effect.bytes).then(() => {
        node.durable(effect.number)
        wake()
      })
    case 'truncate':
      for (const number of log.getKeys({ end: effect.before })) log.remove(number)
      return
    case 'send':
      return send(effect.to, effect.bytes)
    case 'apply':
      values.set(...decode(effect.command))
      return respond(effect.request, 204)
    case 'read': {
      const { key } = waiting.get(effect.request)
      return respond(effect.request, values.has(key) ? 200 : 404, values.get(key))
    }
    case 'fail':
      return respond(effect.request, effect.outcome === 'refused' ? 503 : 504, effect.outcome)
    case 'snapshot':
      return node.snapshot(encode([...values]))
    case 'restore':
      values = new Map(decode(effect.state))
  }
}

function respond(request, status, body) {
  waiting.get(request)?.response.writeHead(status).end(body)
  waiting.delete(request)
}

// All input of one iteration of the event loop shares its record and its messages.
let isAwake = false
let timer
function wake() {
  if (isAwake) return
  isAwake = true
  setImmediate(() => {
    isAwake = false
    for (const effect of node.effects()) handle(effect)
    clearTimeout(timer)
    timer = setTimeout(wake, Math.max(1, Math.ceil(node.status.dueMs - performance.now())))
  })
}
wake()

function send(to, bytes) {
  if (!sockets.has(to)) {
    const socket = connect({ port: peerPort(to), host: HOST, noDelay: true })
    socket.on('error', () => {}).on('close', () => setTimeout(() => sockets.delete(to), 100))
    sockets.set(to, socket)
  }
  // The protocol resends what it needs, so a message for a peer that is down or slow is dropped.
  const socket = sockets.get(to)
  if (socket.destroyed || socket.writableLength > 4 << 20) return
  const size = Buffer.alloc(4)
  size.writeUInt32LE(bytes.length)
  socket.write(Buffer.concat([size, bytes]))
}

function accept(socket) {
  let size = null
  socket.on('error', () => {})
  socket.on('readable', () => {
    try {
      for (let bytes = socket.read(size ?? 4); bytes !== null; bytes = socket.read(size ?? 4)) {
        if (size !== null) node.receive(bytes)
        size = size === null ? bytes.readUInt32LE() : null
      }
    } catch (error) {
      // If the error has stopped the node, the next turn throws too.
      console.error(`closing a peer connection: ${error.message}`)
      socket.destroy()
    }
    wake()
  })
}

createHttpServer(async (request, response) => {
  const key = request.url.slice(1)
  if (key === '') return response.end(JSON.stringify(node.status))
  try {
    const command = request.method === 'PUT' ? encode([key, await text(request)]) : null
    waiting.set(command === null ? node.read(key) : node.propose(command, { writes: [key] }), { key, response })
    wake()
  } catch (error) {
    response.writeHead(error.code === 'busy' ? 503 : 400).end(error.message)
  }
}).listen(httpPort, HOST, () => console.log(`member ${id} listens on http://${HOST}:${httpPort}`))
