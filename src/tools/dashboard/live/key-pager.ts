import { keyText } from '../../../consensus/trace/key-text.ts'
import { KEY_TYPES, type KeyPage, rowsOf } from '../key-page.ts'
import { element, fillTable, the } from './elements.ts'
import { bytesOf } from './key-encoding.ts'

/** Longer elements are truncated. */
const MAX_CHARACTERS = 1000

/** Further rows of a page are omitted. Only stream entries with many fields reach this limit. */
const MAX_ROWS = 5000

let shownElements: KeyPage['elements'] | undefined

/** Shows one page of a collection in the dialog, or removes the elements for null. */
export function showElements(page: KeyPage | null, number: number): void {
  if (page?.elements === shownElements) return
  shownElements = page?.elements
  if (page === null) return the('elements').replaceChildren()
  const rows = rowsOf(page, (text, base64) => keyText(bytesOf(text, base64), MAX_CHARACTERS))
  const shown = rows.slice(0, MAX_ROWS).map((row, i) => {
    const continuesEntry = page.type === 'stream' && row[0] === rows[i - 1]?.[0]
    return continuesEntry ? ['', ...row.slice(1)] : row
  })
  const table = the('elements')
  fillTable(table, KEY_TYPES[page.type].columns, shown)
  if (rows.length === 0) table.prepend(element('caption', 'This page is empty.'))
  if (rows.length > MAX_ROWS) table.prepend(element('caption', 'This page is truncated: use epaxos get to read it.'))
  if (the('page-number').textContent !== `Page ${number}`) the('elements-box').scrollTo(0, 0)
  the('page-number').textContent = `Page ${number}`
  the('paging').hidden = number === 1 && page.next === null
  the<HTMLButtonElement>('previous-elements').disabled = number === 1
  the<HTMLButtonElement>('next-elements').disabled = page.next === null
}
