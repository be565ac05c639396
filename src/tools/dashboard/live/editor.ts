import { keyText } from '../../../consensus/trace/key-text.ts'
import { the } from './elements.ts'
import { pathOf } from './key-encoding.ts'
import { KeyPager } from './key-pager.ts'
import { ask, Refusal } from './stream.ts'

/** Longer values are truncated and read-only. */
const MAX_CHARACTERS = 100_000

/** The number of bytes shown of a binary value. */
const MAX_BYTES = 512

const MAX_KEY_CHARACTERS = 512

/** The second click on the button deletes. */
const [DELETE, SURE] = ['Delete', 'Yes, delete it']

/** The state of the dialog in which a key is viewed, edited or deleted. */

interface Opened {
  /** Null for a new key. */
  readonly key: Uint8Array | null
  readonly pager: KeyPager | null
  /** The ETag of the displayed value; empty if there is none. */
  etag: string
  /** The content of the value field before the user edited it. */
  text: string
  /** The content of the TTL field before the user edited it. */
  ttl: string
  /** The value's line ending; text areas normalize it to `\n`. */
  lineEnd: string
}

let opened: Opened | null = null
let isChanging = false

const dialog = () => the<HTMLDialogElement>('editor')
const field = () => the<HTMLTextAreaElement>('value')
const save = () => the<HTMLButtonElement>('save')
const ttl = () => the<HTMLInputElement>('ttl')

export function startEditor(): void {
  the('edit').addEventListener('submit', (event) => {
    event.preventDefault()
    void change('PUT')
  })
  the('delete').addEventListener('click', ({ target }) => {
    const button = target as HTMLButtonElement
    if (button.textContent === SURE) void change('DELETE')
    else button.textContent = SURE
  })
  the('close').addEventListener('click', () => dialog().close())
  the('previous-elements').addEventListener('click', () => void turnPage(-1))
  the('reload').addEventListener('click', () => void turnPage(0))
  the('next-elements').addEventListener('click', () => void turnPage(1))
  dialog().addEventListener('close', () => {
    // The event is asynchronous, so another key may be open by now.
    if (dialog().open) return
    opened?.pager?.close()
    opened = null
  })
}

export function editNewKey(begin: string): void {
  open(null)
  the<HTMLInputElement>('key').value = begin
  showMessage('')
  the('key').focus()
}

export async function editKey(key: Uint8Array): Promise<void> {
  open(key)
  showMessage('Reading…')
  await refreshEditor()
}

function open(key: Uint8Array | null): void {
  opened?.pager?.close()
  opened = { key, pager: key && new KeyPager(key), etag: '', text: '', ttl: '', lineEnd: '\n' }
  const isNew = key === null
  the('key-name').textContent = isNew ? 'New key' : keyText(key, MAX_KEY_CHARACTERS)
  the('name-it').hidden = !isNew
  the<HTMLInputElement>('key').disabled = !isNew
  the('delete').hidden = isNew
  the('delete').textContent = DELETE
  ttl().value = ''
  showValue('')
  if (!dialog().open) dialog().showModal()
}

async function turnPage(by: -1 | 0 | 1): Promise<void> {
  const own = opened
  try {
    await own?.pager?.turn(by)
    if (own === opened) showMessage('')
  } catch (error) {
    if (own === opened) showMessage(whyNotRead(error as Error))
  }
}

/** Reloads a string if it has changed. A collection is loaded once, so that its rows stay put while they are read. */
export async function refreshEditor(): Promise<void> {
  const own = opened
  if (own === null || own.key === null || own.pager?.isCollection || isChanging) return
  try {
    await own.pager?.turn(0)
    if (own !== opened) return
    if (own.pager?.isCollection) return showMessage('')
    const headers: HeadersInit = own.etag === '' ? {} : { 'If-None-Match': own.etag }
    const response = await ask(`${pathOf('kv', own.key)}?consistency=stale`, { headers })
    const bytes = new Uint8Array(await response.arrayBuffer())
    if (own !== opened || isChanging) return
    if (document.activeElement !== ttl()) showTtl(response.headers.get('Epaxos-Ttl'))
    const etag = response.headers.get('ETag') ?? ''
    if (etag === own.etag) return
    if (own.etag !== '' && field().value !== own.text) return showMessage(CHANGED)
    showMessage(own.etag === '' ? '' : 'The value has just changed.')
    own.etag = etag
    showBytes(bytes)
  } catch (error) {
    // A concurrent refresh may have found a collection, which cannot be read as a string.
    if (own === opened && !own.pager?.isCollection) showMessage(whyNotRead(error as Error))
  }
}

const CHANGED = 'Another client has changed this key. Close and reopen it to see the new value.'

function showTtl(seconds: string | null): void {
  // Keep what the user has typed.
  if (opened === null || ttl().value !== opened.ttl) return
  opened.ttl = seconds === null ? '' : String(Math.ceil(Number(seconds)))
  ttl().value = opened.ttl
}

function showBytes(bytes: Uint8Array): void {
  let text: string
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
  } catch {
    const shown = Array.from(bytes.subarray(0, MAX_BYTES), (byte) => byte.toString(16).padStart(2, '0')).join(' ')
    return showFixed(shown, `Binary value, ${bytes.length} bytes.`)
  }
  if (text.length > MAX_CHARACTERS) {
    return showFixed(text.slice(0, MAX_CHARACTERS), `Showing the start of ${bytes.length} bytes.`)
  }
  showValue(text)
  // Saving must not alter characters that the user cannot see.
  if (textToWrite() !== text) showFixed(text, 'The value contains characters that a browser would alter.')
}

function showFixed(text: string, why: string): void {
  showValue(text)
  field().readOnly = true
  save().disabled = true
  showMessage(`${why} Use epaxos get and epaxos put to read and write it.`)
}

function showValue(text: string): void {
  field().readOnly = false
  save().disabled = false
  field().value = text
  if (opened === null) return
  opened.text = field().value
  opened.lineEnd = text.includes('\r\n') ? '\r\n' : '\n'
}

function textToWrite(): string {
  return field().value.replaceAll('\n', opened?.lineEnd ?? '\n')
}

async function change(method: 'PUT' | 'DELETE'): Promise<void> {
  if (opened === null || isChanging) return
  isChanging = true
  showMessage('Writing…')
  const { etag, key = null } = opened
  const named = key ?? new TextEncoder().encode(the<HTMLInputElement>('key').value)
  const isPut = method === 'PUT'
  // The condition prevents overwriting a value that the user has not seen. Undisplayable values can be deleted.
  const condition = etag === '' ? (isPut ? { 'If-None-Match': '*' } : {}) : { 'If-Match': etag }
  const seconds = isPut && ttl().value !== '' ? `?ttl=${ttl().value}` : ''
  try {
    const body = isPut ? { body: textToWrite() } : {}
    await ask(`${pathOf('kv', named)}${seconds}`, { method, headers: condition, ...body })
    if (method === 'DELETE') return dialog().close()
    open(named)
    isChanging = false
    await refreshEditor()
    showMessage('Saved.')
  } catch (error) {
    const isTaken = key === null && error instanceof Refusal && error.code === 'changed'
    showMessage(isTaken ? 'This key already exists.' : whyNot(error as Error))
  } finally {
    isChanging = false
  }
}

function whyNotRead(error: Error): string {
  return error instanceof TypeError ? 'The replica is not responding.' : whyNot(error)
}

function whyNot(error: Error): string {
  if (!(error instanceof Refusal)) {
    return error instanceof TypeError
      ? 'The replica is not responding. Check later whether the write was applied.'
      : error.message
  }
  if (error.code === 'changed') return CHANGED
  if (error.code === 'not_found') return 'This key no longer exists.'
  if (error.isUnknown) return 'Outcome unknown: the write may have been applied. Check again in a moment.'
  if (error.code === 'forbidden') return `Not allowed: ${error.message}.`
  return `Request refused: ${error.message}.`
}

function showMessage(text: string): void {
  the('edit-say').textContent = text
}
