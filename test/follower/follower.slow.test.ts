import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../src/client/index.ts'
import { Replica as ConsensusReplica, type StateMachine } from '../../src/consensus/index.ts'
import { getCommand, jsonMachine, KeyValueStore, putCommand, Replica, type ReplicaOptions } from '../../src/index.ts'
import { type TestCluster, testCluster } from '../../src/testing/index.ts'
import { throws } from '../support/throws.ts'

const test = suite('followers in a test cluster')

const machine = () => new KeyValueStore()
const FOLLOWER = 3

const failureOf = (call: Promise<unknown>) =>
  call.then(
    () => assert.unreachable('it has succeeded') as never,
    (error: Error & { code: string }) => error,
  )

function following(cluster: TestCluster) {
  return cluster.replica(FOLLOWER).status().following as { source: string; loads: number }
}

const sourceOf = (cluster: TestCluster) => Number(new URL(following(cluster).source).port) - 7101

async function assertEqual(cluster: TestCluster): Promise<void> {
  await cluster.advance(500)
  const { stateHash } = cluster.replica(FOLLOWER).status()
  assert.is.not(stateHash, '')
  assert.is(stateHash, cluster.replica(sourceOf(cluster)).status().stateHash)
}

test('serves every kind of read, and its own writes at once', async () => {
  await using cluster = await testCluster({ machine, followers: 1 })
  const [member, follower] = [cluster.replica(1), cluster.replica(FOLLOWER)]
  await member.put('a', '1')
  assert.is(await follower.get('a', { consistency: 'min', token: member.token }), '1')
  await member.put('a', '2')
  assert.is(await follower.get('a'), '2')
  assert.is(await follower.increment('a'), 3)
  assert.is(await follower.get('a', { consistency: 'stale' }), '3')
  assert.is((await failureOf(follower.query(putCommand('a', 'x')))).code, 'bad_command')
  await using client = await connect(follower)
  await member.put('b', '1')
  assert.equal((await client.keys({})).keys, ['a', 'b'])
  await assertEqual(cluster)
  const [listed] = member.status().followers
  assert.ok(listed !== undefined && follower.metrics().followerForwarded > 0 && member.metrics().followers === 1)
})

test('moves without a reload when its source crashes or is removed, and a watch misses nothing', async () => {
  await using cluster = await testCluster({ machine, followers: 1 })
  const watch = cluster.replica(FOLLOWER).watch('n')
  await watch.ready
  const increment = () => cluster.replica(FOLLOWER).increment('n')
  await increment()
  const crashed = sourceOf(cluster)
  await cluster.crash(crashed)
  await cluster.advance(1000)
  await increment()
  await cluster.restart(crashed)
  await cluster.advance(2000)
  const removed = sourceOf(cluster)
  await cluster.replica(crashed).change({ kind: 'remove', id: removed })
  await cluster.advance(2000)
  await increment()
  const seen: string[] = []
  for await (const change of watch) if (seen.push(change.value ?? change.type) === 3) break
  assert.equal(seen, ['1', '2', '3'])
  assert.is(cluster.replica(FOLLOWER).status().epoch, 1)
  assert.is(following(cluster).loads, 1)
  await assertEqual(cluster)
})

test('is not ready while it is cut off, and reloads if the logs have moved on', async () => {
  await using cluster = await testCluster({ machine, followers: 1 })
  const [member, follower] = [cluster.replica(0), cluster.replica(FOLLOWER)]
  await follower.put('k', 'old')
  await cluster.partition([FOLLOWER])
  await cluster.advance(2100)
  assert.match(follower.notReady as string, 'more than 2000 ms behind')
  assert.ok((follower.ageMs as number) > 2100)
  assert.is(await follower.get('k', { consistency: 'stale' }), 'old')
  assert.is((await failureOf(follower.get('k'))).code, 'not_ready')
  for (let i = 0; i < 36; i++) await member.put('k', new Uint8Array(1 << 20).fill(i))
  assert.ok(member.metrics().followersLogBytes <= 32 << 20)
  await member.put('k', 'new')
  await cluster.heal()
  assert.is(await follower.get('k', { consistency: 'stale' }), 'new')
  assert.is(following(cluster).loads, 2)
  await assertEqual(cluster)
})

test('followers share a checkpoint, and a member keeps a log only for ten minutes after the last one', async () => {
  await using cluster = await testCluster({ machine, followers: 3 })
  await cluster.restart(FOLLOWER)
  const taken = cluster.replicas.map((replica) => replica.metrics().followersCheckpoints)
  assert.ok(taken.every((count) => count <= 1) && taken.includes(1), `${taken}`)
  await using single = await testCluster({ machine, replicas: 1, followers: 1 })
  const logBytes = () => single.replica(0).metrics().followersLogBytes
  await single.crash(1)
  await single.advance(590_000)
  assert.ok(logBytes() > 0)
  assert.is(single.replica(0).status().followers[0]?.isConnected, false)
  await single.advance(20_000)
  await single.replica(0).put('a', '1')
  assert.equal([logBytes(), single.replica(0).status().followers], [0, []])
})

test('a member refuses another checkpoint within 10 s, even if its log has moved on', async () => {
  await using cluster = await testCluster({ machine, replicas: 1, followers: 1 })
  const sinceMs = cluster.now
  await cluster.crash(1)
  for (let i = 0; i < 36; i++) await cluster.replica(0).put('k', new Uint8Array(1 << 20).fill(i))
  assert.ok(cluster.now - sinceMs < 5000)
  await cluster.restart(1)
  assert.ok(cluster.now - sinceMs > 9000)
  assert.is(cluster.replica(0).metrics().followersCheckpoints, 2)
})

/** Has only the required methods, and depends on the order of its commands. */
function chain(): StateMachine & { sum: number } {
  return {
    sum: 1,
    footprint: (_bytes, _start, _end, keys) => keys.write('sum'),
    apply(bytes, start) {
      this.sum = (this.sum * 31 + (bytes[start] as number)) % 1_000_003
    },
    *snapshot() {
      yield Buffer.from(String(this.sum))
    },
    restore(chunks) {
      this.sum = Number(Buffer.concat([...chunks]).toString())
    },
  }
}

test('follows any state machine', async () => {
  await using cluster = await testCluster({ machine: () => chain(), followers: 1 })
  const all = [...cluster.replicas, ...cluster.followers]
  await Promise.all(all.flatMap((replica, id) => [1, 2, 3].map((n) => replica.propose(Uint8Array.of(id * n)))))
  await assertEqual(cluster)
})

const adding = (step: number, version = 0) =>
  jsonMachine(
    { add: { keys: () => ['n'], run: ([n]: number[]) => ({ values: [(n ?? 0) + step] }) } },
    {
      version,
    },
  )

test('stops if an instance has another effect than on its source', async () => {
  const failures: Error[] = []
  await using cluster = await testCluster({ machine: adding(1), followers: 1, onFailure: (e) => failures.push(e) })
  await cluster.deploy(adding(2), [FOLLOWER])
  await cluster.replica(0).call('add')
  await cluster.advance(500)
  assert.equal(
    failures.map((error) => (error as { code?: string }).code),
    ['contradiction'],
  )
  throws(() => cluster.replica(FOLLOWER).readStale(getCommand('n')), /shutting down/)
})

test('the automatic upgrade waits for an older follower, and a manual one stops it only by force', async () => {
  const failures: Error[] = []
  const options = { machine: adding(1), followers: 2, upgradeAfterMs: 1000 }
  await using cluster = await testCluster({ ...options, onFailure: (error) => failures.push(error) })
  await cluster.deploy(adding(1, 1), [0, 1, 2, FOLLOWER])
  await cluster.advance(5000)
  assert.is(cluster.replica(0).machineVersion, 0)
  assert.match(cluster.replica(0).status().warnings.join(), 'waits at most a week')
  for (const member of cluster.replicas) {
    const { code, message } = await failureOf(member.change({ kind: 'upgrade' }))
    assert.is(code, 'bad_change')
    assert.match(message, /would stop the followers .* or use force/)
  }
  // The refusal leaves the rollback open.
  await cluster.deploy(adding(1), [2])
  await cluster.deploy(adding(1, 1), [2])
  await cluster.replica(0).change({ kind: 'upgrade' }, true)
  await cluster.advance(1000)
  assert.equal([cluster.replica(FOLLOWER).machineVersion, following(cluster).loads], [1, 1])
  assert.match(failures.join(), 'start it with a newer release')
})

test('an upgrade needs no force as soon as the older follower has the release, or is down', async () => {
  for (const isDown of [false, true]) {
    await using cluster = await testCluster({ machine: adding(1), followers: 1 })
    await cluster.deploy(adding(1, 1), [0, 1, 2])
    assert.is((await failureOf(cluster.replica(2).change({ kind: 'upgrade' }))).code, 'bad_change')
    await (isDown ? cluster.crash(FOLLOWER) : cluster.deploy(adding(1, 1), [FOLLOWER]))
    await cluster.advance(10)
    await cluster.replica(2).change({ kind: 'upgrade' })
    assert.is(cluster.replica(2).machineVersion, 1)
  }
})

test('stops if the state exceeds its memory, and never lowers the limit of the cluster', async () => {
  await using cluster = await testCluster({ machine, followers: 1, memoryLimitBytes: 1 << 20, onFailure: () => {} })
  for (const member of cluster.replicas) member.setMemoryLimit(1 << 24)
  await cluster.advance(2000)
  for (const key of 'abc') await cluster.replica(0).put(key, new Uint8Array(600_000))
  await cluster.advance(500)
  assert.match(
    (await failureOf(cluster.replica(FOLLOWER).ready())).message,
    'exceeds the memory limit of this follower',
  )
})

test('refuses what only members do, and names one', async () => {
  await using cluster = await testCluster({ machine, followers: 1 })
  const follower = cluster.replica(FOLLOWER)
  for (const call of [follower.backup(), follower.change({ kind: 'upgrade' })].map(failureOf)) {
    const { code, message } = await call
    assert.is(code, 'read_only')
    assert.match(message, 'use a member, such as http://127.0.0.1:710')
  }
})

test('invalid options are refused', async () => {
  const follow = ['http://127.0.0.1:1']
  const cases: [Partial<ReplicaOptions>, string][] = [
    [{ follow: [] }, 'one or more URLs'],
    [{ follow: ['127.0.0.1:1'] }, 'invalid follow URL'],
    [{ follow: ['http://192.0.2.1:1'] }, 'beyond loopback'],
    [{ follow: ['http://127.0.0.1:1/ http://127.0.0.1:2/'] }, 'must be one URL'],
    [{ follow: ['http://127.0.0.1:1/,http://127.0.0.1:2/'] }, 'must be one URL'],
    [{ follow, advertise: 'http://127.0.0.1:1/' }, 'not of this follower'],
    [{ follow: [...follow, 'ws://localhost:2/client'], advertise: 'http://127.0.0.1:2' }, 'not of this follower'],
    [{ follow, id: 0 }, 'invalid option id'],
    [{ follow, data: 'x' }, 'invalid option data'],
    [{ follow, ordered: true }, 'invalid option ordered'],
    [{ follow, secret: 'the same secret', followerSecret: 'the same secret' }, 'must differ'],
    [{ follow, followLogin: { user: 'a' } as never }, 'must be strings'],
    [{ join: '127.0.0.1:1', followCa: 'x' }, 'only a follower'],
  ]
  for (const [options, text] of cases) {
    const { code, message } = await failureOf(Replica.create({ machine: machine(), ...options }))
    assert.is(code, 'configuration')
    assert.match(message, text)
  }
  assert.match(
    (await failureOf(ConsensusReplica.create({ machine: machine(), follow }))).message,
    "Replica of 'epaxos'",
  )
})

test.run()
