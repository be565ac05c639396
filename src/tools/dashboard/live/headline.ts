import type { Verdict } from '../verdict.ts'
import type { ReplicaStatus } from '../wire.ts'
import { element, replaceText, the } from './elements.ts'
import type { Refusal } from './stream.ts'

/** Symbols that convey the tone without color. */
const SIGNS = { good: '✓', fair: '!', bad: '✕' } as const

const SECOND_MS = 1000

/** When the replica last sent its vitals, on the page's clock; 0 for never. */
let lastVitalsMs = 0
let id: number | null = null
let counting = 0

/** Shows the headline: the health summary, and links to the other replicas. */
export function showVerdict(verdict: Verdict, own: ReplicaStatus): void {
  lastVitalsMs = performance.now()
  id = own.id
  clearInterval(counting)
  the('age').textContent = ''
  the('main').classList.remove('old')
  showMessage(verdict)
  the('pages').replaceChildren(...own.replicas.map((member) => linkTo(member, member.id === own.id)))
}

/** Shows that this page's replica is unreachable, and how stale the data is. */
export function showLost(why: string): void {
  clearInterval(counting)
  the('main').classList.add('old')
  const isKnown = lastVitalsMs > 0
  const hasOthers = the('pages').querySelector('a') !== null
  showMessage({
    tone: 'bad',
    sentence: `${isKnown ? `Replica ${id}` : 'This replica'} is not responding.`,
    meaning: `${hasOthers ? 'Open the dashboard of another replica. ' : ''}This page reconnects automatically.`,
    details: [`${why}.`],
  })
  const showAge = () => {
    const seconds = Math.round((performance.now() - lastVitalsMs) / SECOND_MS)
    the('age').textContent = `The data below is ${seconds} s old.`
  }
  if (!isKnown) return
  showAge()
  counting = window.setInterval(showAge, SECOND_MS)
}

/** Shows that the replica responds but refuses the event stream. */
export function showRefused({ code, message }: Refusal): void {
  clearInterval(counting)
  the('age').textContent = ''
  the('main').classList.remove('old')
  showMessage({
    tone: 'fair',
    sentence: 'Cluster status is not available.',
    meaning: code === 'forbidden' ? 'It requires the read role for all keys. Keys that you may read are shown.' : '',
    details: [`The replica reports: ${message}.`],
  })
}

/** Whether the replica is unreachable, so that the displayed data is stale. */
export function isOld(): boolean {
  return the('main').classList.contains('old')
}

/** Updates only the text that changed, because screen readers announce every replacement. */
function showMessage({ tone, sentence, meaning, details }: Verdict): void {
  the('top').dataset.tone = tone
  the('sign').textContent = SIGNS[tone]
  document.title = `${SIGNS[tone]} ${sentence}`
  replaceText(the('sentence'), sentence)
  replaceText(the('meaning'), meaning)
  const list = the('details')
  if (list.innerText !== details.join('\n')) list.replaceChildren(...details.map((text) => element('li', text)))
}

function linkTo({ id, client, up }: ReplicaStatus['replicas'][number], isHere: boolean): HTMLElement {
  const name = `replica ${id}${up ? '' : ' (down)'}`
  // The URL comes from another member, so only known schemes become links.
  if (isHere || !/^(http|ws)s?:/.test(client)) return element('span', name, isHere ? 'here' : 'soft')
  const link = element('a', name) as HTMLAnchorElement
  link.href = client.replace(/^ws/, 'http')
  return link
}
