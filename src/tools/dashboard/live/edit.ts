import { storedKey } from '../../../store/encoding/databases.ts'
import { KEY_TYPES, type KeyPage } from '../key-page.ts'
import { pathOf } from './key-encoding.ts'
import { ask, Refusal } from './stream.ts'
import { ABSENT, type Version, versionOf } from './version.ts'

const PAGE_ELEMENTS = 50

/** What the user has entered. */
interface Draft {
  /** The name of a new key. */
  readonly name: string
  readonly text: string
  /** A new TTL in seconds; empty to keep the expiry time. */
  readonly ttl: string
  readonly removesTtl: boolean
}

const KEPT_TTL = { ttl: '', removesTtl: false }

/**
 * One key that the user views or edits. All state of the dialog is here, so a response changes only the edit that asked
 * for it, and an edit outlives the dialog. No method rejects: each reports in {@link message}.
 */
export class Edit {
  /** Null until a new key has been saved. */
  key: Uint8Array | null
  readonly database: number
  draft: Draft
  /** The version that the draft is based on; null until the key has been read. */
  base: Version | null
  /** A later version, which conflicts with the draft. */
  rival: Version | null = null
  /**
   * The only version that “Save anyway” may overwrite: the rival that was shown when the conflict began, or after the
   * last refusal. The user may have overlooked a later one, because it arrives without any action.
   */
  seenRival: Version | null = null
  /** Whether the key has changed again since the conflict began. */
  #hasChangedAgain = false
  page: KeyPage | null = null
  /** The cursors of the pages from the first to the displayed one. */
  cursors: readonly string[] = ['0']
  isWriting = false
  /** The error code of the last write; null if it has not failed. */
  failure: string | null = null
  #outcome = ''
  #readProblem = ''
  /** The token of the last write, which later reads must reflect. */
  #token = ''
  /** Counts requests, so that the response to a read is discarded once another request has been sent. */
  #asked = 0
  readonly #onChange: () => void

  /** @param target an existing key, or the database and the proposed name of a new one */
  constructor(target: Uint8Array | { readonly database: number; readonly name: string }, onChange: () => void) {
    const isNew = 'name' in target
    this.key = isNew ? null : target
    this.database = isNew ? target.database : 0
    this.base = isNew ? ABSENT : null
    this.draft = { name: isNew ? target.name : '', text: '', ...KEPT_TTL }
    this.#onChange = onChange
  }

  get isDirty(): boolean {
    return this.draft.text !== (this.base?.text ?? '') || this.#changesTtl
  }

  get #changesTtl(): boolean {
    return this.draft.ttl !== '' || this.draft.removesTtl
  }

  get message(): string {
    if (this.isWriting) return 'Writing…'
    const state = this.#readProblem || `${this.#conflict} ${(this.rival ?? this.base)?.notice ?? 'Reading…'}`.trim()
    return `${this.#outcome} ${state}`.trim()
  }

  /** Whether the message reports an error or a conflict. */
  get isAlarming(): boolean {
    return !this.isWriting && (this.failure !== null || this.#readProblem !== '' || this.rival !== null)
  }

  get #conflict(): string {
    const { rival, page } = this
    if (rival === null) return this.failure === 'changed' ? (this.key === null ? EXISTS : `${CHANGED}.`) : ''
    if (rival === ABSENT || page === null) return GONE
    if (rival.isCollection) return `Another client has replaced this key with a ${KEY_TYPES[page.type].name}.`
    return `${CHANGED}${this.#hasChangedAgain ? ' again' : ''}.`
  }

  type(draft: Draft): void {
    this.draft = draft
    if (this.failure === null) this.#outcome = ''
  }

  /** Replaces the draft with the latest known version. */
  discard(): void {
    this.#adopt(this.rival ?? this.base ?? ABSENT)
    this.failure = null
    this.#outcome = ''
  }

  /** Reads the key: the previous page of its elements (-1), the current one (0), or the next one (1). */
  async read(by: -1 | 0 | 1 = 0): Promise<void> {
    if (this.key === null || this.isWriting) return
    const own = ++this.#asked
    const cursors = [...this.cursors]
    if (by === -1 && cursors.length > 1) cursors.pop()
    if (by === 1 && this.page?.next) cursors.push(this.page.next)
    try {
      const [page, version] = await this.#fetch(this.key, cursors.at(-1) as string)
      if (own !== this.#asked) return
      this.page = page
      this.cursors = cursors
      this.#readProblem = ''
      this.#take(version)
    } catch (error) {
      if (own !== this.#asked) return
      this.#readProblem = error instanceof TypeError ? 'The replica is not responding.' : whyNot(error as Error)
    }
    this.#onChange()
  }

  /** Reloads a string. Of a collection it reloads only the TTL, so that the rows stay put while they are read. */
  async refresh(): Promise<void> {
    if (this.key === null || !this.base?.isCollection) return this.read()
    const asked = this.#asked
    const [page] = await this.#fetch(this.key, '0', 1).catch(() => [this.page])
    if (asked !== this.#asked) return
    if (page && page.type === this.page?.type) {
      this.page = { ...this.page, ttlMs: page.ttlMs }
      return this.#onChange()
    }
    this.cursors = ['0']
    await this.read()
  }

  /** Replaces the errors of an outage that has ended. */
  async recover(): Promise<void> {
    if (this.failure === 'not_ready') this.#outcome = 'The replica is ready again: repeat your change.'
    this.#onChange()
    await this.read()
  }

  async #fetch(key: Uint8Array, cursor: string, limit = PAGE_ELEMENTS): Promise<[KeyPage | null, Version]> {
    // Both consistencies work without a quorum.
    const headers = this.#token === '' ? {} : { 'Epaxos-Token': this.#token }
    const query = `consistency=${this.#token === '' ? 'stale' : 'min'}`
    try {
      const response = await ask(`${pathOf('browse', key)}?limit=${limit}&cursor=${cursor}&${query}`, { headers })
      const page = (await response.json()) as KeyPage
      const known = [this.base, this.rival].find((version) => version?.etag === page.etag)
      return [page, known ?? (await versionOf(page, () => ask(`${pathOf('kv', key)}?${query}`, { headers })))]
    } catch (error) {
      if (error instanceof Refusal && error.code === 'not_found') return [null, ABSENT]
      throw error
    }
  }

  #take(version: Version): void {
    const { base, rival } = this
    this.rival = null
    if (version.etag === base?.etag) return
    if (this.#isOwnWrite(version)) {
      this.base = version
      return
    }
    if (!this.isDirty) {
      const isNews = base !== null && version !== ABSENT && !version.isCollection
      if (this.failure === null) this.#outcome = isNews ? 'The value has just changed.' : ''
      return this.#adopt(version)
    }
    this.rival = version
    if (rival === null || this.seenRival === null || version === ABSENT) this.seenRival = version
    this.#hasChangedAgain = rival !== null && (this.#hasChangedAgain || rival.etag !== version.etag)
    // A write whose outcome was unknown may turn out to have been applied.
    if (!version.isEditable || version === ABSENT || version.text !== this.draft.text || this.#changesTtl) return
    this.discard()
    this.#outcome = 'The key now holds your text.'
  }

  /** If a proxy has removed the ETag from the response to a save, only the text identifies what was saved. */
  #isOwnWrite(version: Version): boolean {
    const { base } = this
    if (base?.etag !== '' || base === ABSENT || version === ABSENT) return false
    return version.isEditable && version.text === base.text
  }

  #adopt(version: Version): void {
    this.base = version
    this.rival = null
    this.draft = { name: this.draft.name, text: version.text, ...KEPT_TTL }
  }

  /** Writes the draft if the key still has the version `over`. What the user types meanwhile stays in the draft. */
  async save(over: Version | null = this.base): Promise<void> {
    const { base, draft: sent } = this
    if (over === null || !base?.isEditable || this.isWriting) return
    const name = new TextEncoder().encode(sent.name)
    const key = this.key ?? (this.database === 0 ? name : storedKey(this.database, name))
    const query = sent.removesTtl ? '' : `?ttl=${sent.ttl === '' ? 'keep' : Number(sent.ttl)}`
    // An empty `If-Match` would make the write unconditional.
    const headers = over.etag === '' ? { 'If-None-Match': '*' } : { 'If-Match': over.etag }
    const body = sent.text.replaceAll('\n', base.lineEnd)
    await this.#write('saved', async () => {
      const response = await ask(`${pathOf('kv', key)}${query}`, { method: 'PUT', headers, body })
      this.key = key
      this.base = { ...base, etag: response.headers.get('ETag') ?? '', text: sent.text, notice: '' }
      this.rival = null
      const { ttl, removesTtl } = this.draft
      if (ttl === sent.ttl && removesTtl === sent.removesTtl) this.draft = { ...this.draft, ...KEPT_TTL }
      this.#outcome = this.isDirty ? 'Saved, except for what you have typed since.' : 'Saved.'
      return response
    })
    await this.read()
  }

  /** Deletes the key if it has this ETag, or any for `*`. Resolves with whether it did. */
  async delete(etag: string): Promise<boolean> {
    if (this.key === null || this.isWriting) return false
    const { key, draft } = this
    await this.#write('deleted', async () => {
      const response = await ask(pathOf('kv', key), { method: 'DELETE', headers: { 'If-Match': etag } })
      if (this.draft === draft) this.#adopt(ABSENT)
      this.#outcome = ''
      return response
    })
    const isDeleted = this.failure === null
    if (!isDeleted) await this.read()
    return isDeleted
  }

  async #write(verb: 'saved' | 'deleted', send: () => Promise<Response>): Promise<void> {
    this.#asked++
    this.isWriting = true
    this.failure = null
    this.#onChange()
    try {
      this.#token = (await send()).headers.get('Epaxos-Token') ?? ''
    } catch (error) {
      this.failure = error instanceof Refusal ? error.code : ''
      const isUnknown = error instanceof Refusal ? error.isUnknown : error instanceof TypeError
      if (this.failure === 'changed') this.seenRival = null
      const why = this.failure === 'changed' ? '' : ` ${whyNot(error as Error)}`
      this.#outcome = isUnknown
        ? `Outcome unknown: the key may have been ${verb}, or may still be.`
        : `Not ${verb}.${why}`
    }
    this.isWriting = false
    this.#onChange()
  }
}

const EXISTS = 'This key already exists.'
const CHANGED = 'Another client has changed this key'
const GONE = 'This key has expired or been deleted. “Save anyway” creates it again, without its former TTL.'

function whyNot(error: Error): string {
  if (!(error instanceof Refusal)) return error.message
  return `${error.code === 'forbidden' ? 'Not allowed' : 'Request refused'}: ${error.message}.`
}
