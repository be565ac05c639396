import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ReferenceEngine } from '../../../src/consensus/engine/index.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import { SILENT } from '../../../src/consensus/node/logger.ts'
import type { Transport } from '../../../src/consensus/transport/transport.ts'
import { putCommand } from '../../../src/store/commands.ts'
import { KeyValueMachine } from '../../../src/store/key-value.ts'
import { SimulatedProcess } from '../../simulator/process.ts'
import { VirtualTime } from '../../simulator/time.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'
import { MemoryNetwork, MemoryTransport } from '../../support/memory-links.ts'
import { identityOf } from '../transport/observer.ts'

const test = suite('a paused process')

const REPLICAS = 3

/** Long enough for PreAccept to be sent, and too short for a response to arrive. */
const MID_FLIGHT_MS = 7
const HOP_MS = 5

/** Frames queue up for a paused process, as they do in its sockets. */
function waiting(inner: Transport, process: SimulatedProcess): Transport {
  const drops = new Array<number>(REPLICAS).fill(0)
  return {
    start: (handlers) =>
      inner.start({
        ...handlers,
        frame: (from, bytes) => {
          const [kept, drop] = [bytes.slice(), drops[from]]
          process.run(() => {
            if (drops[from] === drop) handlers.frame(from, kept)
          })
          return true
        },
      }),
    send: (peer, frame) => inner.send(peer, frame),
    buffered: (peer) => inner.buffered(peer),
    become: (identity, peers) => inner.become(identity, peers),
    dial: (peer, address, as) => inner.dial(peer, address, as),
    probe: (address, id) => inner.probe(address, id),
    drop: (peer) => {
      drops[peer] = (drops[peer] as number) + 1
      inner.drop(peer)
    },
    close: () => inner.close(),
  }
}

async function outcomesAfter(stoppedMs: number): Promise<string[]> {
  const time = new VirtualTime()
  const network = new MemoryNetwork({ schedule: (ms, action) => time.after(ms + HOP_MS, action) })
  const processes = Array.from({ length: REPLICAS }, () => new SimulatedProcess(time, { rate: 1, turnMs: 0.1 }))
  const members = processes.map((clock, id) => {
    const identity = identityOf(id, REPLICAS)
    const disk = new MemoryDisk({ schedule: (written) => time.after(0.1, () => clock.run(written)) })
    return new EpochRunner({
      identity,
      startNonce: new Uint8Array(16).fill(id),
      engine: new ReferenceEngine(REPLICAS),
      machine: new KeyValueMachine(),
      journal: disk.open(),
      transport: waiting(new MemoryTransport(network, { identity }), clock),
      clock,
      random: () => 0.5,
      logger: SILENT,
      requestTimeoutMs: 60_000,
      failed: assert.unreachable,
    })
  })
  const wait = async (ms: number) => {
    for (const end = time.now + ms; time.now < end; ) {
      await new Promise((resolve) => setImmediate(resolve))
      await time.run(Math.min(end, time.now + 1))
    }
  }
  const [zero] = members as [EpochRunner]
  const outcomes: string[] = []
  const put = () => zero.requests.submit(encodeGroup([putCommand('k', 'v')]), ({ outcome }) => outcomes.push(outcome))

  await Promise.all([...members.map((member) => member.start()), wait(2000)])
  put()
  await wait(MID_FLIGHT_MS)
  assert.equal(outcomes, [], 'it is in flight')
  processes[0]?.pause()
  await wait(stoppedMs)
  // The request arrives before the first turn after the pause.
  put()
  processes[0]?.resume()
  await wait(2000)
  put()
  await wait(500)
  await Promise.all([...members.map((member) => member.close()), wait(1000)])
  return outcomes
}

test('ignores earlier peer messages and acknowledges no pending write: a copy may run in its place', async () => {
  assert.equal(await outcomesAfter(1500), ['refused', 'unknown', 'done'])
})

test('continues normally after a short pause', async () => {
  assert.equal(await outcomesAfter(300), ['done', 'done', 'done'])
})

test.run()
