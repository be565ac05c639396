/** The dialog in which a key is viewed, edited or deleted. It only presents an {@link Edit}. */

import { KEY_TYPES, keySummary } from '../key-page.ts'
import { Edit } from './edit.ts'
import { element, replaceText, rescueFocus, the } from './elements.ts'
import { keyLabel } from './key-encoding.ts'
import { showElements } from './key-pager.ts'
import { ABSENT } from './version.ts'

let opened: Edit | null = null
/** The edits that were closed with unsaved text or during a write. */
const closed = new Map<Edit, HTMLElement>()
/** The `If-Match` of the deletion that awaits confirmation; null for none. */
let deleting: string | null = null

const dialog = () => the<HTMLDialogElement>('editor')
const input = (id: string) => the<HTMLInputElement>(id)

export function startEditor(): void {
  the('edit').addEventListener('input', () => {
    const [name, text, ttl] = [input('key').value, input('value').value, input('ttl').value]
    opened?.type({ name, text, ttl, removesTtl: input('persist').checked })
    show()
  })
  the('edit').addEventListener('submit', (event) => {
    event.preventDefault()
    deleting = null
    void opened?.save(event.submitter === the('overwrite') ? opened.seenRival : opened.base)
  })
  // If the first click of a double click is refused, the second one would overwrite what the user has not read.
  onClick('overwrite', (_, event) => event.detail > 1 && event.preventDefault())
  onClick('discard', (edit) => {
    edit.discard()
    if (edit.key === null) close()
    else the('close').focus()
  })
  // A key that keeps changing could otherwise never be deleted.
  onClick('delete', ({ base, failure, isDirty }) => askToDelete(failure === 'changed' && !isDirty ? '*' : base?.etag))
  onClick('keep', () => askToDelete())
  onClick('confirm', async (edit, { detail: clicks }) => {
    const etag = deleting
    // The second click of a double click confirms nothing.
    if (etag === null || clicks > 1) return
    askToDelete()
    if ((await edit.delete(etag)) && edit === opened) close()
  })
  onClick('close', close)
  onClick('previous-elements', (edit) => edit.read(-1))
  onClick('reload', (edit) => edit.read())
  onClick('next-elements', (edit) => edit.read(1))
  // The event is asynchronous, so another key may be open by now.
  dialog().addEventListener('close', () => dialog().open || switchTo(null))
}

function onClick(id: string, act: (edit: Edit, event: MouseEvent) => unknown): void {
  the(id).addEventListener('click', (event) => {
    if (opened !== null) act(opened, event)
    show()
  })
}

function askToDelete(etag: string | null = null): void {
  deleting = etag
  show()
  the(etag === null ? 'delete' : 'keep').focus()
}

/** Whether leaving the page would lose typed text, or the outcome of a write. */
export function hasUnsavedEdits(): boolean {
  return [...closed.keys(), opened].some((edit) => edit?.isDirty || edit?.isWriting)
}

export function editNewKey(database: number, name: string): void {
  switchTo(new Edit({ database, name }, show))
  the('key').focus()
}

export function editKey(key: Uint8Array): void {
  switchTo([...closed.keys()].find((edit) => edit.key?.join() === key.join()) ?? new Edit(key, show))
}

export async function refreshEditor(): Promise<void> {
  await opened?.refresh()
}

/** Call it when the replica is ready again. */
export function recoverEdits(): void {
  for (const edit of [...closed.keys(), opened]) void edit?.recover()
}

function close(): void {
  dialog().close()
  switchTo(null)
}

function switchTo(edit: Edit | null): void {
  if (opened?.isDirty || opened?.isWriting) closed.set(opened, itemOf(opened))
  opened = edit
  deleting = null
  // An invalid number reads as empty, so `show` would leave it in the field.
  input('ttl').value = ''
  show()
  if (edit === null) return
  if (!dialog().open) dialog().showModal()
  void edit.read()
}

function itemOf(edit: Edit): HTMLElement {
  const [item, button] = [element('li'), element('button', titleOf(edit, edit.draft.name))]
  button.addEventListener('click', () => switchTo(edit))
  item.append(button, element('span'))
  the('unsaved').append(item)
  return item
}

function titleOf({ key, database }: Edit, name = ''): string {
  if (key !== null) return keyLabel(key)
  return `New key ${name}${database === 0 ? '' : ` in database ${database}`}`.trim()
}

function show(): void {
  for (const [edit, item] of closed) {
    const isPending = edit !== opened && (edit.isDirty || edit.isWriting || edit.failure !== null)
    if (isPending) replaceText(item.lastChild as Node, edit.message || 'Not saved yet.')
    else if (closed.delete(edit)) item.remove()
  }
  // The page behind a modal dialog is inert, and on a phone it is covered.
  const place = the(opened === null ? 'unsaved-place' : 'editor')
  if (the('unsaved').parentElement !== place) place.append(the('unsaved'))
  if (opened !== null) showEdit(opened)
}

function showEdit(edit: Edit): void {
  const { key, draft, base, rival, page } = edit
  const focused = document.activeElement
  const isCollection = base?.isCollection ?? false
  const hasTtl = page !== null && page.ttlMs !== null
  const visible = {
    'name-it': key === null,
    string: !isCollection,
    'persist-box': hasTtl || draft.removesTtl,
    collection: isCollection,
    rival: rival !== null && rival !== ABSENT && !rival.isCollection,
    save: !isCollection,
    overwrite: rival !== null,
    discard: edit.isDirty && !edit.isWriting,
    reload: isCollection,
    delete: base !== null && base !== ABSENT,
    confirmation: deleting !== null,
  }
  for (const [id, isVisible] of Object.entries(visible)) the(id).hidden = !isVisible
  const values = { key: draft.name, value: draft.text, ttl: draft.ttl, 'rival-value': rival?.text ?? '' }
  // An assignment would move the cursor.
  for (const [id, value] of Object.entries(values)) if (input(id).value !== value) input(id).value = value
  input('key').disabled = key !== null
  input('overwrite').disabled = edit.seenRival === null
  input('key').readOnly = edit.isWriting
  input('value').readOnly = input('save').disabled = input('persist').disabled = !base?.isEditable
  input('ttl').disabled = !base?.isEditable || draft.removesTtl
  input('persist').checked = draft.removesTtl
  const isGone = key !== null && (rival ?? base) === ABSENT
  const summary = isGone ? 'This key no longer exists.' : page === null ? '' : keySummary(page)
  const replaced = rival?.isCollection && page ? KEY_TYPES[page.type].name : null
  replaceText(the('overwrite'), replaced === null ? 'Save anyway' : `Delete the ${replaced}, and save`)
  replaceText(the('key-name'), titleOf(edit))
  replaceText(the('key-summary'), summary)
  replaceText(the('ttl-label'), hasTtl ? 'New TTL in seconds (empty: keep it)' : 'TTL in seconds (empty: no expiry)')
  replaceText(the('question'), deleting === '*' ? 'Delete this key, whatever it holds by now?' : 'Delete this key?')
  replaceText(the('edit-say'), edit.message)
  the('edit-say').classList.toggle('bad', edit.isAlarming)
  showElements(isCollection ? page : null, edit.cursors.length)
  rescueFocus(focused, 'previous-elements', 'next-elements', 'save', 'close')
}
