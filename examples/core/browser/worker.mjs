// One of three members of a replicated counter, with BroadcastChannel as its network and IndexedDB as its disk.
import { loadEngine, RawNode } from 'epaxos/core'

const { id, bootstrap } = JSON.parse(self.name)

// Two members must never share an ID, so the workers of a second tab wait here until the first one closes.
await new Promise((locked) => navigator.locks.request(`member-${id}`, () => new Promise(() => locked())))

function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result)
    request.onerror = () => reject(request.error)
  })
}

const opening = indexedDB.open(`member-${id}`)
opening.onupgradeneeded = () => opening.result.createObjectStore('log')
const database = await resultOf(opening)

/** Transactions on one store complete in order. A strict one is durable by then. */
function log(oncomplete = null) {
  const transaction = database.transaction('log', 'readwrite', { durability: 'strict' })
  transaction.oncomplete = oncomplete
  transaction.onabort = () => {
    postMessage(`stopped: ${transaction.error}`)
    close()
  }
  return transaction.objectStore('log')
}

const node = new RawNode({
  cluster: 'counter',
  id,
  engine: await loadEngine({ replicas: 3 }),
  records: await resultOf(log().getAll()),
  bootstrap,
  rejoin: !bootstrap,
  clock: () => performance.now(),
  // The limits are tiny, so that a few clicks cause a snapshot.
  logBytes: 4096,
  backlogBytes: 16_384,
})
const channels = [0, 1, 2].map((member) => new BroadcastChannel(`member-${member}`))
let count = 0

function show(newCount) {
  count = newCount
  postMessage(count)
}

function add() {
  node.propose(Uint8Array.of(1), { writes: ['count'] })
}

function handle(effect) {
  switch (effect.type) {
    case 'persist':
      return log(() => turn(() => node.durable(effect.number))).put(effect.bytes, effect.number)
    case 'truncate':
      return log().delete(IDBKeyRange.upperBound(effect.before, true))
    case 'send':
      return channels[effect.to].postMessage(effect.bytes)
    case 'apply':
      return show(count + effect.command[0])
    case 'fail':
      // After an unknown outcome, another attempt could count twice.
      return effect.outcome === 'refused' && add()
    case 'snapshot':
      return node.snapshot(new TextEncoder().encode(`${count}`))
    case 'restore':
      return show(Number(new TextDecoder().decode(effect.state)))
  }
}

function turn(input) {
  input?.()
  for (const effect of node.effects()) handle(effect)
}

channels[id].onmessage = ({ data }) => turn(() => node.receive(data))
self.onmessage = () => turn(add)
setInterval(turn, 10)
show(0)
