// A counter that is replicated on three replicas, with the consensus library alone.
// In a clone: `npm run build && node examples/counter.mjs [PORT PORT PORT]`.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Replica } from 'epaxos/consensus'

const KEY = new TextEncoder().encode('counter')

/**
 * A command is one byte: the amount to add. Its result is the new value, an unsigned 32-bit integer.
 *
 * @returns {import('epaxos/consensus').StateMachine}
 */
function counter() {
  let value = 0
  return {
    // All commands write the same key, so every replica applies them in the same order.
    footprint(_bytes, start, end, keys) {
      if (end - start !== 1) throw new Error('a command is one byte')
      keys.write(KEY, 0, KEY.length)
    },

    apply(bytes, start, _end, result) {
      value = (value + bytes[start]) >>> 0
      result.u32(value)
    },

    snapshot() {
      const bytes = Buffer.alloc(4)
      bytes.writeUInt32LE(value)
      return [bytes]
    },

    restore(chunks) {
      value = Buffer.concat([...chunks]).readUInt32LE()
    },
  }
}

async function add(replica, amount) {
  const result = await replica.propose(Uint8Array.of(amount))
  return Buffer.from(result).readUInt32LE()
}

// In production, each replica is a process on a machine of its own, and keeps its data directory.
const ports = process.argv.length > 2 ? process.argv.slice(2) : [7201, 7202, 7203]
const peers = ports.map((port) => `127.0.0.1:${port}`)
const folder = mkdtempSync(join(tmpdir(), 'epaxos-counter-'))
const replicas = await Promise.all(
  peers.map((_, id) => Replica.open({ id, peers, data: join(folder, `${id}`), machine: counter() })),
)

try {
  await Promise.all(replicas.map((replica) => replica.ready()))

  // There is no leader: every replica accepts commands.
  for (const replica of replicas) console.log(`replica ${replica.id} adds 1: ${await add(replica, 1)}`)

  // Two of three replicas are a majority.
  await replicas[0].close()
  console.log(`without replica 0, replica 1 adds 10: ${await add(replicas[1], 10)}`)
} finally {
  await Promise.all(replicas.map((replica) => replica.close()))
  rmSync(folder, { recursive: true })
}
