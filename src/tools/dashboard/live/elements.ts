export function the<E extends HTMLElement>(id: string): E {
  return document.getElementById(id) as E
}

/** Creates an element with text content, so that untrusted data never becomes HTML. */
export function element(name: string, text = '', className = ''): HTMLElement {
  const made = document.createElement(name)
  made.textContent = text
  if (className !== '') made.className = className
  return made
}

/** Leaves equal text alone, because screen readers announce every replacement. */
export function replaceText(node: Node, text: string): void {
  if (node.textContent !== text) node.textContent = text
}

/** If the control that had the focus has been hidden or disabled, focuses the first of these that is usable. */
export function rescueFocus(focused: Element | null, ...ids: string[]): void {
  const isUsable = (control: Element) => control.checkVisibility() && !control.matches(':disabled')
  if (focused !== null && !isUsable(focused)) ids.map(the).find(isUsable)?.focus()
}

export type Cell = string | { readonly figure: string }

/** Fills a table: a head, and a row for each of `rows`, whose first cell names it. */
export function fillTable(table: HTMLElement, head: readonly Cell[], rows: readonly (readonly Cell[])[]): void {
  const cellOf = (name: string, cell: Cell) =>
    typeof cell === 'string' ? element(name, cell) : element(name, cell.figure, 'figure')
  const rowOf = (cells: readonly Cell[], names: (i: number) => string) => {
    const row = element('tr')
    row.append(...cells.map((cell, i) => cellOf(names(i), cell)))
    return row
  }
  const [top, body] = [element('thead'), element('tbody')]
  top.append(rowOf(head, () => 'th'))
  body.append(...rows.map((cells) => rowOf(cells, (i) => (i === 0 ? 'th' : 'td'))))
  for (const cell of top.querySelectorAll('th')) cell.scope = 'col'
  for (const cell of body.querySelectorAll('th')) cell.scope = 'row'
  table.replaceChildren(top, body)
}
