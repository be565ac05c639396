import { isUtf8 } from 'node:buffer'
import { scrypt } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { promisify } from 'node:util'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { readInput, STANDARD_INPUT, whyUnreadable } from './read-input.ts'

/** A shorter secret is refused: an empty one, from an unset variable, would authenticate anyone. */
export const MIN_SECRET_BYTES = 8

/** Matches `name=value` and `name: value`, but not the padding of base64. */
const SETTING = /^[\w .-]+(=[^=]|: )/

/** One fixed cluster secret, those of a file, or none. */
export type Secrets = Uint8Array | SecretFile | null

/** Returns the secrets that are accepted now. The first is the one to present. Each keeps its identity. */
export function acceptedSecrets(secrets: Secrets): readonly Uint8Array[] {
  if (secrets instanceof SecretFile) return secrets.accepted
  return secrets === null ? [] : [secrets]
}

/** Calls the listener whenever a secret is no longer accepted. Returns a function that unsubscribes. */
export function onSecretRemoved(secrets: Secrets, listener: () => void): () => void {
  const listeners = secrets instanceof SecretFile ? secrets.removalListeners : null
  listeners?.add(listener)
  return () => listeners?.delete(listener)
}

/**
 * A file with one cluster secret, or two lines with one each: the first is presented, and both are accepted. Pass it as
 * the `secret` of a replica, which reloads it together with its certificate. A removed secret loses its connections.
 */
export class SecretFile {
  readonly #path: string
  #accepted: readonly Uint8Array[] = []
  #text: string | null = null
  /** The last reload, which never rejects. Reloads run in turn, so that older contents never replace newer ones. */
  #reloading: Promise<unknown> = Promise.resolve()
  /** @internal A short hash of each secret, in hexadecimal. */
  fingerprints: readonly string[] = []
  /** @internal Why the last reload failed, leaving the previous secrets in use; null if it succeeded. */
  refusal: string | null = null
  /** @internal See {@link onSecretRemoved}. */
  readonly removalListeners = new Set<() => void>()

  /** Reads the file. Rejects with an `EpaxosError` with code `configuration` if it is unreadable or invalid. */
  static async open(path: string): Promise<SecretFile> {
    const file = new SecretFile(path)
    await file.#load()
    if (file.refusal === null) return file
    throw new EpaxosError(
      ErrorCode.configuration,
      `invalid secret file${existsSync(path) ? ` ${path}` : ''}: ${file.refusal}`,
    )
  }

  private constructor(path: string) {
    this.#path = path
  }

  /** @internal */
  get accepted(): readonly Uint8Array[] {
    return this.#accepted
  }

  /** @internal Resolves with whether the secrets have changed. A failure only sets {@link refusal}. */
  reload(): Promise<boolean> {
    const reloading = this.#reloading.then(() => this.#load())
    this.#reloading = reloading
    return reloading
  }

  async #load(): Promise<boolean> {
    const before = this.#text
    try {
      // A pipe can be read only once.
      const isInput = this.#path === STANDARD_INPUT
      if (before !== null && (isInput || !(await stat(this.#path)).isFile())) return false
      const bytes = isInput ? readInput(this.#path) : await readFile(this.#path)
      if (!isUtf8(bytes)) throw new Error('it is not UTF-8')
      const text = new TextDecoder().decode(bytes)
      if (text !== before) await this.#use(text)
      this.refusal = null
    } catch (error) {
      this.refusal = whyUnreadable(error as Error)
    }
    return this.#text !== before
  }

  async #use(text: string): Promise<void> {
    const lines = secretLines(text)
    const whyNot = whyNotSecretFile(lines)
    if (whyNot !== null) throw new Error(whyNot)
    const fingerprints: string[] = []
    for (const [i, line] of lines.entries()) {
      const why = whyNotSecret(line) ?? whyGuessable(line)
      if (why !== null) throw new Error(`line ${i + 1}: ${why}`)
      // Users without the secret can read the fingerprints, so testing a guess against one must be expensive.
      fingerprints.push(((await promisify(scrypt)(line, 'epaxos fingerprint', 3)) as Buffer).toString('hex'))
    }
    const before = this.#accepted
    const given = lines.map((line) => new TextEncoder().encode(line))
    this.#accepted = given.map((secret) => before.find((old) => Buffer.compare(old, secret) === 0) ?? secret)
    this.fingerprints = fingerprints
    this.#text = text
    if (before.some((old) => !this.#accepted.includes(old))) for (const listener of this.removalListeners) listener()
  }
}

/** Splits the text of a secret file into at least one line, without the blank lines at its end. */
export function secretLines(text: string): string[] {
  const lines = text.split(/\r?\n/)
  return lines.slice(0, Math.max(1, lines.findLastIndex((line) => line.trim() !== '') + 1))
}

/** Returns why the lines are those of another kind of file, in which some are public; null if they may be secrets. */
export function whyNotSecretFile(lines: readonly string[]): string | null {
  const remedy = 'generate a secret with openssl rand -hex 32'
  if (lines.some((line) => line.startsWith('-----'))) return `a PEM file is not a secret: ${remedy}`
  if (lines.length > 2) return `it has ${lines.length} lines, but must hold one secret, or two during a rotation`
  const hasSettings = lines.length === 2 && lines.some((line) => SETTING.test(line))
  return hasSettings ? `each line would be a secret, but one is a setting or a comment: ${remedy}` : null
}

/** Returns why HTTP would not carry the secret unchanged; null if it would. */
export function whyNotSecret(secret: string): string | null {
  if (secret === '') return 'the secret is empty'
  if (secret.trim() !== secret) return 'the secret starts or ends with whitespace'
  return /[\p{Cc}\p{Zl}\p{Zp}]/u.test(secret) ? 'the secret must be one line, without control characters' : null
}

function whyGuessable(line: string): string | null {
  if (line.startsWith('#')) return 'the secret must not start with #: the file cannot have comments'
  return Buffer.byteLength(line) < MIN_SECRET_BYTES
    ? `the secret must be at least ${MIN_SECRET_BYTES} bytes long`
    : null
}
