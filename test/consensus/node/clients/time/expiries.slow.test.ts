import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { VirtualCluster } from '../../../../../bench/harness/virtual-cluster.ts'
import { encodeGroup, GROUP_COUNT_AT } from '../../../../../src/consensus/execution/groups.ts'
import type { MachineExpiries } from '../../../../../src/consensus/execution/machine.ts'
import { onlyResult } from '../../../../../src/consensus/execution/results.ts'
import { ANY_REQUESTER, type Consistency, type Respond } from '../../../../../src/consensus/node/base/requests.ts'
import { Expiries, type ExpiriesParts, NO_EXPIRIES } from '../../../../../src/consensus/node/clients/time/expiries.ts'
import { EpaxosError, type ErrorCode } from '../../../../../src/core/base/errors.ts'
import { ResultOutcome, readResult } from '../../../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand, putCommand } from '../../../../../src/store/encoding/commands.ts'
import { setCommand } from '../../../../../src/store/encoding/string-commands.ts'
import { throws } from '../../../../support/throws.ts'
import { volume } from '../../../../support/volumes.ts'
import { WALL_MS } from '../../../../verify/simulator/cluster/process.ts'

const test = suite('keys expire')

const HOUR_MS = 3_600_000

/** This many keys expire together, on members that are so far apart that it takes them a while. */
const HERD = 20_000
const DELAY_MS = 40

async function started(): Promise<VirtualCluster> {
  const cluster = new VirtualCluster()
  await cluster.start()
  return cluster
}

/** Submits a command at a replica, and resolves with its outcome. */
async function ask(
  cluster: VirtualCluster,
  id: number,
  command: Uint8Array,
  how: Consistency = 'log',
): Promise<string> {
  let said: string | null = null
  const { member, process } = cluster.replicas[id] as (typeof cluster.replicas)[0]
  process.run(() =>
    member.requests.route(encodeGroup([command]), how, (response) => {
      if (response.outcome !== 'done') said = response.code
      else {
        const { outcome, value } = readResult(onlyResult(response.results))
        said = `${Object.keys(ResultOutcome)[outcome]} ${Buffer.from(value)}`.trim()
      }
    }),
  )
  await cluster.time.run(cluster.time.now + 5000, () => said !== null)
  return said ?? 'nothing'
}

/** Sets a key at one replica, and returns how long it is there at another. */
async function ttl(cluster: VirtualCluster, at: number, seenAt: number, ttlMs: number): Promise<number> {
  const key = `k${cluster.time.now}`
  const sinceMs = cluster.time.now
  assert.is(await ask(cluster, at, setCommand(key, 'v', { ttl: { inMs: ttlMs } })), 'done')
  while ((await ask(cluster, seenAt, getCommand(key), 'linearizable')) !== 'absent') {
    assert.ok(cluster.time.now < sinceMs + ttlMs + 5000, 'it does not expire')
    await cluster.time.run(cluster.time.now + 7)
  }
  return cluster.time.now - sinceMs
}

test('a key exists until its expiry time on all replicas, whatever the clock of one of them shows', async () => {
  const cluster = await started()
  let count = 0
  for (const wrong of [null, 0, 1, 2]) {
    for (const off of wrong === null ? [0] : [HOUR_MS, -HOUR_MS]) {
      for (const [id, { process }] of cluster.replicas.entries()) process.wallOffMs = id === wrong ? off : id
      // A replica whose clock was set waits until the others confirm the time.
      await cluster.time.run(cluster.time.now + 2000)
      for (const at of [0, 1, 2]) {
        const ms = await ttl(cluster, at, (at + 1) % 3, 1000)
        assert.ok(ms >= 990 && ms < 1300, `${ms} ms, set at ${at}, clock ${wrong} off by ${off}`)
        count++
      }
    }
  }
  await cluster.time.run(cluster.time.now + 1000)
  const hashes = cluster.replicas.map(({ member }) => member.stateHash)
  assert.is(new Set(hashes).size, 1)
  volume('keys that expired', count)
})

test('a replica that is down delays the expiries it is responsible for by half a second', async () => {
  const cluster = await started()
  cluster.replicas[2]?.kill()
  for (let i = 0; i < 6; i++) {
    const ms = await ttl(cluster, 0, 1, 600 + i)
    assert.ok(ms >= 590 && ms < 1600, `${ms} ms`)
  }
})

/** The expiries of a single member, at which something is always due. */
function expiriesOf(
  given: Partial<MachineExpiries>,
  submit: ExpiriesParts['proposals']['submit'],
  now = () => 1,
  farthestMs = 0,
): Expiries {
  return new Expiries({
    options: {
      machine: { timestamps: { stamp: () => {}, expiries: { ...NO_EXPIRIES, nextMs: 0, ...given } } },
      clock: { now },
      requestTimeoutMs: 2000,
    },
    time: { now, passed: now, latest: now },
    core: { id: 0, quorums: { replicas: 1 }, peers: { alive: () => true, farthestMs } },
    notReady: null,
    arm: () => {},
    proposals: { submit },
  })
}

const LONG_KEY_COMMAND = getCommand('k'.repeat(8192))

test('distant members expire long keys in rounds that fit into a group', () => {
  let [nowMs, count] = [1, 0]
  const due = Array<Uint8Array>(2000).fill(LONG_KEY_COMMAND).values()
  const submit = (group: Uint8Array, _: number, respond: Respond) => {
    count += Buffer.from(group).readUInt32LE(GROUP_COUNT_AT)
    rounds.push(respond)
  }
  const rounds: Respond[] = []
  const expiries = expiriesOf({ due: () => due }, submit, () => nowMs, 300)
  for (; nowMs < 2000; nowMs += 100) {
    rounds.pop()?.({ outcome: 'done', results: new Uint8Array(0) })
    expiries.turned(nowMs + 50)
  }
  assert.is(count, 2000)
})

test('a round is retried only after a refusal that passes', () => {
  const turnWith = (code: ErrorCode) => () =>
    expiriesOf({ due: () => [getCommand('k')] }, () => {
      throw new EpaxosError(code, 'refused')
    }).turned(1)
  for (const code of ['busy', 'disk_full', 'clock'] as const) turnWith(code)()
  for (const code of ['too_large', 'bad_command'] as const) throws(turnWith(code), code)
})

test('a group whose due keys do not fit before it is refused as busy, and the rest of it is not examined', () => {
  let calls = 0
  // A JSON command derives its keys from arguments that may be much shorter.
  const before = () => {
    calls++
    return Array<Uint8Array>(300).fill(LONG_KEY_COMMAND)
  }
  const expiries = expiriesOf({ before }, () => {})
  throws(() => expiries.before(encodeGroup(Array(100).fill(getCommand('k')))), 'busy')
  assert.is(calls, 2)
  assert.ok(expiries.before(encodeGroup([getCommand('k')])))
})

test('a round that was stalled for long, as without a majority, is followed by the next one immediately', () => {
  let nowMs = 1
  const rounds: Respond[] = []
  const submit = (_: Uint8Array, __: number, respond: Respond) => void rounds.push(respond)
  const expiries = expiriesOf({ due: () => [getCommand('k')] }, submit, () => nowMs)
  expiries.turned(nowMs)
  nowMs += 10_000
  rounds[0]?.({ outcome: 'unknown', code: 'timeout', message: '' })
  nowMs += 25
  expiries.turned(nowMs)
  assert.is(rounds.length, 2)
})

/** Sets keys that all expire at the same moment, and resolves at that moment. */
async function herd(cluster: VirtualCluster): Promise<void> {
  const { time, replicas } = cluster
  // Waits until all members know the agreed time.
  await time.run(time.now + 2000)
  const endMs = Math.ceil(time.now) + 3000
  let left = HERD
  for (let i = 0; i < HERD; i += 1000) {
    const keys = Array.from({ length: 1000 }, (_, k) => `herd${i + k}`)
    const group = encodeGroup(keys.map((key) => setCommand(key, 'v', { ttl: { atMs: WALL_MS + endMs } })))
    replicas[0]?.submit(group, ({ outcome }) => {
      assert.is(outcome, 'done')
      left -= 1000
    })
  }
  await time.run(endMs)
  assert.is(left, 0)
}

test('keys that expire together are each expired once, and a request for one does not wait for the rest', async () => {
  const cluster = new VirtualCluster(DELAY_MS)
  await cluster.start()
  await herd(cluster)
  const { time, replicas } = cluster
  const executed = () => replicas[0]?.member.metrics.commands as number
  const [sinceMs, before] = [time.now, executed()]
  const wanted = [0, HERD / 2, HERD - 1]
  for (const i of wanted) assert.is(await ask(cluster, 1, getCommand(`herd${i}`), 'linearizable'), 'absent')
  assert.ok(cluster.replicas.every(({ machine }) => machine.size > 0))
  assert.ok(await time.run(sinceMs + 3000, () => replicas.every(({ machine }) => machine.size === 0)))
  // A read comes with an expiry, and that one may be asked for once more.
  const more = executed() - before - HERD
  assert.ok(more <= 2 * wanted.length, `${more} expiries too many`)
  volume('keys that expired', HERD)
})

test('the others expire the share of a member that is up but does not know the agreed time', async () => {
  const cluster = await started()
  const { time, replicas } = cluster
  const jump = (toMs: number) => {
    ;(replicas[2] as (typeof replicas)[0]).process.wallOffMs = toMs
    time.after(130, () => jump(toMs > 0 ? -HOUR_MS : toMs + HOUR_MS), true)
  }
  jump(HOUR_MS)
  await herd(cluster)
  assert.ok(await time.run(time.now + 1500, () => replicas.every(({ machine }) => machine.size === 0)))
})

test('a command that accesses an overdue key executes after its expiry', async () => {
  const cluster = await started()
  for (let i = 0; i < 12; i++) {
    const [lock, counter] = [`lock${i}`, `n${i}`]
    const id = i % 3
    const ttl = { inMs: 300 + i }
    await ask(cluster, 0, setCommand(counter, '7', { ttl }))
    assert.is(await ask(cluster, 0, setCommand(lock, 'one', { onlyIf: 'absent', ttl })), 'done')
    const passedMs = cluster.time.now + 300 + i
    assert.is(await ask(cluster, id, setCommand(lock, 'two', { onlyIf: 'absent', ttl })), 'unmet')
    await cluster.time.run(passedMs)
    const before = cluster.time.now
    const responses = await Promise.all([ask(cluster, id, setCommand(lock, 'two', { onlyIf: 'absent', ttl }))])
    assert.equal(responses, ['done'])
    assert.is(await ask(cluster, id, incrementCommand(counter)), 'done 1')
    assert.ok(cluster.time.now - before < 100)
  }
})

test('a lock that expires never has two holders while the clock of a replica jumps by an hour', async () => {
  const cluster = await started()
  const { time, replicas } = cluster
  const ttlMs = 300
  // Clients treat a lock as expired slightly before its TTL ends, because their clocks differ.
  const driftMs = 0.01 * ttlMs + 2
  const endMs = time.now + 20_000
  const lock = encodeGroup([setCommand('lock', 'v', { onlyIf: 'absent', ttl: { inMs: ttlMs } })])
  const holders: { sentMs: number; respondedMs: number }[] = []
  const losers: typeof holders = []
  const knowing = new Set<unknown>()
  const take = (replica: (typeof replicas)[0]) => {
    const sentMs = time.now
    const respond: Respond = (response) => {
      if (time.now < endMs) time.after(3, () => take(replica), true)
      // After a start, a replica may receive the wrong clock first; then it does not know the agreed time yet, and
      // refuses. The replica whose clock jumps does so repeatedly, and takes each forward step for a suspension.
      if (response.outcome !== 'done') {
        assert.is(response.outcome, 'refused')
        if (replica !== replicas[2] || response.code !== 'not_ready') assert.is(response.code, 'clock')
        assert.ok(replica === replicas[2] || !knowing.has(replica), 'the time is known for good')
        return
      }
      knowing.add(replica)
      const { outcome } = readResult(onlyResult(response.results))
      if (outcome === ResultOutcome.done) holders.push({ sentMs, respondedMs: time.now })
      if (outcome === ResultOutcome.unmet) losers.push({ sentMs, respondedMs: time.now })
    }
    replica.process.run(() =>
      replica.member.requests.submit(lock, respond, { ...ANY_REQUESTER, origin: 'application' }),
    )
  }
  const jump = (to: number) => {
    const jumping = replicas[2] as (typeof replicas)[0]
    jumping.process.wallOffMs = to
    if (time.now < endMs) time.after(130, () => jump(to > 0 ? -HOUR_MS : to + HOUR_MS), true)
  }
  for (const replica of replicas) take(replica)
  jump(HOUR_MS)
  await time.run(endMs + 1000)
  assert.is(knowing.has(replicas[0]) && knowing.has(replicas[1]), true)
  assert.ok(holders.length > 0.7 * (20_000 / ttlMs), `${holders.length} locks taken`)
  for (const [i, { respondedMs }] of holders.slice(1).entries()) {
    const before = holders[i] as (typeof holders)[0]
    assert.ok(
      respondedMs >= before.sentMs + ttlMs - driftMs,
      `taken ${respondedMs - before.sentMs} ms after the last one`,
    )
  }
  // A request that is sent after the TTL has run out finds the lock free. Its response may take long: it can depend on
  // an instance of the jumping replica, which closes its links at each forward step, until that instance is recovered.
  for (const { sentMs, respondedMs } of losers) {
    const isHeld = holders.some((one) => one.sentMs <= respondedMs && sentMs < one.respondedMs + ttlMs + driftMs)
    assert.ok(isHeld, `a request that was sent at ${sentMs} ms found a lock whose TTL had run out`)
  }
  volume('locks taken', holders.length)
})

test('a put without a TTL removes the TTL; keys that are overdue at startup expire then', async () => {
  const cluster = await started()
  await ask(cluster, 0, setCommand('stays', 'v', { ttl: { inMs: 300 } }))
  await ask(cluster, 0, putCommand('stays', 'v'))
  await ask(cluster, 0, setCommand('goes', 'v', { ttl: { inMs: 300 } }))
  for (const replica of cluster.replicas) replica.kill()
  await cluster.time.run(cluster.time.now + 1000)
  await cluster.start()
  await cluster.time.run(cluster.time.now + 1000)
  assert.is(await ask(cluster, 1, getCommand('goes'), 'linearizable'), 'absent')
  assert.match(await ask(cluster, 1, getCommand('stays'), 'linearizable'), /^done/)
})

test.run()
