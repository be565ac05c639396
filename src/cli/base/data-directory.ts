import { join } from 'node:path'
import { isCreated } from '../../consensus/storage/directory.ts'
import { configurationError, type Origin } from './settings.ts'

/** What a shell would have removed or expanded, but an environment file or a container passes on. */
const MISTAKES: readonly (readonly [pattern: RegExp, cause: string])[] = [
  [/^["']|["']$/, 'starts or ends with a quote: remove the quotes'],
  [/\p{Cc}/u, 'contains a control character, such as the carriage return of a Windows line ending: remove it'],
  [/^\s|\s$/, 'starts or ends with whitespace: remove it'],
  [/^~(\/|$)/, 'starts with ~, which only a shell expands: write the full path'],
  [/^\$[{a-z_]/i, 'starts with a variable, which only a shell expands: write the full path'],
]

/**
 * Throws an `EpaxosError` with code `configuration` if `--data` looks mistyped, because a replica would start in a new,
 * empty directory. One that already holds the data of a replica, or of a local cluster, is accepted.
 */
export function checkDataPath(path: string | undefined, origins: ReadonlyMap<string, Origin>): void {
  if (path === undefined) return
  const [, cause] = MISTAKES.find(([pattern]) => pattern.test(path)) ?? []
  if (cause === undefined || isCreated(path) || isCreated(join(path, '0'))) return
  throw configurationError(`${origins.get('data')?.written} ${JSON.stringify(path)} ${cause}`)
}
