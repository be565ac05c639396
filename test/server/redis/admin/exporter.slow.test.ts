import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freePorts } from '../../../support/ports.ts'
import { requiring } from '../../../support/requirements.ts'
import { HANG_MS } from '../../../support/until.ts'
import { Client } from '../compatibility/conversation.ts'
import { RedisPorts } from '../ports.ts'
import { RealRedis, redisBinary } from '../real-redis.ts'

const test = suite('the Prometheus exporter of Redis')
const EXPORTER = 'prometheus-redis-exporter'

const WORKLOAD = `
  set a 1; set b 2 ex 10000; get a; get none; mget a b none; exists a none; incr a; getset a 5; set a 6 get; ttl b
  getdel none; getex b; strlen a; type none; copy a a2; rename a2 a3; del a3; bitfield a get u8 0; keys zz*; scan 0
  rpush list 1 2 3; lrange list 0 -1; llen none; lpop list; blpop list 1; sort list by weight*
  hset hash f v; hget hash f; hget hash other; hgetall none; expire hash 20000
  sadd set m; sismember set m; sunionstore union set none; zadd zset 1 m; zscore zset m; zrange none 0 -1
  xadd stream 1 f v; xgroup create stream g 0; xrange stream - +; xack stream g 1
  pfadd visitors ada; pfcount visitors; pfmerge all visitors none
  watch a; multi; get a; get none; incr list; set c 1; exec; multi; get a; discard; multi; get a; exec
  eval "redis.call('get', KEYS[1]) return redis.call('hget', 'undeclared:key', 'f')" 1 a
  get; get list; incrby a x; nonsense; evalsha ${'0'.repeat(40)} 0; publish channel message; module list
  set brief1 1 px 50; set brief2 1 px 50; select 3; set d 1 ex 10000; set e 1; set brief3 1 px 50`
  .trim()
  .split(/;\s|\n\s*/)

/** The series that must equal those of Redis. The second pattern is for those that cover the cluster. */
const OF_CLIENTS = /^redis_(commands(_failed_calls|_rejected_calls)?|errors|keyspace_hits|keyspace_misses)_total\b/
const OF_CLUSTER = /^redis_(db_keys|db_keys_expiring|expired_keys_total|evicted_keys_total|up)\b/

/** The other series that the exporter's dashboard and the usual alerts need. */
const POSITIVE = [
  'redis_commands_duration_seconds_total{cmd="set"}',
  'redis_config_maxclients',
  'redis_connected_clients',
  'redis_db_avg_ttl_seconds{db="db0"}',
  'redis_memory_max_bytes',
  'redis_memory_used_bytes',
  'redis_memory_used_peak_bytes',
  'redis_net_input_bytes_total',
  'redis_net_output_bytes_total',
  'redis_total_system_memory_bytes',
]

async function run(port: number, commands: readonly string[]): Promise<void> {
  const client = new Client(port)
  try {
    for (const command of commands) await client.ask(command)
    await client.untilReply('info stats', /expired_keys:3 /)
  } finally {
    client.close()
  }
}

/** Starts an exporter, and returns the lines of its first scrape. */
async function scrape(redisPort: number): Promise<string[]> {
  const address = `127.0.0.1:${await freePorts(1)}`
  const args = [`-redis.addr=127.0.0.1:${redisPort}`, `-web.listen-address=${address}`, '-include-system-metrics']
  const exporter = spawn(EXPORTER, args, { stdio: 'ignore' })
  const exited = once(exporter, 'exit')
  try {
    for (const endMs = performance.now() + HANG_MS; performance.now() < endMs; await pause(50)) {
      const response = await fetch(`http://${address}/metrics`).catch(() => null)
      if (response !== null) return (await response.text()).split('\n')
    }
    throw new Error('the exporter did not start')
  } finally {
    exporter.kill()
    await exited
  }
}

/** Leaves out `INFO`, because the test polls with it. */
function select(lines: readonly string[], pattern: RegExp): string[] {
  return lines.filter((line) => pattern.test(line) && !line.includes('cmd="info"'))
}

const program = redisBinary()
const define = requiring(test, 'Redis 8', EXPORTER)

define('reports the same counts as for a Redis with the same workload', async () => {
  const redis = await RealRedis.start(program as string)
  const ports = await RedisPorts.open()
  try {
    for (const port of [ports.port(0), redis.port]) await run(port, ['config resetstat', ...WORKLOAD])
    await run(ports.port(1), [])
    const [ours, peer, theirs] = [await scrape(ports.port(0)), await scrape(ports.port(1)), await scrape(redis.port)]
    assert.ok(select(theirs, OF_CLIENTS).length > 100 && theirs.includes('redis_db_keys{db="db3"} 2'))
    assert.equal(select(ours, OF_CLIENTS), select(theirs, OF_CLIENTS))
    for (const lines of [ours, peer]) assert.equal(select(lines, OF_CLUSTER), select(theirs, OF_CLUSTER))
    assert.ok(peer.includes('redis_keyspace_hits_total 0'))
    const values = new Map(ours.map((line) => line.split(' ') as [string, string]))
    for (const series of POSITIVE) assert.ok(Number(values.get(series)) > 0, series)
    await scrape(ports.port(1))
    assert.not.match(await ports.client(1).ask('info errorstats'), /errorstat_ERR/, 'scrapes cause no errors')
  } finally {
    redis.stop()
    await ports.close()
  }
})

test.run()
