import { keyText } from '../../../consensus/trace/key-text.ts'
import { DATABASES, databasePrefix } from '../../../store/encoding/databases.ts'
import { KEY_TYPES, type KeyPage } from '../key-page.ts'
import type { Vitals } from '../wire.ts'
import { editKey, editNewKey, refreshEditor } from './editor.ts'
import { element, replaceText, rescueFocus, the } from './elements.ts'
import { isOld } from './headline.ts'
import { bytesOf, keyLabel, locate, percentEncoded } from './key-encoding.ts'
import { ask, Refusal } from './stream.ts'

/** The page size of the key list. */
const SHOWN = 50

/**
 * The polling interval, which bounds the cost of an open page regardless of the write rate.
 *
 * The cost of a watch would grow with that rate. The reads are stale, so they need no quorum.
 */
const READ_MS = 1000

/** How long a changed key stays highlighted. */
const MARKED_MS = 5000

const MAX_VALUE_CHARACTERS = 120

/** An entry of `GET /keys`. Data that is not UTF-8 is in base64. */
interface Entry {
  readonly key?: string
  readonly key64?: string
  readonly value?: string
  readonly value64?: string
  /** Present only for collections, and for strings above 1 MiB. */
  readonly type?: KeyPage['type']
}

interface KeyView {
  readonly item: HTMLElement
  readonly value: HTMLElement
  seen: string | null
  changedMs: number
}

/** The key browser: lists, filters and opens keys, and highlights changes. */

let views: ReadonlyMap<string, KeyView> = new Map()
/** The `after` query parameter of the current page; empty for the first page. */
let after = ''
let next = ''
/** Counts requests, so that only the response to the latest is shown. */
let asked = 0
let timer = 0

export function startKeys(): void {
  the('search').addEventListener('submit', (event) => event.preventDefault())
  for (let number = 0; number < DATABASES; number++) the('database').append(element('option', String(number)))
  the('search').addEventListener('input', () => turnTo(''))
  the('first').addEventListener('click', () => turnTo(''))
  the('more').addEventListener('click', () => turnTo(next))
  the('new').addEventListener('click', () => editNewKey(database(), prefix()))
}

/** Shows the recently written keys as buttons that filter the list, sorted by name so that they rarely move. */
export function showWritten(written: NonNullable<Vitals['written']>): void {
  const keys = new Map(written.map(({ key, key64 }) => bytesOf(key, key64)).map((key) => [keyLabel(key), key]))
  const [list, labels] = [the('written'), [...keys.keys()].sort()]
  the('written-box').hidden = labels.length === 0
  if (labels.join('\n') === [...list.children].map(({ textContent }) => textContent).join('\n')) return
  const buttons = labels.map((label) => {
    const button = element('button', label)
    button.addEventListener('click', () => {
      const [number, name] = locate(keys.get(label) as Uint8Array)
      the<HTMLSelectElement>('database').value = String(number)
      // The field can hold the name only up to its first byte that is not text on one line.
      the<HTMLInputElement>('prefix').value = new TextDecoder().decode(name).replace(/[\ufffd\r\n].*/s, '')
      turnTo('')
    })
    return button
  })
  list.replaceChildren(...buttons)
}

function database(): number {
  return Number(the<HTMLSelectElement>('database').value)
}

function prefix(): string {
  return the<HTMLInputElement>('prefix').value
}

function turnTo(behind: string): void {
  after = behind
  views = new Map()
  void readKeys()
}

/** Loads the keys immediately, then periodically, with stale reads, which work without a quorum. */
export async function readKeys(): Promise<void> {
  clearTimeout(timer)
  const own = ++asked
  // Do not poll before sign-in: the failed requests would look like password guessing.
  if (document.visibilityState === 'visible' && !the('main').hidden && !isOld()) {
    try {
      const body = await askForKeys()
      if (own === asked) show(body.keys, body.next ?? '')
      await refreshEditor()
    } catch (error) {
      if (own === asked) showProblem(error as Error)
    }
  }
  if (own === asked) timer = window.setTimeout(() => void readKeys(), READ_MS)
}

async function askForKeys(): Promise<{ readonly keys: readonly Entry[]; readonly next: string | null }> {
  const parts = [`limit=${SHOWN}`, 'values=preview', 'consistency=stale']
  if (after !== '') parts.push(after)
  const start = percentEncoded(
    Uint8Array.of(...(database() === 0 ? [] : databasePrefix(database())), ...bytesOf(prefix())),
  )
  if (start !== '') parts.push(`prefix=${start}`)
  return await (await ask(`/keys?${parts.join('&')}`)).json()
}

function show(entries: readonly Entry[], nextQuery: string): void {
  const [isFirst, focused] = [views.size === 0, document.activeElement as HTMLElement]
  views = new Map(entries.map((entry) => [nameOf(entry), viewOf(entry, isFirst)]))
  const [list, items] = [the('keys'), [...views.values()].map(({ item }) => item)]
  if (items.length !== list.children.length || items.some((item, i) => item !== list.children[i])) {
    list.replaceChildren(...items)
    // A reinserted element loses the focus.
    if (list.contains(focused)) focused.focus()
  }
  if (isFirst) list.scrollTo(0, 0)
  next = /after(64)?=[^&]*/.exec(nextQuery)?.[0] ?? ''
  the('more').hidden = next === ''
  the('first').hidden = after === ''
  rescueFocus(focused, 'first', 'more', 'prefix')
  showMessage(items.length === 0 ? emptyText() : '')
}

function nameOf({ key, key64 }: Entry): string {
  return key === undefined ? `64 ${key64}` : `text ${key}`
}

function emptyText(): string {
  if (after !== '') return 'There are no more keys.'
  if (/[*?]/.test(prefix())) return 'No keys with this prefix. Patterns do not work: enter only the start of a key.'
  if (prefix() !== '') return 'No keys with this prefix. To create one, choose “New key”.'
  if (database() > 0) return 'No keys in this database. To create one, choose “New key”.'
  return 'There are no keys yet. To create one, choose “New key”, or run: epaxos put greeting hello'
}

function viewOf(entry: Entry, isFirst: boolean): KeyView {
  const view = views.get(nameOf(entry)) ?? newView(bytesOf(entry.key, entry.key64), isFirst)
  const seen = entry.type ?? entry.value ?? entry.value64 ?? ''
  if (view.seen !== seen) {
    if (view.seen !== null) view.changedMs = performance.now()
    view.seen = seen
    view.value.textContent = previewOf(entry)
  }
  view.item.classList.toggle('changed', performance.now() - view.changedMs < MARKED_MS)
  return view
}

function newView(key: Uint8Array, isFirst: boolean): KeyView {
  const [item, button, value] = [element('li'), element('button'), element('span', '', 'value')]
  button.append(element('span', keyLabel(key), 'name'), value, element('span', 'changed', 'mark'))
  button.addEventListener('click', () => editKey(key))
  item.append(button)
  return { item, value, seen: null, changedMs: isFirst ? Number.NEGATIVE_INFINITY : performance.now() }
}

function previewOf({ value, value64, type }: Entry): string {
  if (type !== undefined) return `(${KEY_TYPES[type].name})`
  if (value === undefined) return keyText(bytesOf(undefined, value64), MAX_VALUE_CHARACTERS)
  return value.slice(0, MAX_VALUE_CHARACTERS).replaceAll(/\s+/g, ' ')
}

/** Explains why the keys cannot be listed, and what to do. */
function showProblem(error: Error): void {
  if (!(error instanceof Refusal)) return
  the('keys').replaceChildren()
  views = new Map()
  for (const id of ['more', 'first']) the(id).hidden = true
  if (error.code === 'forbidden') {
    showMessage('You may not read these keys. Enter a prefix that you may read, or sign in as another user.')
  } else if (error.code === 'not_found') showMessage('This cluster runs a custom state machine, which has no keys.')
  else showMessage(`Failed to read the keys: ${error.message}.`)
}

function showMessage(text: string): void {
  replaceText(the('keys-say'), text)
}
