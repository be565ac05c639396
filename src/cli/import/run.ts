import { randomBytes } from 'node:crypto'
import { readPem } from '../../tls/certificate.ts'
import type { importing } from '../commands.ts'
import { complain } from '../complain.ts'
import { Exit, listed } from '../output.ts'
import { defined, type Given, readSecret, wrong } from '../settings.ts'
import { stopSignal } from '../stop.ts'
import { Connection, type Line, type Login, type Reply, ReplyError } from './connection.ts'
import { type Ask, type Contents, contentsOf, isSame } from './contents.ts'

/** Keys that are looked at together. */
const TOGETHER = 100

/** Keys that are named; the others are counted. */
const NAMED = 100

/** Lifetimes are read at two moments, and may end a little early. */
const SAME_LIFETIME_MS = 2000

/** What a command that was killed has begun is gone after this. */
const UNFINISHED_MS = 3_600_000
const UNFINISHED = 'epaxos:import:'

const TOLD_MS = 1000

/** What happened to a key, in the order of the report. */
const OUTCOMES = {
  copied: 'copied',
  same: 'equal',
  replaced: 'replaced',
  differs: 'differ; --replace overwrites them',
  large: 'too large to compare; --replace overwrites them',
  removed: 'removed here',
  extra: 'only here; --delete removes them',
  failed: 'refused',
} as const
type Outcome = keyof typeof OUTCOMES

/** With these the cluster is not as the Redis is. */
const LEFT: readonly Outcome[] = ['differs', 'large', 'extra', 'failed']

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runImport(given: Given<typeof importing.flags>): Promise<number> {
  const { to, user, tlsCa } = given.settings
  const [from, target] = [given.positionals[0] as string, to].map(urlOf) as [URL, URL]
  const password = readSecret(given)
  const authority = tlsCa === undefined ? {} : { ca: readPem(tlsCa, 'certificate of the authority') }
  const signal = stopSignal()
  const stores: Connection[] = []
  try {
    stores.push(await open(from, defined({ password: process.env.REDISCLI_AUTH })))
    stores.push(await open(target, { ...authority, ...defined({ username: user, password }) }))
    const [theirs, ours] = stores.map(({ ask }) => ask) as [Ask, Ask]
    const copy = new Import(theirs, ours, given.settings, signal)
    for (const database of await databasesOf(theirs, ours, from)) await copy.database(database)
    process.stdout.write(copy.report())
    return signal.aborted || copy.isIncomplete ? Exit.failed : Exit.done
  } catch (error) {
    complain(`import: ${(error as Error).message}`)
    return Exit.unreachable
  } finally {
    for (const store of stores) store.close()
  }
}

function urlOf(text: string): URL {
  if (!/^rediss?:\/\/[^/?#]+(\/\d*)?$/.test(text) || !URL.canParse(text)) {
    throw wrong(`not a URL redis://HOST:PORT: ${text.replace(/\/\/.*@/, '//…@')}`)
  }
  return new URL(text)
}

async function open(url: URL, login: Login): Promise<Connection> {
  try {
    return await Connection.open(url, login)
  } catch (error) {
    const { message, code } = error as NodeJS.ErrnoException
    throw new Error(`${url.host}: ${message || code}`)
  }
}

/** That of the URL, or all that have keys on one side. */
async function databasesOf(source: Ask, target: Ask, { pathname }: URL): Promise<readonly number[]> {
  if (pathname.length > 1) return [Number(pathname.slice(1))]
  const texts = await Promise.all([source, target].map(async (ask) => String(await ask(['INFO', 'keyspace']))))
  const numbers = texts.flatMap((text) => [...text.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number)))
  return [...new Set(numbers)].sort((a, b) => a - b)
}

/** A key in one of the stores. */
interface Side {
  readonly contents: Contents | null
  /** Its lifetime, as `PTTL` answers it. */
  readonly leftMs: number
}

const ENDLESS = -1

async function sideOf(ask: Ask, key: Buffer, into: Buffer): Promise<Side> {
  const [contents, leftMs] = await Promise.all([contentsOf(ask, key, into), ask(['PTTL', key])])
  return { contents, leftMs: leftMs as number }
}

/** Null for a collection that the cluster has, and does not answer in one piece. */
function unlessTooLarge(error: Error): null {
  if (error instanceof ReplyError && error.message.includes('too large')) return null
  throw error
}

interface How {
  readonly replace: boolean
  readonly delete: boolean
}

class Import {
  readonly #source: Ask
  readonly #target: Ask
  readonly #how: How
  readonly #signal: AbortSignal
  readonly #counts = new Map<Outcome, number>()
  #named = 0
  #toldMs = performance.now()

  constructor(source: Ask, target: Ask, how: How, signal: AbortSignal) {
    this.#source = source
    this.#target = target
    this.#how = how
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
    await Promise.all([this.#source, this.#target].map((ask) => ask(['SELECT', String(number)])))
    await this.#walk(number, this.#source, (key) => this.#copy(key))
    await this.#walk(number, this.#target, (key) => this.#lookBack(key))
  }

  async #walk(database: number, ask: Ask, look: (key: Buffer) => Promise<Outcome | null>): Promise<void> {
    let cursor = '0'
    do {
      const [next, keys] = (await ask(['SCAN', cursor, 'COUNT', String(TOGETHER)])) as [Buffer, Buffer[]]
      cursor = String(next)
      await Promise.all(
        keys.map(async (key) => {
          if (String(key).startsWith(UNFINISHED)) return
          const outcome = await look(key).catch((error) => {
            // Only the connection is missing for all keys.
            if (error instanceof ReplyError) return error
            throw error
          })
          if (outcome !== null) this.#count(`${database}: ${JSON.stringify(String(key))}`, outcome)
        }),
      )
    } while (cursor !== '0' && !this.#signal.aborted)
  }

  #count(key: string, outcome: Outcome | ReplyError): void {
    const name = outcome instanceof ReplyError ? 'failed' : outcome
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1)
    if (LEFT.includes(name) && this.#named++ < NAMED) {
      complain(`${outcome instanceof ReplyError ? outcome.message : OUTCOMES[name]}: database ${key}`)
    }
    const nowMs = performance.now()
    if (nowMs - this.#toldMs < TOLD_MS) return
    this.#toldMs = nowMs
    complain(`import: ${[...this.#counts].map(([name, count]) => `${count} ${name}`).join(', ')}`)
  }

  async #copy(key: Buffer): Promise<Outcome | null> {
    const unfinished = Buffer.from(UNFINISHED + randomBytes(16).toString('hex'))
    const [theirs, ours] = await Promise.all([
      sideOf(this.#source, key, unfinished),
      sideOf(this.#target, key, unfinished).catch(unlessTooLarge),
    ])
    // It may have ended between the two questions.
    if (theirs.contents === null || (theirs.leftMs <= 0 && theirs.leftMs !== ENDLESS)) return null
    if (ours === null && !this.#how.replace) return 'large'
    if (ours?.contents) {
      const isAsLong = Math.min(theirs.leftMs, ours.leftMs) >= 0 || theirs.leftMs === ours.leftMs
      const differenceMs = Math.abs(theirs.leftMs - ours.leftMs)
      if (isSame(theirs.contents, ours.contents) && isAsLong && differenceMs < SAME_LIFETIME_MS) return 'same'
      if (!this.#how.replace) return 'differs'
    }
    if (!(await this.#write(key, unfinished, theirs.contents, theirs.leftMs))) return 'differs'
    return ours?.contents === null ? 'copied' : 'replaced'
  }

  /** Resolves with false if somebody else has made the key meanwhile, and it shall stay. */
  async #write(key: Buffer, unfinished: Buffer, contents: Contents, leftMs: number): Promise<boolean> {
    const { replace } = this.#how
    const [[name, , value]] = contents as [Line]
    if (name === 'SET') {
      const options = [...(leftMs > 0 ? ['PX', String(leftMs)] : []), ...(replace ? [] : ['NX'])]
      return (await this.#target(['SET', key, value as Buffer, ...options])) !== null
    }
    const send = (lines: readonly Line[]) => Promise.all(lines.map((line) => this.#target(line)))
    const lifetime = leftMs > 0 ? ['PEXPIRE', unfinished, String(leftMs)] : ['PERSIST', unfinished]
    const rename = [replace ? 'RENAME' : 'RENAMENX', unfinished, key]
    let isRenamed = false
    try {
      await send([...contents.slice(0, 1), ['PEXPIRE', unfinished, String(UNFINISHED_MS)], ...contents.slice(1)])
      // The key appears as a whole, and only when no piece was refused.
      const answers = await send([['MULTI'], lifetime, rename, ['EXEC']])
      isRenamed = (answers.at(-1) as Reply[])[1] !== 0
      return isRenamed
    } finally {
      if (!isRenamed) await this.#target(['DEL', unfinished])
    }
  }

  /** At a key of the cluster: the Redis may have lost it, as a queue does that is done. */
  async #lookBack(key: Buffer): Promise<Outcome | null> {
    if ((await this.#source(['EXISTS', key])) === 1) return null
    if (!this.#how.delete) return 'extra'
    return (await this.#target(['DEL', key])) === 1 ? 'removed' : null
  }
}
