import { createHash } from 'node:crypto'
import { roomFor } from '../../store/script-command.ts'
import { Refusal } from './plan.ts'

/** Texts of scripts that are kept, in bytes. Clients send the text again when they hear `NOSCRIPT`. */
const KEPT_BYTES = 64 << 20

/** For the first reply of a script. */
const FIRST_ROOM = 64 << 10

/** A script as the port knows it. */
export class KnownScript {
  readonly sha: string
  readonly text: Uint8Array
  /** Its first line has flags, or could have some. */
  readonly hasFlags: boolean
  /** These say so. */
  readonly isReadOnly: boolean
  /** Also where memory is short. */
  readonly mayGrow: boolean
  /** Sending messages may take long. */
  readonly mayPublish: boolean
  /** It has touched a key that it had not declared: from then on it may touch any key. */
  isWide = false
  /** A command has brought its text to the store: the next ones only name it. */
  isKept = false
  #longest: number | null = null

  constructor(sha: string, text: Uint8Array) {
    this.sha = sha
    this.text = text
    const flags = flagsOf(text)
    this.hasFlags = flags !== null
    this.isReadOnly = flags?.includes('no-writes') === true
    this.mayGrow = this.isReadOnly || flags?.includes('allow-oom') === true
    this.mayPublish = /publish/i.test(Buffer.from(text).toString('latin1'))
  }

  /** What its next reply may take: see `Plan.room`. If it takes more, the script runs again. */
  get room(): number {
    return roomFor(this.#longest === null ? FIRST_ROOM : 2 * this.#longest)
  }

  /** It has given a reply of so many bytes. */
  learn(bytes: number): void {
    this.#longest = Math.max(this.#longest ?? 0, bytes)
  }
}

const FLAGS: ReadonlySet<string> = new Set([
  'no-writes',
  ...['allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys'],
])

/**
 * The flags in a first line like `#!lua flags=no-writes`; null without such a line. Throws a {@link Refusal} for what
 * Redis refuses there.
 */
function flagsOf(text: Uint8Array): readonly string[] | null {
  if (text[0] !== 0x23 || text[1] !== 0x21) return null
  const end = text.indexOf(0x0a)
  if (end < 0) throw new Refusal('ERR Invalid script shebang')
  const [engine, ...options] = Buffer.from(text.subarray(0, end)).toString('latin1').trim().split(/ +/)
  if (engine !== '#!lua') throw new Refusal(`ERR Unexpected engine in script shebang: ${engine}`)
  const flags = options.flatMap((option) => {
    if (option.startsWith('flags=')) return option.slice(6).split(',')
    throw new Refusal(`ERR Unknown lua shebang option: ${option}`)
  })
  const wrong = flags.find((flag) => flag !== '' && !FLAGS.has(flag))
  if (wrong !== undefined) throw new Refusal(`ERR Unexpected flag in script shebang: ${wrong}`)
  return flags
}

/** The scripts that clients of this port have sent, by the SHA-1 of their texts. */
export class KnownScripts {
  readonly #bySha = new Map<string, KnownScript>()
  #bytes = 0

  add(given: Uint8Array): KnownScript {
    const sha = createHash('sha1').update(given).digest('hex')
    const known = this.find(sha)
    if (known !== undefined) return known
    const script = new KnownScript(sha, Uint8Array.from(given))
    this.#bySha.set(sha, script)
    this.#bytes += given.length
    for (const [oldest, { text }] of this.#bySha) {
      if (this.#bytes <= KEPT_BYTES) break
      this.#bySha.delete(oldest)
      this.#bytes -= text.length
    }
    return script
  }

  /** The text whose SHA-1 these bytes are. */
  readonly textOf = (name: Uint8Array): Uint8Array | undefined => {
    const script = this.find(Buffer.from(name).toString('hex'))
    return script?.text
  }

  /** @param sha in upper or lower case */
  find(sha: string): KnownScript | undefined {
    const key = sha.toLowerCase()
    const known = this.#bySha.get(key)
    if (known === undefined) return undefined
    // The last used ones are at the end.
    this.#bySha.delete(key)
    this.#bySha.set(key, known)
    return known
  }

  get size(): number {
    return this.#bySha.size
  }

  flush(): void {
    this.#bySha.clear()
    this.#bytes = 0
  }
}
