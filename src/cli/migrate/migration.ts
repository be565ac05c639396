import { listed, mebibytes } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import { type Ask, ReplyError, refusalOf } from './connection.ts'
import { copyKey } from './copy.ts'
import { DRAFT_PREFIX, isDraft } from './draft.ts'
import { forEachKey, keyText, scanKeys } from './keys.ts'
import type { Source } from './source.ts'
import type { Target } from './target.ts'
import type { Window } from './window.ts'

/** At most this many problem keys are listed; the rest are only counted. */
const MAX_LISTED = 100

/** What happened to a key, in the order of the report. */
const OUTCOMES = {
  copied: 'copied',
  same: 'equal',
  replaced: 'replaced',
  differs: 'differ; --replace overwrites them',
  changed: 'changed while they were read, so not copied; run it again',
  inexact: 'written, but read back differently',
  removed: 'deleted from the target',
  extra: 'only in the target; --delete removes them',
  failed: 'refused',
  skipped: 'skipped: they belong to other shards',
} as const
type Outcome = keyof typeof OUTCOMES

/** Outcomes that leave the target different from the source. */
const LEFT: readonly Outcome[] = ['differs', 'changed', 'inexact', 'extra', 'failed']

interface MigrationOptions {
  readonly replace: boolean
  readonly delete: boolean
}

/** Makes the databases of the target match those of the source, and counts what happens to their keys. */
export class Migration {
  readonly #source: Source
  readonly #target: Target
  readonly #options: MigrationOptions
  readonly #window: Window
  readonly #counts = new Map<Outcome, number>()
  #named = 0

  constructor(source: Source, target: Target, options: MigrationOptions, window: Window) {
    this.#source = source
    this.#target = target
    this.#options = options
    this.#window = window
  }

  get isIncomplete(): boolean {
    return LEFT.some((outcome) => this.#counts.has(outcome))
  }

  report(): string {
    const names = Object.keys(OUTCOMES) as Outcome[]
    const counted = names.filter((name) => this.#counts.has(name))
    if (counted.length === 0) return listed([['0 keys', OUTCOMES.copied]])
    return listed(counted.map((name) => [`${this.#counts.get(name)} keys`, OUTCOMES[name]]))
  }

  /** The counts so far, on one line. */
  progress(): string {
    const counts = [...this.#counts].map(([name, count]) => `${count} ${name}`)
    return [...counts, `${mebibytes(this.#target.bytesWritten)} MiB written`].join(', ')
  }

  async database(number: number): Promise<void> {
    const [isInSource] = await Promise.all([this.#source.select(number), this.#target.select(number)])
    await this.#removeDrafts()
    const shards = isInSource ? this.#source.shards.map(({ server }) => server.ask) : []
    const isWanted = (key: Buffer) => {
      if (isDraft(key)) return false
      const isOwn = this.#target.owns(key)
      if (!isOwn) this.#count(number, key, 'skipped')
      return isOwn
    }
    const { read } = this.#target
    for (const source of shards) {
      const route = { source, read, write: this.#write, replace: this.#options.replace }
      await forEachKey([source, read], this.#window, isWanted, async (key, original, present) => {
        this.#count(number, key, await copyKey(route, key, original, present).catch(refusalOf))
      })
    }
    for await (const keys of scanKeys(read, this.#window.signal, this.#window.scanOptions)) {
      await this.#removeExtra(number, isInSource ? await this.#missingInSource(number, keys) : keys)
    }
  }

  /** Sends a command of a copy to the target, and reports its latency to the window. */
  readonly #write: Ask = async (line) => {
    const sentMs = performance.now()
    const reply = await this.#target.write(line)
    this.#window.observe(performance.now() - sentMs)
    return reply
  }

  /** Deletes the temporary keys of an interrupted run, whose memory this run may need. */
  async #removeDrafts(): Promise<void> {
    const options = ['MATCH', `${DRAFT_PREFIX}*`, 'COUNT', '1000']
    for await (const keys of scanKeys(this.#target.read, this.#window.signal, options)) {
      await Promise.all(keys.filter(isDraft).map((key) => this.#target.write(['DEL', key])))
    }
  }

  /** Handles the keys concurrently, except for temporary ones, and counts their outcomes. */
  async #each(database: number, keys: readonly Buffer[], handle: (key: Buffer) => Promise<Outcome | null>) {
    await Promise.all(
      keys.map(async (key) => {
        if (!isDraft(key)) this.#count(database, key, await handle(key).catch(refusalOf))
      }),
    )
  }

  async #missingInSource(database: number, keys: readonly Buffer[]): Promise<Buffer[]> {
    const missing: Buffer[] = []
    await this.#each(database, keys, async (key) => {
      const owner = this.#source.ownerOf(key)
      if ((await owner(['EXISTS', key])) === 0) missing.push(key)
      return null
    })
    return missing
  }

  /** Reports or deletes target keys that the source lacks, such as a queue that has been drained. */
  async #removeExtra(database: number, extra: readonly Buffer[]): Promise<void> {
    if (extra.length === 0) return
    // A missing key means something only if the source was complete when it said so.
    await this.#source.verify()
    await this.#each(database, extra, async (key) => {
      if (!this.#options.delete) return 'extra'
      return (await this.#target.write(['DEL', key])) === 1 ? 'removed' : null
    })
  }

  #count(database: number, key: Buffer, outcome: Outcome | ReplyError | null): void {
    if (outcome === null) return
    const name = outcome instanceof ReplyError ? 'failed' : outcome
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1)
    if (LEFT.includes(name) && this.#named++ < MAX_LISTED) {
      printError(`${outcome instanceof ReplyError ? outcome.message : OUTCOMES[name]}: ${keyText(database, key)}`)
    }
  }
}
