import { shownAddress } from '../../consensus/base/input.ts'
import { readPem } from '../../consensus/tls/certificate.ts'
import { Exit, listed, mebibytes } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, defined, type ParsedInput, readSecret } from '../base/settings.ts'
import { stopSignal } from '../base/stop.ts'
import type { exporting, importing } from '../definitions/migrate-commands.ts'
import { tuneV8 } from '../replica/v8.ts'
import { checkSource, type Findings } from './check.ts'
import type { Login } from './connection.ts'
import { Migration } from './migration.ts'
import { Server } from './server.ts'
import { Source } from './source.ts'
import { Target } from './target.ts'
import { Window } from './window.ts'

const PROGRESS_INTERVAL_MS = 1000

type ImportInput = ParsedInput<typeof importing.flags>
type ExportInput = ParsedInput<typeof exporting.flags>

interface Endpoint {
  /** A server, or replicas of one cluster in order of preference. */
  readonly urls: readonly URL[]
  readonly login: Login
}

/** What the command line asks for. */
interface Job {
  readonly name: 'import' | 'export'
  readonly from: Endpoint
  readonly to: Endpoint
  /** The only database to copy; null for all. */
  readonly only: number | null
  readonly replace: boolean
  readonly delete: boolean
  readonly gentle: boolean
}

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runImport(given: ImportInput): Promise<number> {
  return await withSource(jobOf('import', given, given.settings.to), given.settings.check ? check : migrate)
}

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runExport(given: ExportInput): Promise<number> {
  return await withSource(jobOf('export', given, given.settings.from), migrate)
}

function jobOf(name: Job['name'], given: ImportInput | ExportInput, clusterUrls: readonly string[]): Job {
  const { settings, positionals } = given
  const redis = { urls: positionals.map(urlOf), login: defined({ password: process.env.REDISCLI_AUTH }) }
  const ca = settings.tlsCa === undefined ? undefined : readPem(settings.tlsCa, 'CA certificate')
  const login = defined({ ca, username: settings.user, password: readSecret(given) })
  const cluster = { urls: clusterUrls.map(urlOf), login }
  const [from, to] = name === 'import' ? [redis, cluster] : [cluster, redis]
  const only = databaseOf(from)
  if ((databaseOf(to) ?? only) !== only) {
    throw configurationError(
      `cannot ${name} into another database: if the target URL ends with /${databaseOf(to)}, so must the source URL`,
    )
  }
  return { name, from, to, only, replace: settings.replace, delete: settings.delete, gentle: settings.gentle }
}

/** Connects to the source, runs an action that resolves with whether it succeeded, and resolves with the exit code. */
async function withSource(job: Job, action: typeof migrate): Promise<number> {
  const { name, from, only } = job
  // The keys in flight leave much garbage, which V8 would let grow to several hundred MB.
  tuneV8(() => 0)
  const signal = stopSignal()
  const source = new Source()
  try {
    const url = await firstReady(from)
    await source.connect(url, from.login)
    if (only !== null && !(await source.select(only))) throw new Error(`${url.host} has no database ${only}`)
    const isSuccess = await action(job, source, new Window(signal, job.gentle))
    if (signal.aborted) printError(`${name}: interrupted, so the result is incomplete: run it again`)
    return isSuccess && !signal.aborted ? Exit.done : Exit.failed
  } catch (error) {
    printError(`${name}: ${(error as Error).message}`)
    return Exit.unreachable
  } finally {
    source.close()
  }
}

async function check(job: Job, source: Source, window: Window): Promise<boolean> {
  const { warnings, notes, types, bytes } = await findingsOf(job, source, window)
  await source.verify()
  process.stdout.write(
    listed([
      ['keys', ...[...types.keys()].sort().map((type) => `${types.get(type)} of type ${type}`)],
      ['data', `${mebibytes(bytes)} MiB, without overhead`],
      ['warnings', ...warnings],
      ['notes', ...notes],
    ]),
  )
  return warnings.length === 0
}

function findingsOf({ only }: Job, source: Source, window: Window, target?: Target): Promise<Findings> {
  return checkSource(source, only === null ? source.databases : [only], window, target?.owns)
}

async function migrate(job: Job, source: Source, window: Window): Promise<boolean> {
  const { name, to, only } = job
  const url = await firstReady(to)
  const target = await Target.open(url, to.login)
  let progress = () => 'checking the source'
  const timer = setInterval(() => printError(`${name}: ${progress()}`), PROGRESS_INTERVAL_MS)
  try {
    const { replicationId, databases, fields } = target.info
    const same = source.shards.find(({ info }) => info.replicationId === replicationId)
    if (replicationId && same !== undefined) {
      throw new Error(`the source and the target are the same: ${same.server.name} and ${url.host} serve one data set`)
    }
    if (name === 'import') warn(await findingsOf(job, source, window, target), Number(fields.maxmemory ?? 0))
    const migration = new Migration(source, target, job, window)
    progress = () => migration.progress()
    const used = [...new Set([...source.databases, ...(databases ?? [])])].sort((a, b) => a - b)
    for (const database of only === null ? used : [only]) await migration.database(database)
    await Promise.all([source.verify(), target.verify()])
    process.stdout.write(migration.report())
    const counts = source.shards.map(({ info }) => Number(info.fields.keys_without_redis_name ?? 0))
    const unnamed = only === null ? counts.reduce((sum, count) => sum + count) : 0
    if (unnamed > 0) process.stdout.write(listed([[`${unnamed} keys`, 'not copied: they have no Redis name']]))
    return !migration.isIncomplete && unnamed === 0
  } finally {
    clearInterval(timer)
    target.close()
  }
}

/** @param limitBytes the memory limit of the target; 0 if it is unknown */
function warn({ warnings, bytes }: Findings, limitBytes: number): void {
  for (const warning of warnings) printError(`warning: ${warning}`)
  if (limitBytes > 0 && bytes > limitBytes) {
    printError(`warning: ${mebibytes(bytes)} MiB of data exceed the memory limit of ${mebibytes(limitBytes)} MiB`)
  }
}

/** Chooses the server for the whole run. Rejects with the reason of each if there are several, and none is ready. */
async function firstReady({ urls, login }: Endpoint): Promise<URL> {
  if (urls.length === 1) return urls[0] as URL
  const reasons: string[] = []
  for (const url of urls) {
    try {
      const server = await Server.open(url, login)
      await server.inspect().finally(() => server.close())
      return url
    } catch (error) {
      reasons.push((error as Error).message)
    }
  }
  throw new Error(reasons.join('; '))
}

function urlOf(given: string): URL {
  const text = given.trim()
  const [, login = '', rest = ''] = /^rediss?:\/\/(.*@)?(.*)$/is.exec(text) ?? []
  if (!isEncoded(login)) {
    throw configurationError('invalid URL: percent-encode its password: / as %2F, # as %23, ? as %3F, and % as %25')
  }
  if (/^[^/?#,]+(\/\d*)?$/.test(rest) && URL.canParse(text)) return new URL(text)
  throw configurationError(`invalid URL: must be redis://HOST:PORT, got ${shownAddress(text.replace(login, ''))}`)
}

function isEncoded(login: string): boolean {
  try {
    decodeURIComponent(login)
    return !/[/?#]/.test(login)
  } catch {
    return false
  }
}

/** The database that the URLs name; null for none. */
function databaseOf({ urls }: Endpoint): number | null {
  const [database = null, ...others] = urls.map(({ pathname }) =>
    pathname.length > 1 ? Number(pathname.slice(1)) : null,
  )
  if (others.every((other) => other === database)) return database
  throw configurationError('all URLs of the cluster must end with the same database')
}
