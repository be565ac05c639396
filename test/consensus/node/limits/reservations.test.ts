import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SILENT } from '../../../../src/consensus/node/base/logger.ts'
import { ANY_REQUESTER, type Requester } from '../../../../src/consensus/node/base/requests.ts'
import { type Grant, MemoryLimit, Reservations } from '../../../../src/consensus/node/limits/memory-limit.ts'
import { initialMembership } from '../../../../src/core/protocol/membership.ts'
import { Requesters } from '../../../../src/server/redis/connection/requesters.ts'

const test = suite('The memory limit at admission')
const MIB = 1 << 20
const LIMIT = 96 * MIB

const machineOf = (liveBytes: number) => ({ sizes: { liveBytes, resultBytes: () => 0 } })

function configured(memoryLimitBytes: number) {
  return { memoryLimitBytes, defaultMemoryLimitBytes: LIMIT }
}

/** One of three members, whose state has this size. */
function member(liveBytes: number) {
  const machine = machineOf(liveBytes)
  const reservations = new Reservations(new MemoryLimit(machine, SILENT, configured(LIMIT)), 3)
  /** Runs a write that grows the state by `bytes`; returns whether it was allowed to. */
  const write = (bytes: number, requester: Requester) => {
    const grant = reservations.grant(4 * Math.abs(bytes), Math.max(bytes, 0), requester) as Grant
    const growth = bytes <= grant.bytes ? bytes : 0
    assert.ok(growth === bytes || bytes > grant.room)
    machine.sizes.liveBytes += growth
    reservations.release(grant, growth, requester)
    return growth === bytes
  }
  return { machine, reservations, write }
}

const withCredit = (): Requester => ({ ...ANY_REQUESTER, credit: { owedBytes: 0 } })

test('a thousand groups in flight reserve a third of the free room, and none of them is refused', () => {
  const { reservations } = member(LIMIT - 30 * MIB)
  const grants = Array.from({ length: 1000 }, () => reservations.grant(MIB, 0, ANY_REQUESTER) as Grant)
  assert.is(
    grants.reduce((sum, { bytes }) => sum + bytes, 0),
    10 * MIB,
  )
  assert.ok(grants.every(({ room }) => room === 30 * MIB))
  for (const grant of grants) reservations.release(grant, 0, ANY_REQUESTER)
  assert.equal(reservations.grant(MIB, MIB, ANY_REQUESTER), grants[0])
})

test('extra growth leaves half of the share, so each of 5,000 groups in flight gets what it wants', () => {
  for (const likely of [0, LIMIT]) {
    const { reservations } = member(0)
    const wanted = Math.floor(LIMIT / 3 / 2 / 5000)
    const grants = Array.from({ length: 5000 }, () => reservations.grant(wanted, 0, ANY_REQUESTER, likely) as Grant)
    assert.ok((grants[0] as Grant).bytes > 50 * wanted)
    assert.ok(grants.every(({ bytes }) => bytes >= wanted))
  }
})

test('a write that needs more than the share of its member waits, is not overtaken, and then runs alone', () => {
  const { reservations } = member(LIMIT - 30 * MIB)
  const earlier = reservations.grant(MIB, 0, ANY_REQUESTER) as Grant
  assert.is(reservations.grant(100 * MIB, 25 * MIB, ANY_REQUESTER), null)
  assert.equal(reservations.grant(MIB, 0, ANY_REQUESTER), { bytes: 0, room: 30 * MIB })
  assert.is(reservations.grant(MIB, 100, ANY_REQUESTER), null)
  reservations.release(earlier, 0, ANY_REQUESTER)
  assert.is(reservations.grant(100 * MIB, 25 * MIB, ANY_REQUESTER)?.bytes, 25 * MIB)
  assert.is(reservations.grant(MIB, 0, ANY_REQUESTER)?.bytes, 0)
})

test('a write for which there is no room is refused without waiting for others', () => {
  const { reservations } = member(LIMIT - 30 * MIB)
  reservations.grant(MIB, 0, ANY_REQUESTER)
  assert.is(reservations.grant(200 * MIB, 31 * MIB, ANY_REQUESTER)?.room, 30 * MIB)
  assert.equal(member(LIMIT).reservations.grant(MIB, 0, ANY_REQUESTER), { bytes: 0, room: 0 })
})

test('a client without credit fills the state exactly to the limit', () => {
  const { machine, write } = member(0)
  while (write(MIB, ANY_REQUESTER));
  assert.is(machine.sizes.liveBytes, LIMIT)
})

test('a thousand producers that keep trying leave credit for a worker, which regains what it frees', () => {
  const { machine, write } = member(LIMIT)
  const producers = Array.from({ length: 1000 }, withCredit)
  for (let round = 0; round < 100; round++) for (const producer of producers) write(1000, producer)
  assert.ok(machine.sizes.liveBytes < 1.125 * LIMIT)
  const worker = withCredit()
  for (let job = 0; job < 100; job++) assert.ok(write(5000, worker) && write(-5000, worker))
})

test('a producer that connects once per job gets one credit, and a worker gets a new one after it has stopped', () => {
  const { machine, write } = member(LIMIT)
  const requesters = new Requesters()
  const connectedAt = (ms: number) => requesters.of({ sinceMs: ms, lastMs: ms })
  for (let ms = 0; ms < 50_000; ms += 10) write(1000, connectedAt(ms))
  assert.ok(machine.sizes.liveBytes < 1.01 * LIMIT)
  assert.ok(write(100_000, requesters.of({ sinceMs: 0, lastMs: 50_000 })), 'an older connection has its own credit')
  assert.ok(write(100_000, connectedAt(51_000)))
})

test('no limit applies to a state machine that does not report its size', () => {
  const limit = new MemoryLimit({}, SILENT, configured(1))
  assert.is(new Reservations(limit, 3).grant(MIB, 0, ANY_REQUESTER)?.bytes, Number.POSITIVE_INFINITY)
  assert.is(limit.metrics.memoryLimitBytes, null)
})

test('the limit of a member counts until the member is removed', () => {
  const limit = new MemoryLimit(machineOf(0), SILENT, configured(LIMIT))
  limit.heard(1, { memoryLimit: 2 * LIMIT, diskLimit: 0 })
  limit.heard(2, { memoryLimit: MIB, diskLimit: 0 })
  limit.keepOnly(initialMembership(['a:1', 'b:1', 'c:1']), 0)
  assert.is(limit.bytes, MIB)
  limit.keepOnly(initialMembership(['a:1', 'b:1']), 0)
  assert.is(limit.bytes, LIMIT)
})

test('a disk counts until the data exceed its limit and the reserve; the memory of its member always counts', () => {
  const machine = machineOf(0)
  const limit = new MemoryLimit(machine, SILENT, configured(4000))
  limit.keepOnly(initialMembership(['a:1', 'b:1', 'c:1']), 0)
  limit.heard(1, { memoryLimit: 4000, diskLimit: 2400 })
  limit.heard(2, { memoryLimit: 1600, diskLimit: 800 })
  const limitAt = (bytes: number) => {
    machine.sizes.liveBytes = bytes
    limit.poll(0)
    return limit.bytes
  }
  assert.equal([900, 901, 2700, 2701, 2700, 900].map(limitAt), [800, 1600, 1600, 800, 1600, 800])
  assert.equal(limit.setBy, { id: 2, disk: true })
})

test('the log reports once that the cluster is full, and once that it has room again', () => {
  const lines: string[] = []
  const machine = machineOf(0)
  const logger = { ...SILENT, warn: (_: object, line: string) => lines.push(line) }
  const limit = new MemoryLimit(machine, logger, configured(1000))
  for (const bytes of [980, 999, 980, 1010, 900, 980]) {
    machine.sizes.liveBytes = bytes
    limit.poll(0)
  }
  assert.match(lines.join('\n'), /^the memory limit is reached.*\n.*below the memory limit again$/)
})

test('the disk caps the default limit, also after it has grown; an explicit limit wins, with a warning', () => {
  const lines: object[] = []
  const space = { totalBytes: 512 * MIB }
  const logger = { ...SILENT, warn: (fields: object) => lines.push(fields) }
  const limit = new MemoryLimit(machineOf(0), logger, {
    memoryLimitBytes: null,
    defaultMemoryLimitBytes: 200 * MIB,
    space,
  })
  const state = () => [limit.bytes / MIB, limit.metrics.memoryLimitedByDisk, limit.warning !== null]
  const growTo = (mib: number) => {
    space.totalBytes = mib * MIB
    limit.poll(0)
    return state()
  }
  assert.equal(state(), [64, 1, false])
  limit.setOwn(100 * MIB)
  assert.equal(state(), [100, 0, true])
  assert.equal(growTo(1024), [100, 0, false])
  limit.setOwn(null)
  assert.equal(state(), [128, 1, false])
  assert.equal(growTo(2048), [200, 0, false])
  assert.equal(lines, [{ limitBytes: 100 * MIB, diskBytes: 512 * MIB }])
})

test.run()
