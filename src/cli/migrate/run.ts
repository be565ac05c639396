import { readPem } from '../../consensus/tls/certificate.ts'
import type { importing } from '../commands.ts'
import { Exit, listed } from '../output.ts'
import { printError } from '../print-error.ts'
import { configurationError, defined, type ParsedInput, readSecret } from '../settings.ts'
import { stopSignal } from '../stop.ts'
import { ReplyError } from './connection.ts'
import type { Ask } from './contents.ts'
import { copyKey, UNFINISHED } from './copy.ts'
import { Server, type ServerInfo } from './server.ts'
import { Source } from './source.ts'

/** Keys per SCAN batch. */
const SCAN_COUNT = 100

/** At most this many problem keys are listed; the rest are only counted. */
const MAX_LISTED = 100

const PROGRESS_INTERVAL_MS = 1000

/** What happened to a key, in the order of the report. */
const OUTCOMES = {
  copied: 'copied',
  same: 'equal',
  replaced: 'replaced',
  differs: 'differ; --replace overwrites them',
  large: 'too large to compare; --replace overwrites them',
  inexact: 'written, but read back differently',
  removed: 'deleted from the target',
  extra: 'only in the target; --delete removes them',
  failed: 'refused',
} as const
type Outcome = keyof typeof OUTCOMES

/** Outcomes that leave the target different from the source. */
const LEFT: readonly Outcome[] = ['differs', 'large', 'inexact', 'extra', 'failed']

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runImport(given: ParsedInput<typeof importing.flags>): Promise<number> {
  const { to, user, tlsCa } = given.settings
  const [from, toUrl] = [given.positionals[0] as string, to].map(urlOf) as [URL, URL]
  const only = databaseOf(from)
  if ((databaseOf(toUrl) ?? only) !== only) {
    throw configurationError(
      `cannot import into another database: if --to ends with ${toUrl.pathname}, so must the source`,
    )
  }
  const password = readSecret(given)
  const ca = tlsCa === undefined ? {} : { ca: readPem(tlsCa, 'CA certificate') }
  const signal = stopSignal()
  const source = new Source()
  let target: Server | undefined
  try {
    await source.connect(from, defined({ password: process.env.REDISCLI_AUTH }))
    target = await Server.open(toUrl, { ...ca, ...defined({ username: user, password }) })
    const info = await target.inspect()
    if (source.shards.some(({ info: { replicationId } }) => replicationId && replicationId === info.replicationId)) {
      throw new Error(`the source and the target are the same: ${from.host} and ${toUrl.host} serve one data set`)
    }
    if (only !== null && !(await source.select(only))) throw new Error(`${from.host} has no database ${only}`)
    const copy = new Import(source, target.ask, given.settings, signal)
    for (const database of only === null ? databasesOf(source, info) : [only]) await copy.database(database)
    await source.verify()
    process.stdout.write(copy.report())
    return signal.aborted || copy.isIncomplete ? Exit.failed : Exit.done
  } catch (error) {
    printError(`import: ${(error as Error).message}`)
    return Exit.unreachable
  } finally {
    source.close()
    target?.close()
  }
}

function urlOf(text: string): URL {
  if (!/^rediss?:\/\/[^/?#]+(\/\d*)?$/.test(text) || !URL.canParse(text)) {
    throw configurationError(`invalid URL: must be redis://HOST:PORT, got ${text.replace(/\/\/.*@/, '//…@')}`)
  }
  if (/%(?![\da-f]{2})/i.test(text)) throw configurationError('a percent sign in a URL must be written as %25')
  return new URL(text)
}

/** The database that a URL names; null for none. */
function databaseOf({ pathname }: URL): number | null {
  return pathname.length > 1 ? Number(pathname.slice(1)) : null
}

/** The databases that have keys on either side. */
function databasesOf(source: Source, target: ServerInfo): readonly number[] {
  const theirs = source.shards.flatMap(({ info }) => info.databases ?? [])
  return [...new Set([...theirs, ...(target.databases ?? [])])].sort((a, b) => a - b)
}

interface ImportOptions {
  readonly replace: boolean
  readonly delete: boolean
}

class Import {
  readonly #source: Source
  readonly #target: Ask
  readonly #options: ImportOptions
  readonly #signal: AbortSignal
  readonly #counts = new Map<Outcome, number>()
  #named = 0
  #reportedMs = performance.now()

  constructor(source: Source, target: Ask, options: ImportOptions, signal: AbortSignal) {
    this.#source = source
    this.#target = target
    this.#options = options
    this.#signal = signal
  }

  get isIncomplete(): boolean {
    return LEFT.some((outcome) => this.#counts.has(outcome))
  }

  report(): string {
    const names = Object.keys(OUTCOMES) as Outcome[]
    const rows = names.filter((name) => this.#counts.has(name))
    return listed(rows.map((name) => [`${this.#counts.get(name)} keys`, OUTCOMES[name]]))
  }

  async database(number: number): Promise<void> {
    const [isInSource] = await Promise.all([this.#source.select(number), this.#target(['SELECT', String(number)])])
    const shards = isInSource ? this.#source.shards.map(({ server }) => server.ask) : []
    for (const shard of shards) {
      for await (const keys of this.#scan(shard)) {
        await this.#each(number, keys, (key) => copyKey(shard, this.#target, key, this.#options.replace))
      }
    }
    for await (const keys of this.#scan(this.#target)) {
      await this.#removeExtra(number, isInSource ? await this.#missingInSource(number, keys) : keys)
    }
  }

  /** The keys of the selected database in batches, until the import is asked to stop. */
  async *#scan(ask: Ask): AsyncGenerator<Buffer[]> {
    let cursor = '0'
    while (!this.#signal.aborted) {
      const [next, keys] = (await ask(['SCAN', cursor, 'COUNT', String(SCAN_COUNT)])) as [Buffer, Buffer[]]
      yield keys.filter((key) => !String(key).startsWith(UNFINISHED))
      cursor = String(next)
      if (cursor === '0') return
    }
  }

  /** Handles the keys concurrently, and counts their outcomes. */
  async #each(database: number, keys: readonly Buffer[], handle: (key: Buffer) => Promise<Outcome | null>) {
    await Promise.all(
      keys.map(async (key) => {
        const outcome = await handle(key).catch((error) => {
          // A refusal concerns one key; a lost connection ends the import.
          if (error instanceof ReplyError) return error
          throw error
        })
        if (outcome !== null) this.#count(`${database}: ${JSON.stringify(String(key))}`, outcome)
      }),
    )
  }

  async #missingInSource(database: number, keys: readonly Buffer[]): Promise<Buffer[]> {
    const missing: Buffer[] = []
    await this.#each(database, keys, async (key) => {
      const owner = await this.#source.ownerOf(key)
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
      return (await this.#target(['DEL', key])) === 1 ? 'removed' : null
    })
  }

  #count(key: string, outcome: Outcome | ReplyError): void {
    const name = outcome instanceof ReplyError ? 'failed' : outcome
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1)
    if (LEFT.includes(name) && this.#named++ < MAX_LISTED) {
      printError(`${outcome instanceof ReplyError ? outcome.message : OUTCOMES[name]}: database ${key}`)
    }
    const nowMs = performance.now()
    if (nowMs - this.#reportedMs < PROGRESS_INTERVAL_MS) return
    this.#reportedMs = nowMs
    printError(`import: ${[...this.#counts].map(([name, count]) => `${count} ${name}`).join(', ')}`)
  }
}
