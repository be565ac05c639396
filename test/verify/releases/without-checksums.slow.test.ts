import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { EpaxosError, StateMachine } from '../../../src/index.ts'
import { testCluster } from '../../../src/testing/index.ts'
import { rejects } from '../../support/throws.ts'

const test = suite('divergence of a state machine without checksums')

const [READ, ADD] = [Uint8Array.of(0), Uint8Array.of(1)]
const IDS = [0, 1, 2]
const IDLE_MS = 3000

/** A counter to which each write adds `step`. */
const counter = (step: number) => (): StateMachine => {
  let count = 0
  return {
    footprint: (bytes, start, _end, keys) => keys[bytes[start] === 0 ? 'read' : 'write']('count'),
    apply(bytes, start, _end, result) {
      count += step * (bytes[start] as number)
      result.u8(count)
    },
    snapshot: () => [Uint8Array.of(count)],
    restore([chunk]) {
      count = chunk?.[0] as number
    },
  }
}

let seeds = 0

/** A set of bytes. Its order differs between replicas, like that of a hash table with a random seed. */
const set = (isSorted: boolean) => (): StateMachine => {
  let members = new Set<number>()
  const seed = isSorted ? 0 : seeds++
  return {
    footprint: (bytes, start, end, keys) => keys.write(bytes, start, end),
    apply: (bytes, start) => void members.add(bytes[start] as number),
    snapshot: () => [Uint8Array.from(members).sort((a, b) => ((a + seed) % 9) - ((b + seed) % 9))],
    restore([chunk]) {
      members = new Set(chunk)
    },
  }
}

async function start(machine: () => StateMachine) {
  const failures: EpaxosError[] = []
  const cluster = await testCluster({ machine, onFailure: (error) => void failures.push(error as EpaxosError) })
  const read = async (id: number) => (await cluster.replica(id).query(READ))[0]
  const running = () => IDS.filter((id) => cluster.replica(id).notReady === null)
  return { cluster, failures, read, running }
}

test('the minority serves no read and stops, the majority goes on, and a rollback heals it', async () => {
  const { cluster, failures, read, running } = await start(counter(5))
  await cluster.deploy(counter(7), [2])
  await cluster.replica(0).propose(ADD)
  const differs = () => /differs from that of 2/.test(`${cluster.replica(2).status().warnings}`)
  for (const endMs = cluster.now + IDLE_MS; !differs(); await cluster.advance(1)) assert.ok(cluster.now < endMs)
  assert.match(cluster.replica(2).notReady ?? 'ready', 'outvoted')
  await rejects(cluster.replica(2).backup(), 'not_ready')
  await cluster.advance(IDLE_MS)
  assert.equal([running(), failures.map(({ code }) => code)], [[0, 1], ['contradiction']])
  assert.equal([await read(0), await read(1)], [5, 5])
  await cluster.deploy(counter(5), [2])
  await cluster.advance(IDLE_MS)
  assert.equal([await read(2), failures.length, cluster.replica(2).status().warnings], [5, 1, []])
  await cluster.close()
})

test('of two that differ while the third is down, none serves', async () => {
  const { cluster, failures } = await start(counter(5))
  await cluster.deploy(counter(7), [1])
  await cluster.crash(2)
  await cluster.advance(IDLE_MS)
  await cluster.replica(0).propose(ADD)
  await cluster.advance(IDLE_MS)
  assert.is(failures.length, 2)
  await cluster.close()
})

for (const isSorted of [false, true]) {
  test(`equal states stop ${isSorted ? 'none with sorted snapshots' : 'all until snapshots are sorted'}`, async () => {
    const { cluster, failures, running } = await start(set(isSorted))
    const hashes = () => new Set(IDS.map((id) => cluster.replica(id).status().stateHash))
    await Promise.all(IDS.flatMap((id) => [0, 3, 6].map((n) => cluster.replica(id).propose(Uint8Array.of(id + n)))))
    await cluster.advance(IDLE_MS)
    assert.equal([running(), failures.length], isSorted ? [IDS, 0] : [[], 3])
    for (const { message } of failures) assert.match(message, /state divergence.*snapshot\(\).* sort/)
    for (const id of IDS) await cluster.crash(id)
    await cluster.deploy(set(true))
    await cluster.advance(IDLE_MS)
    assert.equal([running(), hashes().size], [IDS, 1])
    await cluster.close()
  })
}

test.run()
