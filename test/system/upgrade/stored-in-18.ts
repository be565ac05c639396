/** What the backups and the directories hold from format 18 on. The names of its keys and timers start with `18TAG`. */
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { Client } from '../../../src/client/index.ts'
import { readResult, readStat } from '../../../src/store/encoding/command-results.ts'
import { statCommand } from '../../../src/store/encoding/commands.ts'
import { Client as RedisClient } from '../../server/redis/compatibility/conversation.ts'
import type { Step } from '../../store/transaction-steps.ts'
import { until } from '../../support/until.ts'

const YEAR_MS = 365 * 86_400_000
const CENTURY_MS = 100 * YEAR_MS
const YEAR_2100_MS = 4102444800000

/** A stamp that was not lowered is still ahead when a later release is tested. No stored TTL ends by then. */
export const AHEAD_MS = 50 * YEAR_MS

/** By then, each member has noticed a step of its clock, and has reconnected. */
const STEP_MS = 3000

const LARGE_VALUE = '0123456789abcdef'.repeat(1 << 14)

export interface Connections {
  readonly db: Client
  readonly redis: RedisClient
  /** Such as `{a}`. */
  readonly tag: string
  /** Whether the machine has `STEP_COMMANDS`. */
  readonly hasCommands: boolean
}

/** Repeats a command while the replica lacks the agreed time. */
async function ask(redis: RedisClient, command: string): Promise<string> {
  let reply = ''
  await until(async () => {
    reply = await redis.ask(command)
    return !reply.startsWith('-TRYAGAIN')
  }, command)
  assert.not.match(reply, /^-/, command)
  return reply
}

/** Gives a TTL to a string, a hash field and the holder of a lock. Returns by how much they outlast it, in ms. */
async function renew({ db, redis }: Pick<Connections, 'db' | 'redis'>, name: string, ttlMs: number): Promise<number[]> {
  await ask(redis, `set ${name}:string v px ${ttlMs}`)
  await ask(redis, `hsetex ${name}:hash px ${ttlMs} fields 1 f v`)
  await db.put(`locks/${name}/holder`, 'v', { ttlMs })
  const timeOf = async (read: string) => Number((await ask(redis, read)).split(':')[1])
  const times = [await timeOf(`pexpiretime ${name}:string`), await timeOf(`hpexpiretime ${name}:hash fields 1 f`)]
  const holder = readStat(readResult(await db.execute(statCommand(`locks/${name}/holder`))))
  return [...times, Number(holder?.expiresAt)].map((atMs) => atMs - ttlMs - Date.now())
}

/**
 * The members disconnect their clients, because they take a clock that jumps ahead for a suspension.
 *
 * @param stepClocks sets the clocks of all members {@link AHEAD_MS} ahead, and at its second call back again
 */
export async function storeFormat18(
  { db, tag, hasCommands }: Omit<Connections, 'redis'>,
  redisPort: number,
  stepClocks: () => void,
): Promise<void> {
  const name = `18${tag}`
  const step = () => {
    stepClocks()
    return pause(STEP_MS)
  }
  await step()
  const redis = new RedisClient(redisPort)
  await renew({ db, redis }, `${name}ahead`, CENTURY_MS)
  await step()
  await renew({ db, redis }, `${name}corrected`, CENTURY_MS)
  const renewal = ['multi', `pexpire ${name}corrected:string ${CENTURY_MS} xx`, 'exec']
  const stream = [1, 2, 3].map((seq) => `xadd ${name}feed ${seq}-1 f v`)
  const script = `eval_ro "return redis.call('xlen', KEYS[1])" 1 ${name}feed`
  for (const command of [...renewal, ...stream, `xgroup create ${name}feed workers 0`, script, script])
    await ask(redis, command)
  redis.close()
  await db.feed(`${name}feed`).trim('2-1')
  await db.put(`${name}large`, LARGE_VALUE)
  const entry = await db.ephemeral(`${name}ephemeral`, 'v', { ttlMs: 2000 })
  // It is renewed meanwhile.
  await pause(1000)
  await entry.release()
  if (hasCommands) await storeTimers(db, tag, name)
}

async function storeTimers(db: Client, tag: string, name: string): Promise<void> {
  const timer = (suffix: string, atMs: number, ...steps: Step[]): Step => {
    return ['schedule', name + suffix, atMs, 'do', [tag], ...steps]
  }
  await db.call('do', [tag], timer('rounded', YEAR_2100_MS + 0.5), timer('failed', 1, timer('delay', 60_000)))
  assert.match(`${await db.call('do', [tag], timer('refused', 60_000)).catch(String)}`, 'invalid atMs')
  const failed = () => Array.fromAsync(db.timers({ prefix: name, failed: true }))
  await until(async () => (await failed()).length === 1, 'the due timer has failed')
}

/** Checks what {@link storeFormat18} has stored. This changes its TTLs. */
export async function assertFormat18(connections: Connections): Promise<void> {
  const { db, redis, tag, hasCommands } = connections
  const name = `18${tag}`
  const expiryMs = Number((await ask(redis, `pexpiretime ${name}ahead:string`)).slice(1))
  assert.ok(expiryMs > Date.UTC(2026, 0) + AHEAD_MS + CENTURY_MS, 'the TTL was not set while the clocks were ahead')
  for (const suffix of ['ahead', 'corrected']) {
    for (const ms of await renew(connections, `${name}${suffix}`, YEAR_MS))
      assert.ok(Math.abs(ms) < 3_600_000, `a renewal of a TTL of ${name}${suffix} lasts ${ms} ms too long`)
  }
  assert.is(await ask(redis, `xrange ${name}feed - +`), '*1 *2 $3 3-1 *2 $1 f $1 v')
  assert.ok((await db.get(`${name}large`)) === LARGE_VALUE, 'the large value differs')
  assert.equal([await db.get(`${name}ephemeral`), await db.get(`locks/${name}ephemeral/ephemeral/token`)], [null, '1'])
  if (!hasCommands) return
  const [failed, ...others] = await Array.fromAsync(db.timers({ prefix: name }))
  assert.match(`${failed?.name}: ${failed?.error}`, /failed: .*invalid atMs/)
  assert.equal(others, [{ name: `${name}rounded`, atMs: YEAR_2100_MS + 1, command: 'do', args: [[tag]], error: null }])
}
