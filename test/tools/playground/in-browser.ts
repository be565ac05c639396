/** What a reader sees at the end of a chapter. */
export interface Seen {
  readonly title: string
  /** The number of beats that were shown. */
  readonly beats: number
  readonly problem: string
  /** The data of each replica. */
  readonly data: readonly string[]
}

const FRAME = document.createElement('iframe')

function all(selector: string): HTMLElement[] {
  return [...((FRAME.contentDocument as Document).querySelectorAll(selector) as NodeListOf<HTMLElement>)]
}

function textOf(selector: string): string {
  return all(selector)
    .map((element) => (element.textContent ?? '').trim())
    .join(' | ')
}

async function until(holds: () => boolean, what: string): Promise<void> {
  for (let i = 0; !holds(); i++) {
    if (i > 3000) throw new Error(`never: ${what}. The page says: ${textOf('#problem')} ${textOf('#story')}`)
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
}

async function open(url: string): Promise<void> {
  FRAME.width = '1200'
  FRAME.height = '900'
  FRAME.src = url
  document.body.append(FRAME)
  await until(() => all('#story h2').length > 0, 'the page shows a story')
}

/** Reads all chapters, then plays; resolves with what is seen, as JSON. */
export async function useThePage(url: string, count: number): Promise<string> {
  await open(url)
  return JSON.stringify({ chapters: await readAll(count), played: await playFreely() })
}

/** By clicks on Next only; resolves with what is seen at the end of each chapter. */
async function readAll(count: number): Promise<Seen[]> {
  const seen: Seen[] = []
  for (let chapter = 1; chapter <= count; chapter++) {
    await until(() => textOf('#story h2').startsWith(`${chapter} `), `chapter ${chapter}`)
    const title = textOf('#story h2')
    let beats = 1
    for (; all('button#next').length > 0; beats++) {
      const before = textOf('.moves .soft')
      all('button#next')[0]?.click()
      await until(() => textOf('.moves .soft') !== before, 'the next beat')
    }
    seen.push({ title, beats, problem: textOf('#problem'), data: all('.card').map((card) => dataOf(card)) })
    all('a#next')[0]?.click()
  }
  await until(() => textOf('#story h2') === 'Your own run', 'the reader may play freely')
  return seen
}

function dataOf(card: HTMLElement): string {
  return [...card.querySelectorAll('.data li')].map((entry) => (entry.textContent ?? '').trim()).join(', ')
}

/** Writes, drops, crashes, goes back and opens its own link; resolves with what the page says then. */
async function playFreely(): Promise<object> {
  const click = (id: string) => (all(`#${id}`)[0] ?? all('#never')[0])?.click()
  const input = all('[name=value]')[0] as HTMLInputElement
  input.value = '<b>&"'
  click('send')
  await until(() => all('#messages li').length === 2, 'two messages are on their way')
  click('drop-1')
  click('crash-2')
  const [down, link] = [textOf('.card .bad'), FRAME.contentWindow?.location.hash]
  click('undo')
  const isUp = all('.card .bad').length === 0
  for (let i = 0; i < 40; i++) click('step')
  const data = all('.card').map(dataOf)
  const problem = textOf('#problem')
  all('#graph-3')[0]?.dispatchEvent(new KeyboardEvent('keydown', { key: 'ArrowRight' }))
  const chosen = textOf('#chosen')
  ;(FRAME.contentWindow as Window).location.hash = link ?? ''
  await until(() => all('.card .bad').length === 1, 'the link leads to the run with the crash')
  ;(FRAME.contentWindow as Window).location.hash = '#run-7'
  await until(() => textOf('#problem') !== '', 'a wrong link has a message')
  return { down, link, isUp, data, problem, chosen, wrong: textOf('#problem') }
}
