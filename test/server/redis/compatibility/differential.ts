import { databaseOf } from '../../../../src/store/encoding/databases.ts'
import type { RespVersion } from '../../../../src/store/encoding/resp-writer.ts'
import type { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { LocalClient } from '../local-client.ts'
import type { RealRedis } from '../real-redis.ts'
import { endOf } from './conversation.ts'
import { keysIn, MEMBERS, UNORDERED } from './random-commands.ts'

type Command = readonly string[]

/** How the store runs a command. A script runs on both sides. */
export type Way = 'alone' | 'multi' | 'script'

/** A difference between the store and Redis. */
export interface Difference {
  /** `reply`, `events`, `watch KEY`, `watch in flight KEY`, or the command that inspected a key afterwards. */
  readonly what: string
  readonly ours: string
  readonly theirs: string
}

/** The commands that show everything that a key of each type holds, apart from its TTL. */
const CONTENTS: { readonly [type: string]: (key: string) => Command[] } = {
  none: () => [],
  string: (key) => [['get', key]],
  list: (key) => [['lrange', key, '0', '-1']],
  set: (key) => [['smembers', key]],
  zset: (key) => [['zrange', key, '0', '-1', 'WITHSCORES']],
  hash: (key) => [
    ['hgetall', key],
    ['hpexpiretime', key, 'FIELDS', String(MEMBERS.length), ...MEMBERS],
  ],
  stream: (key) => [
    ['xinfo', 'stream', key, 'FULL', 'COUNT', '0'],
    ...['g', 'k'].flatMap((group) => [
      ['xpending', key, group],
      ['xpending', key, group, '-', '+', '1000'],
    ]),
  ],
}

/**
 * Runs each command on a store and on a real Redis, and compares the reply, whether the command aborts a `WATCH`, its
 * keyspace events, and the whole of each key that it names.
 *
 * Redis stops its clock during a transaction. So each command runs there behind `TIME` in a transaction, and the store
 * gets that time: TTLs, idle times and delivery times must then be equal to the millisecond.
 */
export class Differential {
  readonly #redis: RealRedis
  readonly #redisWatcher: RealRedis
  readonly #redisSubscriber: RealRedis
  readonly #events: string[] = []
  readonly #client: LocalClient
  readonly #watcher: LocalClient
  /** Its `EXEC` is in flight while the command runs, so its local watch cannot help it. */
  readonly #earlyWatcher: LocalClient
  readonly #version: RespVersion

  /** Call {@link reset} first. */
  constructor(redis: RealRedis, store: KeyValueMachine, version: RespVersion) {
    this.#redis = redis
    this.#redisWatcher = redis.anotherClient()
    this.#redisSubscriber = redis.anotherClient()
    store.onKeyEvent((event, stored) => {
      const [database, key] = databaseOf(stored)
      this.#events.push(`${database} ${event} ${Buffer.from(key).toString('latin1')}`)
    })
    this.#client = new LocalClient(store)
    this.#watcher = new LocalClient(store)
    this.#earlyWatcher = new LocalClient(store)
    for (const client of [this.#client, this.#watcher, this.#earlyWatcher]) client.hasInstances = true
    this.#version = version
  }

  /** Removes all keys on both sides. */
  async reset(): Promise<void> {
    await this.#redis.ask([['config', 'set', 'notify-keyspace-events', 'KEA']])
    await this.#redisSubscriber.ask([['psubscribe', '__keyevent@*']])
    await this.#redisSubscriber.messages()
    await this.#redis.ask([['hello', String(this.#version)], ['flushall']])
    this.#client.ask(['flushall'])
  }

  /**
   * Returns the first difference, or null.
   * @param watched the key that another client watches meanwhile
   */
  async run(command: Command, watched: string, way: Way = 'alone'): Promise<Difference | null> {
    const sent = way === 'script' ? ['eval', 'redis.pcall(unpack(ARGV))', '0', ...command] : command
    this.#watcher.ask(['watch', watched])
    for (const first of [['watch', watched], ['multi']]) this.#earlyWatcher.ask(first)
    const earlyExec = this.#earlyWatcher.send(['exec'])
    await this.#redisWatcher.ask([['watch', watched]])
    const [theirs] = (await this.#askRedis([sent])) as [string]
    const ours = way === 'multi' ? this.#askInMulti(sent) : this.#ask(sent)
    const inspections = keysIn(command).flatMap((key) => this.#inspect(key))
    const [[, theirExec], contents] = await Promise.all([
      this.#redisWatcher.ask([['multi'], ['exec']]),
      this.#askRedis(inspections),
    ])
    this.#watcher.ask(['multi'])
    const execs = { watch: this.#watcher.ask(['exec']).toString('latin1'), 'watch in flight': earlyExec() }
    const pairs = [
      pairOf('reply', command, ours, theirs),
      ...inspections.map((one, at) => pairOf(one.join(' '), one, this.#ask(one), contents[at] as string)),
    ]
    for (const [what, ourExec] of Object.entries(execs)) {
      if (mayDifferForWatch(command, way === 'script' ? null : ours, ourExec)) continue
      pairs.push(pairOf(`${what} ${watched}`, ['exec'], ourExec, theirExec as string))
    }
    const messages = (await this.#redisSubscriber.messages()).matchAll(/@(\d+)__:(.+)\r\n\$\d+\r\n(.*)\r\n/g)
    const events = {
      ours: this.#events.splice(0).join(),
      theirs: Array.from(messages, (m) => m.slice(1).join(' ')).join(),
    }
    if (!mayDifferInEvents(command, events.theirs)) pairs.push({ what: 'events', ...events })
    return pairs.find((pair) => pair.ours !== pair.theirs) ?? null
  }

  #inspect(key: string): Command[] {
    const type = this.#ask(['type', key]).slice(1, -2)
    return [['type', key], ['pexpiretime', key], ...(CONTENTS[type]?.(key) ?? [])]
  }

  #ask(command: Command): string {
    return this.#client.ask(command, this.#version).toString('latin1')
  }

  #askInMulti(command: Command): string {
    const [, queued, exec] = [['multi'], command, ['exec']].map((one) => this.#ask(one)) as [string, string, string]
    return queued.startsWith('-') ? queued : (elementsOf(exec)[0] ?? exec)
  }

  /** Also sets the store's clock to the time at which Redis ran the commands. */
  async #askRedis(commands: readonly Command[]): Promise<string[]> {
    const replies = await this.#redis.ask([['multi'], ['time'], ...commands, ['exec']])
    const exec = replies.pop() as string
    // A command with the wrong number of arguments is refused when it is queued.
    if (exec.startsWith('-')) return replies.slice(2)
    const [time, ...results] = elementsOf(exec)
    const [seconds, micros] = elementsOf(time as string).map((bulk) => Number(bulk.split('\r\n')[1]))
    this.#client.nowMs = (seconds as number) * 1000 + Math.floor((micros as number) / 1000)
    return results
  }
}

/** See docs/redis-differences.md: only epaxos aborts after two kinds of changes, and only Redis after one read. */
function mayDifferForWatch([name]: Command, reply: string | null, ourExec: string): boolean {
  if (ourExec !== '*-1\r\n') return name === 'pfcount'
  return name === 'xsetid' || (name === 'bitfield' && (reply === null || /^(\$-1|_)\r$/m.test(reply)))
}

/** See docs/redis-differences.md: only Redis stores the keys of an `MSETEX` whose expiry time has passed. */
function mayDifferInEvents([name]: Command, theirs: string): boolean {
  return name === 'msetex' && theirs.includes('expired')
}

function pairOf(what: string, [name = '']: Command, ours: string, theirs: string): Difference {
  return { what, ours: comparable(name, ours), theirs: comparable(name, theirs) }
}

/** Removes from a reply what may differ (docs/redis-differences.md), and puts it on one line. */
function comparable(name: string, reply: string): string {
  const parts = UNORDERED[name]
  let text = reply
  if (parts !== undefined && '*~%'.includes(reply[0] as string)) {
    text = reply.slice(0, reply.indexOf('\r\n') + 2) + elementsOf(reply, parts).sort().join('')
  }
  if (name === 'xinfo') text = withoutInternals(text)
  if (name === 'get') text = text.replace(CACHED_CARDINALITY, '')
  return text.replaceAll('\r\n', ' ')
}

/** Only Redis updates these bytes in the header of a HyperLogLog. */
const CACHED_CARDINALITY = /(?<=^\$\d+\r\nHYLL.{4}).{8}/s

/** These fields of `XINFO STREAM` describe how Redis stores a stream, or belong to commands that the store lacks. */
const INTERNALS = /\$\d+\r\n(radix-tree-\w+|idmp-\w+|[pi]ids-\w+|nacked-count)\r\n:\d+\r\n/g

function withoutInternals(reply: string): string {
  // The length of a map changes with its fields.
  return reply.replaceAll(INTERNALS, '').replaceAll(/[*%]\d+\r\n(?=\$6\r\nlength|\$4\r\nname)/g, '{')
}

/** The elements of an aggregate reply, `parts` at a time. */
function elementsOf(reply: string, parts = 1): string[] {
  const elements: string[] = []
  for (let at = reply.indexOf('\r\n') + 2; at < reply.length;) {
    let end = at
    for (let i = 0; i < parts; i++) end = endOf(reply, end)
    elements.push(reply.slice(at, end))
    at = end
  }
  return elements
}
