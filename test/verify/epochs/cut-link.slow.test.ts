import * as assert from 'uvu/assert'
import { type ChangeRequest, requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { CommandError, type EpaxosError } from '../../../src/core/base/errors.ts'
import { loadEngine } from '../../../src/core/engine/index.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { DemandTime } from '../../../src/testing/cluster/demand-time.ts'
import { Host } from '../../../src/testing/cluster/host.ts'
import { MemoryNetwork } from '../../../src/testing/memory/memory-network.ts'
import { Random } from '../../support/random.ts'
import { suite } from '../../support/suite.ts'

const test = suite('a cluster with one cut link')

const PEERS = [0, 1, 2].map((id) => `127.0.0.1:${7101 + id}`)
const LEARNER = '127.0.0.1:7104'

/** Opens three members on virtual time, of which 0 and 1 cannot reach each other. */
async function open() {
  await loadEngine({ replicas: 3 })
  const [time, random] = [new DemandTime(), new Random(1)]
  const schedule = (ms: number, action: () => void) => time.after(ms, action)
  const network = new MemoryNetwork({ schedule, delayMs: () => 5, random: random.next })
  const hosts = [...PEERS, LEARNER].map(() => new Host<KeyValueMachine>({ time, network, random }))
  const host = (id: number) => hosts[id] as Host<KeyValueMachine>
  const pass = (ms: number) => time.during(time.pass(ms))
  const restart = async (id: number) => {
    const role = id < PEERS.length ? { id, peers: PEERS } : { join: LEARNER }
    await time.during(host(id).crash())
    await time.during(host(id).start({ ...role, machine: new KeyValueMachine(), data: `${id}`, onFailure: () => {} }))
    await pass(3000)
  }
  for (const id of PEERS.keys()) await restart(id)
  network.cut(0, 1)
  network.cut(1, 0)
  await pass(1000)
  const close = () => time.during(Promise.all(hosts.map((one) => one.crash())))
  return { replica: (id: number) => host(id).replica, network, pass, restart, close }
}

test('truncates its backlog, expires keys, and serves reads and backups at both ends of the link', async () => {
  const { replica, pass, restart, close } = await open()
  await restart(1)
  for (const id of [0, 1]) {
    await replica(id).put('key', `${id}`, { ttlMs: 2000 })
    assert.is(await replica(1 - id).get('key'), `${id}`)
    const backup = await replica(1 - id).backup()
    backup.close()
  }
  await pass(5000)
  for (const id of PEERS.keys()) {
    assert.is(await replica(id).get('key'), null)
    assert.is(replica(id).metrics().backlogInstances, 0)
  }
  await close()
})

test('changes its members without losing a notice, and reports a crash or a removal of their sender', async () => {
  const { replica, pass, restart, close } = await open()
  const events: unknown[] = []
  requestsOf(replica(1)).onBroadcast(
    (_, [number]) => events.push(number),
    (from) => events.push(`lost ${from}`),
  )
  const broadcast = (number: number) => requestsOf(replica(0)).broadcast(Uint8Array.of(number))
  await restart(3)
  const added = replica(0).change({ kind: 'add', address: LEARNER })
  const numbers = Array.from({ length: 60 }, (_, number) => number)
  for (const number of numbers) {
    broadcast(number)
    await pass(20)
  }
  await added
  await pass(3000)
  assert.equal(events.splice(0), numbers)

  broadcast(1)
  await replica(0).close()
  await pass(1000)
  await restart(0)
  assert.equal(events.splice(0), [1])
  await restart(0)
  assert.equal(events.splice(0), ['lost 0'])
  await replica(1).change({ kind: 'remove', id: 0 })
  assert.equal(events, ['lost 0'])
  await close()
})

const READ_ONLY: ChangeRequest = { kind: 'writes', isReadOnly: true }

const CHANGES: Readonly<Record<string, ChangeRequest>> = {
  'an addition': { kind: 'add', address: LEARNER },
  'the removal of a peer': { kind: 'remove', id: 1 },
  'its own removal': { kind: 'remove', id: 0 },
  'a switch to read-only': READ_ONLY,
}

for (const [name, change] of Object.entries(CHANGES)) {
  test(`reports success for ${name}, although the peers have left the epoch before the proposer`, async () => {
    const { replica, network, pass, restart, close } = await open()
    await restart(3)
    const changed = replica(0).change(change, true)
    // The change depends on the latest of these writes, which reach its proposer late.
    for (let i = 0; i < 100; i++) {
      replica(1)
        .put(`${i}`, '')
        .catch(() => {})
      await pass(5)
    }
    assert.equal([replica(0).members().epoch, replica(2).members().epoch], [0, 1])
    // A removed member responds only when it knows that a quorum has its state.
    if (change.kind === 'remove' && change.id === 0) network.healAll()
    assert.is((await changed).epoch, 1)
    await close()
  })
}

for (const [name, rivals, expected] of [
  ['the same change', [READ_ONLY], 'done'],
  ['another change', [{ kind: 'add', address: LEARNER }], 'busy'],
  ['two changes', [READ_ONLY, { kind: 'writes', isReadOnly: false }], 'unknown'],
] as const) {
  test(`a proposer that was cut off while its peers made ${name} reports ${expected}`, async () => {
    const { replica, network, pass, restart, close } = await open()
    await restart(3)
    network.cut(0, 2, 'silent')
    network.cut(2, 0, 'silent')
    const outcome = replica(0)
      .change(READ_ONLY)
      .then(
        () => 'done',
        (error: EpaxosError) => (error instanceof CommandError ? error.outcome : error.code),
      )
    for (const [epoch, rival] of rivals.entries()) {
      // The response would wait for the proposer, whose request would time out meanwhile.
      void replica(2).change(rival, true)
      while (replica(2).members().epoch === epoch || replica(2).notReady !== null) await pass(10)
    }
    network.healAll()
    assert.is(await outcome, expected)
    await close()
  })
}

for (const isCutOff of [false, true]) {
  const proposer = isCutOff ? 'a proposer that was cut off' : 'a proposer'
  test(`${proposer} reports busy at once if another change has removed it`, async () => {
    const { replica, network, pass, close } = await open()
    if (isCutOff) network.cut(2, 0, 'silent')
    else network.healAll()
    network.cut(0, 2, 'silent')
    let outcome = 'pending'
    void replica(2).change({ kind: 'remove', id: 0 }, true)
    replica(0)
      .change(READ_ONLY)
      .catch((error: EpaxosError) => {
        outcome = error.code
      })
    while (replica(2).members().epoch === 0) await pass(10)
    network.healAll()
    while (replica(0).members().epoch === 0) await pass(10)
    await pass(100)
    assert.is(outcome, 'busy')
    await close()
  })
}

test.run()
