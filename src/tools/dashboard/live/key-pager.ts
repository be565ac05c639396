import { keyText } from '../../../consensus/trace/key-text.ts'
import { KEY_TYPES, type KeyPage, keySummary, rowsOf } from '../key-page.ts'
import { element, fillTable, the } from './elements.ts'
import { bytesOf, pathOf } from './key-encoding.ts'
import { ask } from './stream.ts'

const PAGE_ELEMENTS = 50

/** Longer elements are truncated. */
const MAX_CHARACTERS = 1000

/** Further rows of a page are omitted. Only stream entries with many fields reach this limit. */
const MAX_ROWS = 5000

/** The cursor of the first page. */
const START = '0'

/** Shows the type, size and TTL of the key in the dialog and, for a collection, one page of its elements. */
export class KeyPager {
  readonly #key: Uint8Array
  /** The cursors of the pages from the first to the displayed one. */
  #cursors: readonly string[] = [START]
  #page: KeyPage | null = null
  /** Counts requests, so that only the response to the latest is shown. */
  #asked = 0

  constructor(key: Uint8Array) {
    this.#key = key
  }

  get isCollection(): boolean {
    return this.#page !== null && this.#page.type !== 'string'
  }

  /** Shows the previous page (-1), the current one again (0), or the next one (1). Rejects like `ask`. */
  async turn(by: -1 | 0 | 1): Promise<void> {
    const cursors = [...this.#cursors]
    if (by === -1 && cursors.length > 1) cursors.pop()
    if (by === 1 && this.#page?.next) cursors.push(this.#page.next)
    const own = ++this.#asked
    const query = `limit=${PAGE_ELEMENTS}&cursor=${cursors.at(-1)}&consistency=stale`
    const page = (await (await ask(`${pathOf('browse', this.#key)}?${query}`)).json()) as KeyPage
    if (own !== this.#asked) return
    this.#cursors = cursors
    this.#page = page
    const summary = keySummary(page)
    if (the('key-summary').textContent !== summary) the('key-summary').textContent = summary
    showParts(this.isCollection)
    if (this.isCollection) showElements(page, cursors.length)
    if (by !== 0) the('elements-box').scrollTo(0, 0)
  }

  /** Removes the key from the dialog, and discards any pending response. */
  close(): void {
    this.#asked++
    for (const id of ['key-summary', 'elements']) the(id).replaceChildren()
    showParts(false)
  }
}

function showParts(isCollection: boolean): void {
  for (const id of ['collection', 'reload']) the(id).hidden = !isCollection
  for (const id of ['string', 'save']) the(id).hidden = isCollection
}

function showElements(page: KeyPage, number: number): void {
  const rows = rowsOf(page, (text, base64) => keyText(bytesOf(text, base64), MAX_CHARACTERS))
  const shown = rows.slice(0, MAX_ROWS).map((row, i) => {
    const continuesEntry = page.type === 'stream' && row[0] === rows[i - 1]?.[0]
    return continuesEntry ? ['', ...row.slice(1)] : row
  })
  const table = the('elements')
  fillTable(table, KEY_TYPES[page.type].columns, shown)
  if (rows.length === 0) table.prepend(element('caption', 'This page is empty.'))
  if (rows.length > MAX_ROWS) table.prepend(element('caption', 'This page is truncated: use epaxos get to read it.'))
  the('page-number').textContent = `Page ${number}`
  the('paging').hidden = number === 1 && page.next === null
  the<HTMLButtonElement>('previous-elements').disabled = number === 1
  the<HTMLButtonElement>('next-elements').disabled = page.next === null
}
