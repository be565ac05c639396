import type { Verdict } from '../verdict.ts'
import type { ReplicaStatus } from '../wire.ts'
import { element, the } from './elements.ts'
import type { Refusal } from './stream.ts'

/** Shapes, for those who do not see the colours. */
const SIGNS = { good: '✓', fair: '!', bad: '✕' } as const

const SECOND_MS = 1000

/** When the replica last said how it is, by the clock of the page; 0 for never. */
let heardMs = 0
let id: number | null = null
let counting = 0

/** What people read first: whether all is well, and where the other replicas are. */
export function showVerdict(verdict: Verdict, own: ReplicaStatus): void {
  heardMs = performance.now()
  id = own.id
  clearInterval(counting)
  the('age').textContent = ''
  the('main').classList.remove('old')
  say(verdict)
  the('pages').replaceChildren(...own.replicas.map((member) => linkTo(member, member.id === own.id)))
}

/** The replica of this page is gone, and what is shown gets old. */
export function showLost(why: string): void {
  clearInterval(counting)
  the('main').classList.add('old')
  const isKnown = heardMs > 0
  const hasOthers = the('pages').querySelector('a') !== null
  say({
    tone: 'bad',
    sentence: `${isKnown ? `Replica ${id}` : 'This replica'} does not answer.`,
    meaning: `${hasOthers ? 'Open the page of another one. ' : ''}This page goes on when it is back.`,
    details: [`${why}.`],
  })
  const tell = () => {
    const seconds = Math.round((performance.now() - heardMs) / SECOND_MS)
    the('age').textContent = `What you see below is ${seconds} s old.`
  }
  if (!isKnown) return
  tell()
  counting = window.setInterval(tell, SECOND_MS)
}

/** The replica answers, and does not say how the cluster is. */
export function showRefused({ code, message }: Refusal): void {
  clearInterval(counting)
  the('age').textContent = ''
  the('main').classList.remove('old')
  say({
    ...{ tone: 'fair', sentence: 'You cannot see how the cluster is.' },
    meaning: code === 'forbidden' ? 'That needs the role read for all keys. You see the keys that you may read.' : '',
    details: code === 'forbidden' ? [] : [`The replica says: ${message}.`],
  })
}

/** Whether the replica does not answer. */
export function isOld(): boolean {
  return the('main').classList.contains('old')
}

/** A screen reader says what is replaced: so nothing is that stays the same. */
function say({ tone, sentence, meaning, details }: Verdict): void {
  the('top').dataset.tone = tone
  the('sign').textContent = SIGNS[tone]
  document.title = `${SIGNS[tone]} ${sentence}`
  replaceText('sentence', sentence)
  replaceText('meaning', meaning)
  const list = the('details')
  if (list.innerText !== details.join('\n')) list.replaceChildren(...details.map((text) => element('li', text)))
}

function replaceText(name: string, text: string): void {
  if (the(name).textContent !== text) the(name).textContent = text
}

function linkTo({ id, client, up }: ReplicaStatus['replicas'][number], isHere: boolean): HTMLElement {
  const name = `replica ${id}${up ? '' : ' (down)'}`
  // Members say where they are: only such an address becomes a link.
  if (isHere || !/^(http|ws)s?:/.test(client)) return element('span', name, isHere ? 'here' : 'soft')
  const link = element('a', name) as HTMLAnchorElement
  link.href = client.replace(/^ws/, 'http')
  return link
}
