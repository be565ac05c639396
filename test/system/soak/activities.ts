/** What the clients of the soak do. Their keys are bounded, and so is the size of each. */
import * as assert from 'uvu/assert'
import type { Client } from '../../../src/client/index.ts'
import { encodeCommand } from '../../server/redis/compatibility/conversation.ts'
import { Violation } from '../chaos/round.ts'
import { IDS } from '../leaks/cluster.ts'
import { type Ports, SECRET } from '../leaks/ports.ts'
import { http, OF_CLIENTS, redis } from '../leaks/recurring.ts'
import type { Wire } from '../leaks/wire.ts'
import { FEED } from './commands.ts'
import type { Activity, Turns } from './load.ts'

export const FOLLOWER = 3

/** A key that clients of all replicas increment. */
export class Counter {
  static readonly KEY = 'counter'
  acknowledged = 0
  /** Includes the increments that are in flight, or have failed and may have been applied. */
  sent = 0

  /** @param send increments the key, and resolves with its new value */
  async increment(send: () => Promise<number>): Promise<void> {
    const least = this.acknowledged + 1
    this.sent++
    this.#check(await send(), least)
    this.acknowledged++
  }

  /** @param get reads the key linearizably */
  async read(get: () => Promise<unknown>): Promise<void> {
    const least = this.acknowledged
    this.#check(Number(await get()), least)
  }

  #check(value: number, least: number): void {
    if (!(value >= least && value <= this.sent))
      throw new Violation(`the counter is ${value}, after ${least} acknowledged increments of ${this.sent}`)
  }
}

function expect(actual: unknown, expected: unknown): void {
  if (actual !== expected) throw new Violation(`expected ${expected}, got ${actual}`)
}

/** Sends inline commands, and resolves with their replies. Rejects if one is an error. */
async function pipeline(wire: Wire, ...commands: string[]): Promise<string> {
  const replies = await wire.ask(`${commands.join('\r\n')}\r\nPING\r\n`, /\+PONG\r\n$|(^|\n)-[A-Z].*\r\n/)
  const [error] = /^-[A-Z].*/m.exec(replies) ?? []
  if (error !== undefined) throw new Error(error)
  return replies
}

const lastInteger = (replies: string) => Number(/:(\d+)\r\n\+PONG\r\n$/.exec(replies)?.[1])

export const bodyOf = (response: string) => response.slice(response.indexOf('\r\n\r\n') + 4)

/** Writes each type of key. Most keys with a TTL expire before they are written again. */
function mixedWrites(n: number): string[] {
  const [key, member, value] = [n % 5, n % 20, 'v'.repeat(1 + ((n * 37) % 500))]
  return [
    `SET string/${n % 100} ${value} PX ${500 + (n % 7) * 500}`,
    `HSET hash/${key} ${member} ${value}`,
    `LPUSH list/${key} ${value}\r\nLTRIM list/${key} 0 19`,
    `SADD set/${key} ${member}\r\nSREM set/${key} ${(member + 10) % 20}`,
    `ZADD zset/${key} ${n} ${member}\r\nPEXPIRE zset/${key} ${n % 3 === 0 ? 100 : 60_000}`,
    `XADD stream/${key} MAXLEN 20 * field ${value}`,
  ]
}

const mixedReads = (n: number) => [`GET string/${n % 100}`, `HGETALL hash/${n % 5}`, `ZRANGE zset/${n % 5} 0 -1`]

const INCREMENTS = [
  `INCR ${Counter.KEY}`,
  `MULTI\r\nSET last value\r\nINCR ${Counter.KEY}\r\nEXEC`,
  `EVAL "return redis.call('incr', KEYS[1])" 1 ${Counter.KEY}`,
]

/** Returns the activities, whose connections last until they fail, except in the rows of the check for leaks. */
export function activities(ports: Ports, counter: Counter): Activity[] {
  const each = (name: string, pauseMs: number, act: (n: number) => Promise<unknown>): Activity => ({
    name,
    pauseMs,
    async run(turns) {
      for await (const n of turns) await act(n)
    },
  })
  const withRedis = async (id: number, use: (wire: Wire) => Promise<void>) => {
    const wire = await redis(ports, id)
    await use(wire).finally(() => wire.reset())
  }
  const ofRedis = (name: string, id: number, pauseMs: number, act: (wire: Wire, n: number) => Promise<unknown>) => ({
    name: `${name} at ${id}`,
    pauseMs,
    run: (turns: Turns) =>
      withRedis(id, async (wire) => {
        for await (const n of turns) await act(wire, n)
      }),
  })
  const ofLibrary = (name: string, id: number, pauseMs: number, use: (db: Client, turns: Turns) => Promise<void>) => ({
    name: `${name} at ${id}`,
    pauseMs,
    run: (turns: Turns) => ports.withClient(id, { secret: SECRET }, (db) => use(db, turns)),
  })
  let lastToken = 0

  const atMember = (id: number): Activity[] => [
    ofRedis('Redis commands', id, 400, async (wire, n) => {
      await pipeline(wire, ...mixedWrites(n), ...mixedReads(n))
      await counter.increment(async () => lastInteger(await pipeline(wire, INCREMENTS[n % 3] as string)))
    }),
    // These turn the logs for watches and followers over within minutes. The former keeps small values the longest.
    ofRedis('bulk writes', id, 1000, (wire, n) => {
      const pairs = Array.from({ length: 50 }, (_, i) => [`bulk/${id}/${i}`.padEnd(1000, '.'), `${n}`])
      return wire
        .ask(encodeCommand(['MSET', ...pairs.flat()]), /\r\n/)
        .then((reply) => assert.is(reply, '+OK\r\n', reply))
    }),
    ofRedis('blocking pops', id, 2000, async (wire, n) => {
      const push = () =>
        withRedis((id + 1) % 3, async (producer) => void (await pipeline(producer, `RPUSH jobs/${id} ${n}`)))
      await Promise.all([pipeline(wire, `BLPOP jobs/${id} 0`), push()])
    }),
    {
      name: `messages at ${id}`,
      pauseMs: 1000,
      run: (turns) =>
        withRedis(id, (subscriber) =>
          withRedis((id + 1) % 3, async (publisher) => {
            await subscriber.ask(`SUBSCRIBE news/${id}\r\n`, /:1\r\n/)
            for await (const n of turns) {
              await pipeline(publisher, `PUBLISH news/${id} ${n}`)
              await subscriber.ask('', new RegExp(`\n${n}\r\n`))
            }
          }),
        ),
    },
  ]

  const atAny = (id: number): Activity[] => [
    ofLibrary('the library', id, 1000, async (db, turns) => {
      const key = `watched/${id}`
      const watch = db.watch(key)
      await watch.ready
      const changes = watch[Symbol.asyncIterator]()
      for await (const n of turns) {
        await counter.increment(() => db.increment(Counter.KEY))
        await counter.read(() => db.get(Counter.KEY))
        await db.transaction({ then: [{ put: key, value: `${n}` }] })
        expect(await db.get(key, { consistency: 'min' }), `${n}`)
        expect((await changes.next()).value?.value, `${n}`)
      }
    }),
    ofLibrary('locks', id, 3000, async (db, turns) => {
      for await (const _ of turns) {
        await using lock = await db.lock('lock')
        // After a stall, the lock may have passed on before its holder learns that it had it.
        if (lock.token === lastToken) throw new Violation(`two holders have the token ${lastToken}`)
        lastToken = lock.token
      }
    }),
    each(`HTTP at ${id}`, 2000, async () => {
      await counter.increment(async () =>
        Number(bodyOf(await http(ports, id, `POST /kv/${Counter.KEY}/increment`, '1'))),
      )
      await http(ports, id, 'GET /keys?prefix=string/&consistency=stale')
    }),
    each(`scrapes at ${id}`, 5000, () => http(ports, id, 'GET /metrics')),
  ]

  return [
    ...IDS.flatMap(atMember),
    ...[...IDS, FOLLOWER].flatMap(atAny),
    ofRedis('local reads', FOLLOWER, 200, (wire, n) => pipeline(wire, 'READONLY', ...mixedReads(n))),
    ofLibrary('timers and their feed', FOLLOWER, 500, async (db, turns) => {
      const feed = db.feed<number>(FEED)
      const events = feed.follow({ after: await feed.end() })
      let first: number | undefined
      for await (const n of turns) {
        first ??= n
        await db.call('remind', n)
        let event: number | undefined
        // The timer of a failed turn may still run.
        do event = (await events.next()).value?.event
        while (event !== undefined && event < first)
        expect(event, n)
      }
    }),
    // A backup takes a checkpoint. Replica 2 serves none, so it must start its checkpoints itself.
    each('backups', 20_000, (n) => http(ports, n % 2, 'GET /backup')),
    ...OF_CLIENTS.map(({ name, counts, repeat }) =>
      counts.checkpoints ? each(name, 20_000, () => repeat(ports, 0)) : each(name, 2000, (n) => repeat(ports, n)),
    ),
  ]
}
