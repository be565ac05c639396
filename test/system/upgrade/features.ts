/** The part of the load of an upgrade that tries the features of later formats. Add those of each new format. */
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { NEXT_FORMAT } from './next.ts'

/** The part of an ioredis client that is used here. */
export interface Connection {
  call(...words: string[]): Promise<unknown>
  on(event: 'message', listener: (channel: string, message: string) => void): unknown
  disconnect(): void
}

/** Replies are compared as texts: an error starts with `-`, and commas separate the elements of an array. */
interface Feature {
  /** The format that introduces the feature. */
  readonly since: number
  /** A command that behaves alike in all formats, and runs first. */
  readonly setUp?: readonly string[]
  /** Its first argument, if it has one, is a key. */
  readonly command: readonly string[]
  /** If set, the command is tried only in this many pipelined scripts, whose replies count as one array. */
  readonly scripts?: number
  /** The replies below that format, and from it on. */
  readonly before: RegExp
  readonly after: RegExp
  /** A read that shows the effect for the rest of the test, and its reply. */
  readonly effect?: readonly [read: readonly string[], reply: string]
}

const MIB = 1 << 20
/** The stored directories keep these keys, so they must not expire. */
const CENTURY_MS = `${100 * 365 * 86_400_000}`
const LONG_KEY = { since: 14, before: /^-ERR .*\b1024\b/, after: /^OK$/ }
const LONG_STRING = { since: 14, before: /^-ERR string exceeds maximum allowed size \(1048576 bytes\)/ }
const MANY_FIELDS = Array.from({ length: 2001 }, (_, at) => [`${at}`, '']).flat()
const SCORED = [...'abcdefgh'].flatMap((member, rank) => [`${rank}`, member])

/** @param id occurs in no other call */
function featuresOf(id: string): Feature[] {
  const key = (name: string, bytes = 0) => `${name}/${id}`.padEnd(bytes, '.')
  const [plain, lasting, longest] = [key('plain', 1025), key('timed', 2049), key('longest', 8192)]
  const [bit, field, renewed] = [key('bit'), key('field'), key('renewed')]
  const [farBit, farField, range] = [key('far bit'), key('far field'), key('range')]
  return [
    { ...LONG_KEY, command: ['set', plain, id], effect: [['get', plain], id] },
    { ...LONG_KEY, command: ['set', lasting, id, 'exat', '4102444800'], effect: [['get', lasting], id] },
    { ...LONG_KEY, command: ['set', key('brief', 4096), id, 'px', '200'] },
    { ...LONG_KEY, command: ['hset', longest, 'field', id], after: /^1$/, effect: [['hget', longest, 'field'], id] },
    // These two only store the string in another form, which shows in the state hash.
    {
      since: 14,
      command: ['setbit', bit, '40000', '1'],
      before: /^0$/,
      after: /^0$/,
      effect: [['bitpos', bit, '1'], '40000'],
    },
    {
      since: 14,
      command: ['bitfield', field, 'incrby', 'u16', '39992', '777'],
      before: /^777$/,
      after: /^777$/,
      effect: [['bitfield_ro', field, 'get', 'u16', '39992'], '777'],
    },
    {
      ...LONG_STRING,
      command: ['setbit', farBit, '1000000000', '1'],
      after: /^0$/,
      effect: [['bitpos', farBit, '1'], '1000000000'],
    },
    {
      ...LONG_STRING,
      command: ['bitfield', farField, 'incrby', 'u16', `${8 * MIB - 8}`, '777'],
      after: /^777$/,
      effect: [['bitfield_ro', farField, 'get', 'u16', `${8 * MIB - 8}`], '777'],
    },
    {
      ...LONG_STRING,
      command: ['setrange', range, `${2 * MIB}`, id],
      after: new RegExp(`^${2 * MIB + id.length}$`),
      effect: [['getrange', range, `${2 * MIB}`, '-1'], id],
    },
    {
      ...LONG_STRING,
      setUp: ['setrange', 'full', `${MIB - 1}`, 'x'],
      command: ['append', 'full', 'y'],
      after: /^\d{7}$/,
      effect: [['getrange', 'full', `${MIB - 1}`, `${MIB}`], 'xy'],
    },
    {
      since: 14,
      setUp: ['set', 'letter', 'a'],
      command: ['bitpos', 'letter', '1', '-1', '-2'],
      before: /^-1$/,
      after: /^1$/,
    },
    {
      since: 14,
      setUp: ['zadd', 'scored', ...SCORED],
      command: ['zscan', 'scored', '0', 'count', '1'],
      before: /^[1-9]\d*,[a-h],\d$/,
      after: /^0,a,0,b,1,c,2,d,3,e,4,f,5,g,6,h,7$/,
    },
    {
      since: 15,
      setUp: ['set', key('lock'), id],
      command: ['delex', key('lock'), 'ifeq', id],
      before: /^-ERR unknown .*command/i,
      after: /^1$/,
      effect: [['exists', key('lock')], '0'],
    },
    {
      since: 15,
      command: ['set', key('unequal'), id, 'ifne', 'other'],
      before: /^-ERR syntax error/,
      after: /^OK$/,
      effect: [['get', key('unequal')], id],
    },
    // A time with microseconds can be a whole millisecond by chance, but it never equals the one before it.
    {
      since: 16,
      command: ['time'],
      scripts: 2,
      before: /^(\d+,(0|\d+000)(,|$)){2}$/,
      after: /^(\d+,\d+),(?!\1$)\d+,\d+$/,
    },
    // These two only leave their time in the snapshots, which the previous release could not read.
    { since: 18, setUp: ['set', renewed, id], command: ['pexpire', renewed, CENTURY_MS], before: /^1$/, after: /^1$/ },
    {
      since: 18,
      command: ['hsetex', key('fields'), 'px', CENTURY_MS, 'fields', '1', 'f', id],
      before: /^1$/,
      after: /^1$/,
      effect: [['hget', key('fields'), 'f'], id],
    },
    // The purge of these fields takes a second step, which has no time from that format on.
    {
      since: 19,
      setUp: ['hset', key('purged'), 'lasting', id],
      command: ['hsetex', key('purged'), 'px', '200', 'fields', `${MANY_FIELDS.length / 2}`, ...MANY_FIELDS],
      before: /^1$/,
      after: /^1$/,
      effect: [['hget', key('purged'), 'lasting'], id],
    },
    { since: NEXT_FORMAT, command: ['attach', key('new'), 'a'], before: /^-ERR unknown .*command/i, after: /^1$/ },
  ]
}

/** Both scripts store what they get, so that a replica which gets something else ends with another state hash. */
const STORING = `
  local reply = redis.pcall(unpack(ARGV))
  redis.call('set', KEYS[1], cjson.encode(reply))
  return reply`
const PUBLISHING = `
  local reply = { redis.call('publish', KEYS[2], ARGV[1]), unpack(ARGV) }
  redis.call('set', KEYS[1], cjson.encode(reply))
  return reply`

/** The errors of a replica that is starting or stopping. */
const UNAVAILABLE = /^(UNKNOWN|LOADING|TRYAGAIN|MISCONF|READONLY)/

/** Tries each feature, directly and in a script, and checks the replies against the format of the cluster. */
export class Features {
  /** The formats that the cluster may have. They differ only while an upgrade is being finalized. */
  formats: readonly [min: number, max: number]
  /** The first unexpected replies. */
  readonly #wrong: string[] = []
  /** The effects of the acknowledged commands. */
  readonly #effects: NonNullable<Feature['effect']>[] = []

  constructor(format: number) {
    this.formats = [format, format]
  }

  /**
   * Rejects if a connection is lost, or the replica is not available.
   *
   * @param connect returns a connection to one replica, which never reconnects or resends
   * @param id occurs in no other call
   */
  async tryAll(connect: () => Connection, id: string): Promise<void> {
    const [redis, subscriber, watcher] = [connect(), connect(), connect()]
    const direct = featuresOf(id)
      .filter(({ scripts }) => scripts === undefined)
      .map((feature) => this.#try(feature, redis, feature.command))
    const scripted = featuresOf(`${id}s`).map((feature, i) => {
      const keys = [`reply/${id}/${i}`, ...feature.command.slice(1, 2)]
      return this.#try(feature, redis, ['eval', STORING, `${keys.length}`, ...keys, ...feature.command])
    })
    const outcomes = await Promise.allSettled([
      ...direct,
      ...scripted,
      this.#publish(redis, subscriber, id),
      this.#watch(watcher, redis, id),
      this.#readInScript(redis, id),
    ])
    redis.disconnect()
    subscriber.disconnect()
    watcher.disconnect()
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  /** Fails if a reply was wrong, or if the replica lacks the effect of an acknowledged command. */
  async check(redis: Connection): Promise<void> {
    assert.equal(this.#wrong, [], `unexpected replies: ${this.#wrong.join('; ')}`)
    const replies = await Promise.all(this.#effects.map(([read]) => replyTo(redis, read)))
    for (const [i, [read, reply]] of this.#effects.entries()) assert.is(replies[i], reply, shown(read))
  }

  /** Keeps two `WATCH`es open on each replica during an upgrade: one of a key that is then rewritten, and one not. */
  async watchDuring(connects: readonly (() => Connection)[], upgrade: () => Promise<void>): Promise<void> {
    const writer = (connects[0] as () => Connection)()
    const watchers = connects.flatMap((connect) => ['rewritten', 'untouched'].map((key) => ({ key, redis: connect() })))
    try {
      await writer.call('mset', 'rewritten', '1', 'untouched', '1')
      for (const { key, redis } of watchers) await redis.call('watch', key)
      await upgrade()
      await writer.call('set', 'rewritten', '1')
      for (const { key, redis } of watchers) {
        const reply = await execOf(redis, 'committed')
        if (key === 'untouched') assert.is(reply, 'OK', 'an open WATCH survives the upgrade')
        else if (this.formats[0] >= 17) assert.is(reply, 'null', 'an open WATCH sees a write after the upgrade')
      }
    } finally {
      for (const redis of [writer, ...watchers.map(({ redis }) => redis)]) redis.disconnect()
    }
  }

  /** In every format, a write that the replica has executed aborts the transaction. */
  async #watch(watcher: Connection, writer: Connection, id: string): Promise<void> {
    const [min] = this.formats
    const key = `guard/${id}`
    await writer.call('set', key, '1')
    await watcher.call('watch', key)
    await writer.call('set', key, '1')
    this.#compare(
      { since: 0, command: ['exec', key], before: /^null$/, after: /^null$/ },
      min,
      await execOf(watcher, key),
    )
    await watcher.call('watch', key)
    if ((await execOf(watcher, key)) === 'OK') this.#effects.push([['get', key], 'done'])
  }

  /** From format 18 on, a read-only script may bypass the log. In every format, it sees an acknowledged write. */
  async #readInScript(redis: Connection, id: string): Promise<void> {
    const [min] = this.formats
    const key = `read/${id}`
    await redis.call('set', key, 'written')
    const command = ['eval_ro', "return redis.call('get', KEYS[1])", '1', key]
    this.#compare({ since: 18, command, before: /^written$/, after: /^written$/ }, min, await replyTo(redis, command))
  }

  async #try(feature: Feature, redis: Connection, words: readonly string[]): Promise<void> {
    const [min] = this.formats
    if (feature.setUp !== undefined) await redis.call(...feature.setUp)
    const reply = String(await Promise.all(Array.from({ length: feature.scripts ?? 1 }, () => replyTo(redis, words))))
    this.#compare(feature, min, reply)
    if (feature.effect !== undefined && feature.after.test(reply)) this.#effects.push(feature.effect)
  }

  async #publish(redis: Connection, subscriber: Connection, id: string): Promise<void> {
    const [min] = this.formats
    const channel = `channel/${id}`
    await subscriber.call('subscribe', channel)
    const reply = await replyTo(redis, ['eval', PUBLISHING, '2', `reply/${id}`, channel, 'first', 'second'])
    // The count is only known if the subscriber has stayed connected.
    await subscriber.call('ping')
    const feature = { since: 14, command: ['publish', channel], before: /^0,first,second$/, after: /^1,first,second$/ }
    this.#compare(feature, min, reply)
  }

  /**
   * Publishes in all ways at one replica. A subscriber at another one must get each message once and in order. Rejects
   * like {@link tryAll}, and closes both connections.
   */
  async tryMessages(redis: Connection, subscriber: Connection, id: string): Promise<void> {
    const [channel, sent, received] = [`messages/${id}`, [] as string[], [] as string[]]
    const send = (...words: string[]) => redis.call(...words, channel, String(sent.push(String(sent.length + 1))))
    try {
      subscriber.on('message', (_, message) => received.push(message))
      await subscriber.call('subscribe', channel)
      for (let round = 0; round < 10; round++) {
        await Promise.all([
          send('publish'),
          send('eval', "redis.call('publish', KEYS[1], ARGV[1])", '1'),
          send('publish'),
        ])
        await Promise.all([redis.call('multi'), redis.call('incr', channel), send('publish'), redis.call('exec')])
        await pause(20)
      }
      // A message may be lost with either replica, which then fails this call.
      for (let left = 200; left > 0 && received.length < sent.length; left--)
        await Promise.all([pause(100), redis.call('ping'), subscriber.call('ping')])
      if (String(received) !== String(sent)) this.#wrong.push(`messages in format ${this.formats}: ${received}`)
    } finally {
      for (const connection of [redis, subscriber]) connection.disconnect()
    }
  }

  /** @param min the lowest format that the cluster may have had when the command was sent */
  #compare({ since, command, before, after }: Feature, min: number, reply: string): void {
    const [, max] = this.formats
    const isRight = (min < since && before.test(reply)) || (max >= since && after.test(reply))
    if (!isRight && this.#wrong.length < 10) this.#wrong.push(`${shown(command)} in format ${min} to ${max}: ${reply}`)
  }
}

function replyTo(redis: Connection, words: readonly string[]): Promise<string> {
  return redis.call(...words).then(String, (error: Error) => {
    if (error.name !== 'ReplyError' || UNAVAILABLE.test(error.message)) throw error
    return `-${error.message}`
  })
}

/** Sets a key in a transaction, and returns the reply to `EXEC`. */
async function execOf(redis: Connection, key: string): Promise<string> {
  await redis.call('multi')
  await redis.call('set', key, 'done')
  return await replyTo(redis, ['exec'])
}

function shown(words: readonly string[]): string {
  return words.map((word) => word.slice(0, 60)).join(' ')
}
