import { keyText } from '../../../consensus/trace/key-text.ts'
import { the } from './elements.ts'
import { ask, Refusal } from './stream.ts'

/** A longer value is shown from its beginning, and cannot be changed here. */
const MOST_CHARACTERS = 100_000

/** So many bytes are shown of a value that is no text. */
const MOST_BYTES = 512

const MOST_KEY_CHARACTERS = 512

/** The second click on the button deletes. */
const [DELETE, SURE] = ['Delete', 'Yes, delete it']

/** One key in a dialog: whoever may can read its value, write and delete it. */

interface Opened {
  /** Null for a new one. */
  readonly key: Uint8Array | null
  /** Names the value that is shown; empty if there is none. */
  etag: string
  /** What stood in the field before anybody changed it. */
  text: string
  /** The same of the lifetime. */
  lifetime: string
  /** Fields know only `\n`. */
  lineEnd: string
}

let opened: Opened | null = null
let isChanging = false

const dialog = () => the<HTMLDialogElement>('editor')
const field = () => the<HTMLTextAreaElement>('value')
const save = () => the<HTMLButtonElement>('save')
const lifetime = () => the<HTMLInputElement>('lifetime')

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
  dialog().addEventListener('close', () => (opened = null))
}

export function editNewKey(begin: string): void {
  open(null)
  the<HTMLInputElement>('key').value = begin
  say('')
  the('key').focus()
}

export async function editKey(key: Uint8Array): Promise<void> {
  open(key)
  say('Reading…')
  await refreshEditor()
}

function open(key: Uint8Array | null): void {
  opened = { key, etag: '', text: '', lifetime: '', lineEnd: '\n' }
  const isNew = key === null
  the('key-name').textContent = isNew ? 'New key' : keyText(key, MOST_KEY_CHARACTERS)
  the('name-it').hidden = !isNew
  the<HTMLInputElement>('key').disabled = !isNew
  the('delete').hidden = isNew
  the('delete').textContent = DELETE
  lifetime().value = ''
  showValue('')
  if (!dialog().open) dialog().showModal()
}

/** Looks whether the value has changed. */
export async function refreshEditor(): Promise<void> {
  const own = opened
  if (own === null || own.key === null || isChanging) return
  try {
    const headers: HeadersInit = own.etag === '' ? {} : { 'If-None-Match': own.etag }
    const response = await ask(`${pathOf(own.key)}?consistency=stale`, { headers })
    const bytes = new Uint8Array(await response.arrayBuffer())
    if (own !== opened || isChanging) return
    if (document.activeElement !== lifetime()) showLifetime(response.headers.get('Epaxos-Ttl'))
    const etag = response.headers.get('ETag') ?? ''
    if (etag === own.etag) return
    if (own.etag !== '' && field().value !== own.text) return say(CHANGED)
    say(own.etag === '' ? '' : 'It has just changed.')
    own.etag = etag
    showBytes(bytes)
  } catch (error) {
    if (own !== opened) return
    say(whyNot(error as Error))
    save().disabled = error instanceof Refusal && error.code === 'wrong_type'
  }
}

const CHANGED = 'Somebody has changed it meanwhile. To see the new value, close this and open it again.'

function showLifetime(seconds: string | null): void {
  // What somebody has typed stays.
  if (opened === null || lifetime().value !== opened.lifetime) return
  opened.lifetime = seconds === null ? '' : String(Math.ceil(Number(seconds)))
  lifetime().value = opened.lifetime
}

function showBytes(bytes: Uint8Array): void {
  let text: string
  try {
    text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
  } catch {
    const shown = Array.from(bytes.subarray(0, MOST_BYTES), (byte) => byte.toString(16).padStart(2, '0')).join(' ')
    return showFixed(shown, `These are ${bytes.length} bytes, and no text.`)
  }
  if (text.length > MOST_CHARACTERS) {
    return showFixed(text.slice(0, MOST_CHARACTERS), `This is the beginning of ${bytes.length} bytes.`)
  }
  showValue(text)
  // Whoever saves it must not change what he does not see.
  if (textToWrite() !== text) showFixed(text, 'It has characters that a browser would change.')
}

function showFixed(text: string, why: string): void {
  showValue(text)
  field().readOnly = true
  save().disabled = true
  say(`${why} To read and write all of it, use epaxos get and epaxos put.`)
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
  say('Writing…')
  const { etag, key = null } = opened
  const named = key ?? new TextEncoder().encode(the<HTMLInputElement>('key').value)
  const isPut = method === 'PUT'
  // So nobody overwrites what he has not seen. What cannot be shown can be deleted.
  const condition = etag === '' ? (isPut ? { 'If-None-Match': '*' } : {}) : { 'If-Match': etag }
  const seconds = isPut && lifetime().value !== '' ? `?ttl=${lifetime().value}` : ''
  try {
    const body = isPut ? { body: textToWrite() } : {}
    await ask(`${pathOf(named)}${seconds}`, { method, headers: condition, ...body })
    if (method === 'DELETE') return dialog().close()
    open(named)
    isChanging = false
    await refreshEditor()
    say('Saved.')
  } catch (error) {
    const isTaken = key === null && error instanceof Refusal && error.code === 'changed'
    say(isTaken ? 'There is such a key already.' : whyNot(error as Error))
  } finally {
    isChanging = false
  }
}

function whyNot(error: Error): string {
  if (!(error instanceof Refusal)) {
    return error instanceof TypeError
      ? 'The replica does not answer. Look again whether it was written.'
      : error.message
  }
  if (error.code === 'changed') return CHANGED
  if (error.code === 'not_found') return 'There is no such key any more.'
  if (error.code === 'wrong_type') return 'It holds a list, a hash or another collection: open it with redis-cli.'
  if (error.isUnknown) return 'Nobody knows yet whether it was written. Look again in a moment.'
  if (error.code === 'forbidden') return `You may not do that: ${error.message}.`
  return `That was not done: ${error.message}.`
}

/** Throws an `Error` for keys that a browser takes for folders. */
function pathOf(key: Uint8Array): string {
  const codes = Array.from(key, (byte) => `%${byte.toString(16).padStart(2, '0')}`).join('')
  if (/^(%2e){1,2}$/.test(codes)) throw new Error('A browser cannot open the keys “.” and “..”: use epaxos get.')
  return `/kv/${codes}`
}

function say(text: string): void {
  the('edit-say').textContent = text
}
