import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { meter } from '../../../../src/store/base/meter.ts'
import { Random } from '../../../support/random.ts'
import type { Client } from '../compatibility/conversation.ts'
import { randomCommand } from '../compatibility/random-commands.ts'
import { LocalClient } from '../local-client.ts'
import { RedisPorts } from '../ports.ts'

const test = suite('INFO and SLOWLOG')

let ports: RedisPorts
let client: Client

test.before(async () => {
  ports = await RedisPorts.open({ commandLimits: { maxCommandWorkMs: 20, maxCommandMemoryBytes: 2 << 20 } })
})
test.before.each(async () => {
  client = ports.client(0)
  // No command takes 1,000 s, however busy the machine is.
  await pipeline('flushall', 'config set slowlog-log-slower-than 1000000000', 'slowlog reset', 'config resetstat')
})
test.after.each(() => ports.closeClients())
test.after(() => ports.close())

function pipeline(...lines: readonly string[]): Promise<string[]> {
  client.write(lines.map((line) => `${line}\r\n`).join(''))
  return client.replies(lines.length)
}

async function field(name: string): Promise<string> {
  return new RegExp(` ${name}:(\\S+)`).exec(await client.ask('info all'))?.[1] ?? ''
}

test('a script that is retried with its undeclared keys counts once, like the commands behind it', async () => {
  await pipeline(`eval "redis.call('get', KEYS[1]) return redis.call('incr', 'other:key')" 1 k`, 'get other:key')
  assert.ok(Number(await field('scripts_with_undeclared_keys')) > 0)
  assert.match(await field('cmdstat_eval'), /^calls=1,/)
  assert.match(await field('cmdstat_incr'), /^calls=1,/)
  assert.match(await field('cmdstat_get'), /^calls=2,/)
  assert.equal([await field('keyspace_hits'), await field('keyspace_misses')], ['1', '1'])
})

test('a queued command counts only when EXEC runs it', async () => {
  await pipeline('multi', 'get a', 'discard', 'multi', 'get a', 'exec')
  assert.match(await field('cmdstat_get'), /^calls=1,.*rejected_calls=0/)
})

test('each command of a group that halts keeps its own profile', async () => {
  const keys = Array.from({ length: 20 }, (_, at) => `bits${at}`)
  const halts = () => ports.replicas.replica(0).metrics().resends.work ?? 0
  const before = halts()
  await pipeline(...keys.flatMap((key) => [`strlen ${key}`, `setrange ${key} 750000 x`, `exists ${key} ${key}`]))
  assert.ok(halts() > before)
  assert.match(await field('cmdstat_setrange'), /^calls=20,usec=[1-9]/)
  assert.equal([await field('keyspace_hits'), await field('keyspace_misses')], ['40', '20'])
  await client.ask('flushall')
  assert.ok(Number(await field('used_memory_peak')) > 5e6 && Number(await field('used_memory')) < 1e6)
})

test('network bytes are exact, and the clients of other replicas and of the library are not counted', async () => {
  await client.ask('set k v')
  await client.ask('config resetstat')
  await ports.client(1).ask('set k v get')
  await ports.replicas.replica(0).get('k')
  const stats = await client.ask('info stats')
  assert.match(stats, `total_net_input_bytes:${'info stats\r\n'.length} total_net_output_bytes:${'+OK\r\n'.length} `)
  assert.match(stats, 'keyspace_hits:0 ')
})

test('a write beyond the memory limit counts as rejected', async () => {
  await pipeline('config set maxmemory 1')
  await pipeline('setbit large 2000000 1')
  await pipeline('config set maxmemory 0')
  assert.match(await field('cmdstat_setbit'), /^calls=0,.*rejected_calls=1,failed_calls=0/)
  assert.is(await field('errorstat_OOM'), 'count=1')
  await client.ask(`eval "return {err = 'OOM of its own'}" 0`)
  assert.match(await field('cmdstat_eval'), /^calls=1,.*rejected_calls=0,failed_calls=1/)
})

test('scripts cannot create an unlimited number of error counters', async () => {
  await pipeline(...Array.from({ length: 200 }, (_, at) => `eval "return {err = ARGV[1]}" 0 "E${at} failed"`))
  assert.is((await client.ask('info errorstats')).match(/errorstat_/g)?.length, 128)
  assert.is(await field('total_error_replies'), '200')
})

test('the slow log names a command that comes near a limit or exceeds it, and no other', async () => {
  await pipeline('set a 1', 'setrange large 750000 x', 'get a', 'eval "while true do end" 0', 'get a')
  const log = await client.ask('slowlog get')
  assert.match(log, /^\*2 .*eval .*used 600% of --max-command-work-ms.*setrange .*used 7\d% of --max-command-memory/)
})

test('the slow log shortens arguments, keeps the newest entries, and has no password', async () => {
  await pipeline('client setname me', 'config set slowlog-log-slower-than 0')
  const secrets = ['auth s3cr3t', 'hello 2 auth default s3cr3t', 'config set requirepass s3cr3t']
  await pipeline(...secrets, 'acl setuser ada >s3cr3t', 'multi', ...secrets, 'exec')
  await pipeline(`rpush list ${'x'.repeat(130)} ${'y '.repeat(40)}`)
  const log = await client.ask('slowlog get -1')
  assert.not.match(log, /s3cr3t/)
  assert.is(log.match(/auth \$10 \(redacted\)/g)?.length, 2)
  assert.match(log, /x\.\.\. \(2 more bytes\) .* \(12 more arguments\) \$\d+ 127\.0\.0\.1:\d+ \$2 me /)
  assert.equal(await pipeline('config set slowlog-max-len 2', 'ping', 'slowlog len'), ['+OK', '+PONG', ':2'])
  assert.match(await client.ask('config set slowlog-max-len 10001'), /between 0 and 10000/)
})

test('the totals of TTLs follow renewals, moves, rollbacks and a restore', () => {
  const local = new LocalClient()
  local.say('set a 1 px 5; pexpire a 1000; rpush b 1; pexpire b 3000; rpush b 2; set c 1 px 7; persist c')
  local.say('set d 1 px 500; move d 3; set far 1 pxat 9007199254740001; del far')
  local.knowsTime = false
  assert.match(local.say('multi; del a; flushall; pexpire b 1; set e 1 px 1; exec'), /^-TRYAGAIN/)
  const restored = new KeyValueStore()
  restored.restore([...local.store.snapshot()])
  for (const { databases } of [local.store, restored]) {
    assert.equal(databases[0], { keys: 3, expiring: 2, meanExpiryMs: local.nowMs + 2000 })
    assert.equal(databases[3], { keys: 1, expiring: 1, meanExpiryMs: local.nowMs + 500 })
  }
})

test('profiling changes neither the reply of a command nor its metered work', () => {
  class ProfiledStore extends KeyValueStore {
    override apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
      result.acceptsProfile = true
      super.apply(bytes, start, end, result)
    }
  }
  const [plain, profiled] = [
    new LocalClient(new KeyValueStore({}, () => 0.5)),
    new LocalClient(new ProfiledStore({}, () => 0.5)),
  ]
  profiled.store.profiler.now = () => 0
  const random = new Random(1)
  for (let count = 0; count < 5000; count++) {
    const command = randomCommand(random)
    const [one, other] = [plain, profiled].map((local) => `${local.ask(command)} ${meter.work}`)
    assert.is(other, one, command.join(' '))
  }
})

test.run()
