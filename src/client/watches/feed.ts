import type { Abortable } from '../../consensus/base/abort.ts'
import { assertNumber } from '../../consensus/base/input.ts'
import type { Runtime } from '../../consensus/base/runtime.ts'
import { assertNames, built } from '../../consensus/execution/arguments.ts'
import { closingOnReturn, type Watch } from '../../consensus/execution/watch.ts'
import { equalBytes } from '../../core/base/bytes.ts'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import type { Bytes } from '../../store/encoding/commands.ts'
import { Collection, type Store } from '../calls/collections.ts'
import { retrying } from '../connection/retries.ts'

// A feed is stored as a stream, and a position is the ID of an entry. The first part of an ID is the number of its
// event. An entry has two fields: `json` with the event, and `after` with the second part of the previous ID.

export interface FeedEntry<Event = unknown> {
  /** 1 for the first event of the feed, and so on, without gaps. */
  readonly seq: number
  /** Identifies the feed up to this event; save it to resume. Unlike `seq`, it is not reused after a deletion. */
  readonly position: string
  readonly event: Event
}

/** An entry, and the position of the one before it. */
type Chained<Event> = readonly [entry: FeedEntry<Event>, previous: string]

const BEGINNING = '0-0'
const MAX_PAGE_EVENTS = 256

/**
 * The events that JSON commands have appended to a key with `tx.append`. The methods reject like those of the client,
 * or with code `wrong_type` if the key holds something else. A key that does not exist is an empty feed.
 */
export class Feed<Event = unknown> extends Collection {
  readonly #key: Bytes
  readonly #watch: (options: Abortable) => Watch
  readonly #runtime: Runtime

  /** @internal */
  constructor(store: Store, key: Bytes, watch: (options: Abortable) => Watch, runtime: Runtime) {
    super(store, key)
    this.#key = key
    this.#watch = watch
    this.#runtime = runtime
  }

  /**
   * Yields each event after a position once and in order, and then waits for more; iterate with `for await`. It
   * continues through failovers and outages, and ends on `break`, or when the client is closed or its signal aborts.
   *
   * It never skips an event. It rejects with code `feed_trimmed` if the next one was removed, and with `feed_replaced`
   * if the feed no longer has the history up to the position, as after a deletion or the restore of an older backup.
   *
   * @param options `after` is a `position`, from any client; if it is absent, null or 0, the first event is number 1
   */
  follow(
    options: Abortable & { readonly after?: string | 0 | null | undefined } = {},
  ): AsyncGenerator<FeedEntry<Event>, void> {
    built(() => assertNames('follow', options, ['after', 'signal']))
    const position = (options.after ?? 0) === 0 ? BEGINNING : (options.after as string)
    seqOf(position)
    const watch = this.#watch(options)
    return closingOnReturn(watch, this.#follow(watch, position))
  }

  /**
   * Up to `limit` events, newest first: the latest ones, or those before the position `before`. With `maxAgeMs`, the
   * events of that many ms may be missing.
   */
  async last(
    limit: number,
    options: Abortable & { readonly before?: string | undefined; readonly maxAgeMs?: number } = {},
  ): Promise<FeedEntry<Event>[]> {
    built(() => assertNames('last', options, ['before', 'maxAgeMs', 'signal']))
    built(() => assertNumber('limit', limit))
    if (!Number.isSafeInteger(limit) || limit < 1) throw invalid(`limit: must be a positive integer, got ${limit}`)
    const from = options.before === undefined ? '+' : `${Math.max(seqOf(options.before) - 1, 0)}`
    return (await this.#range('xrevrange', from, '-', limit, options)).map(([entry]) => entry)
  }

  /** The position before the oldest event that is not trimmed. Follow from it to accept the loss of earlier ones. */
  async start(options?: Abortable): Promise<string> {
    const end = await this.end(options)
    return (await this.#range('xrange', '-', '+', 1, options))[0]?.[1] ?? end
  }

  /** The position of the latest event, even if that is trimmed. Follow from it to get only later ones. */
  async end(options?: Abortable): Promise<string> {
    return ((await this.read(options, 'xlast')) as readonly string[])[0] as string
  }

  /**
   * Removes the events up to and including a position; the numbering continues. Rejects with code `feed_replaced` like
   * {@link follow}, so that an old position does not remove the events of a new feed. It removes the oldest events
   * first, in steps; if it fails, call it again.
   */
  async trim(through: string, options?: Abortable): Promise<void> {
    const seq = seqOf(through)
    try {
      let left = 1
      while (left > 0) left = Number(await this.change(options, 'xcut', through))
      if (left === 0) return
    } catch (error) {
      if ((error as CommandError).code !== ErrorCode.badCommand) throw error
    }
    // The event at the position is gone, or the cluster is below format 18, which introduces `xcut`.
    // `XTRIM` would also remove the events of a feed that replaces this one after the check. Their IDs differ.
    for (let limit = MAX_PAGE_EVENTS; ;) {
      let page: readonly (readonly [id: string])[]
      try {
        page = (await this.read(options, 'xrange', '-', seq, 'COUNT', limit)) as unknown as typeof page
      } catch (error) {
        if ((error as CommandError).code !== ErrorCode.tooLarge || limit === 1) throw error
        limit = Math.ceil(limit / 8)
        continue
      }
      await this.#after(through, await this.end(options), 1, options).catch((error: CommandError) => {
        if (error.code !== ErrorCode.feedTrimmed) throw error
      })
      if (page.length > 0) await this.change(options, 'xdel', ...page.map(([id]) => id))
      if (page.length < limit) return
      limit = Math.min(2 * limit, MAX_PAGE_EVENTS)
    }
  }

  /** The watch only says when to read. */
  async *#follow(watch: Watch, from: string): AsyncGenerator<FeedEntry<Event>, void, undefined> {
    const key = typeof this.#key === 'string' ? new TextEncoder().encode(this.#key) : this.#key
    const isKey = (other: Uint8Array) => equalBytes(other, 0, other.length, key, 0, key.length)
    let [position, limit, isDue] = [from, MAX_PAGE_EVENTS, true]
    const { signal } = watch
    const read = async () => {
      const end = await this.end({ signal })
      const page = await this.#after(position, end, limit, { signal })
      return { end, page }
    }
    for await (const { changes } of watch.batches()) {
      isDue ||= changes.some(({ type, keyBytes }) => type === 'compacted' || isKey(keyBytes))
      while (isDue) {
        let page: readonly FeedEntry<Event>[]
        try {
          const found = await retrying(this.#runtime, [signal], read)
          page = found.page
          position = page.at(-1)?.position ?? position
          isDue = seqOf(position) < seqOf(found.end)
          limit = Math.min(2 * limit, MAX_PAGE_EVENTS)
        } catch (error) {
          if (signal.aborted) return
          if ((error as CommandError).code !== ErrorCode.tooLarge || limit === 1) throw error
          limit = Math.ceil(limit / 8)
          continue
        }
        for (const entry of page) {
          if (signal.aborted) return
          yield entry
        }
      }
    }
  }

  /**
   * Up to `limit` events that continue the history of a position without a gap; none only if it is the end.
   *
   * @param end must have been read before this call, so that the events up to it exist unless they were removed
   */
  async #after(position: string, end: string, limit: number, options?: Abortable): Promise<FeedEntry<Event>[]> {
    if (position === end) return []
    const next = seqOf(position) + 1
    const found = next > seqOf(end) ? null : await this.#range('xrange', `${next}`, '+', limit, options)
    const page: FeedEntry<Event>[] = []
    for (const [entry, previous] of found ?? []) {
      if (previous !== (page.at(-1)?.position ?? position)) break
      page.push(entry)
    }
    if (page.length > 0) return page
    if (found !== null && found[0]?.[0].seq !== next)
      throw new CommandError(ErrorCode.feedTrimmed, 'refused', `event ${next} of the feed was trimmed or deleted`)
    const why = `the feed no longer has the history up to ${position}: it was deleted, or restored from a backup`
    throw new CommandError(ErrorCode.feedReplaced, 'refused', why)
  }

  async #range(
    name: string,
    from: string,
    to: string,
    limit: number,
    options: Abortable & { readonly maxAgeMs?: number } = {},
  ): Promise<Chained<Event>[]> {
    const found: unknown = await this.readWithin(options, name, from, to, 'COUNT', limit)
    return (found as readonly [string, string[]][]).map(([position, [jsonField, json, afterField, after]]) => {
      if (jsonField !== 'json' || afterField !== 'after')
        throw new CommandError(ErrorCode.wrongType, 'refused', `the stream entry ${position} is no event of a feed`)
      const seq = seqOf(position)
      return [{ seq, position, event: JSON.parse(json as string) }, `${seq - 1}-${after}`]
    })
  }
}

/** The number of the event at a position. Throws a `CommandError` with code `bad_command` if it is none. */
function seqOf(position: string): number {
  if (typeof position === 'string' && /^\d{1,15}-\d{1,20}$/.test(position)) return Number.parseInt(position, 10)
  const got = typeof position === 'string' ? JSON.stringify(position) : `the ${typeof position} ${String(position)}`
  throw invalid(`position: must be the property position of an event, got ${got}`)
}

function invalid(why: string): CommandError {
  return new CommandError(ErrorCode.badCommand, 'refused', `invalid ${why}`)
}
