/** The part of the load of an upgrade that tries the features of later formats. Add those of each new format. */
import * as assert from 'uvu/assert'
import { NEXT_FORMAT } from './next.ts'

/** The part of an ioredis client that is used here. */
export interface Connection {
  call(...words: string[]): Promise<unknown>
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

/** @param id occurs in no other call */
function featuresOf(id: string): Feature[] {
  const key = (name: string) => `${name}/${id}`
  return [
    // A time with microseconds can be a whole millisecond by chance, but it never equals the one before it.
    {
      since: 16,
      command: ['time'],
      scripts: 2,
      before: /^(\d+,(0|\d+000)(,|$)){2}$/,
      after: /^(\d+,\d+),(?!\1$)\d+,\d+$/,
    },
    { since: NEXT_FORMAT, command: ['attach', key('new'), 'a'], before: /^-ERR unknown .*command/i, after: /^1$/ },
  ]
}

/** The script stores what it gets, so that a replica which gets something else ends with another state hash. */
const STORING = `
  local reply = redis.pcall(unpack(ARGV))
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
    const redis = connect()
    const direct = featuresOf(id)
      .filter(({ scripts }) => scripts === undefined)
      .map((feature) => this.#try(feature, redis, feature.command))
    const scripted = featuresOf(`${id}s`).map((feature, i) => {
      const keys = [`reply/${id}/${i}`, ...feature.command.slice(1, 2)]
      return this.#try(feature, redis, ['eval', STORING, `${keys.length}`, ...keys, ...feature.command])
    })
    const outcomes = await Promise.allSettled([...direct, ...scripted])
    redis.disconnect()
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  /** Fails if a reply was wrong, or if the replica lacks the effect of an acknowledged command. */
  async check(redis: Connection): Promise<void> {
    assert.equal(this.#wrong, [], `unexpected replies: ${this.#wrong.join('; ')}`)
    const replies = await Promise.all(this.#effects.map(([read]) => replyTo(redis, read)))
    for (const [i, [read, reply]] of this.#effects.entries()) assert.is(replies[i], reply, shown(read))
  }

  async #try(feature: Feature, redis: Connection, words: readonly string[]): Promise<void> {
    const [min] = this.formats
    if (feature.setUp !== undefined) await redis.call(...feature.setUp)
    const reply = String(await Promise.all(Array.from({ length: feature.scripts ?? 1 }, () => replyTo(redis, words))))
    this.#compare(feature, min, reply)
    if (feature.effect !== undefined && feature.after.test(reply)) this.#effects.push(feature.effect)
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

function shown(words: readonly string[]): string {
  return words.map((word) => word.slice(0, 60)).join(' ')
}
