import { Core as OldCore } from 'epaxos:old-core'
import { EpaxosError } from '../../../consensus/errors.ts'
import { Core } from '../../../consensus/protocol/core.ts'
import { Drawing } from '../../dashboard/drawing/drawing.ts'
import { type GraphInstance, Model } from '../../dashboard/model.ts'
import { actionOf } from '../actions.ts'
import { type Command, textOf } from '../command.ts'
import { diagramOf } from '../diagram.ts'
import { Tour } from '../tour.ts'
import { comesAfter, PHASES } from '../words.ts'
import type { World } from '../world.ts'
import { cardsHtml, chaptersHtml, formHtml, messagesHtml, storyHtml } from './html.ts'

/** The picture covers at least so many ms, and more than the run: the names stand at the left. */
const LEAST_MS = 40
const LONGER = 1.7

const HINT = 'Choose a mark to see which command it is.'

/** Who waits for whom, drawn as in the live page of a cluster. One for each number of replicas. */
export class Graph {
  readonly #model: Model
  readonly #drawing: Drawing
  readonly #story: HTMLElement
  #world: World | null = null
  /** Events of the world that the model has. */
  #told = 0

  constructor(canvas: HTMLCanvasElement, story: HTMLElement, replicas: number) {
    this.#model = new Model({ rows: replicas })
    this.#story = story
    this.#drawing = new Drawing({
      canvas,
      model: this.#model,
      nameOf: (row) => `Replica ${row}`,
      chosen: (instance) => this.#tell(instance),
    })
  }

  show(world: World): void {
    const { events } = world.history
    if (world !== this.#world) {
      this.#model.clear()
      this.#told = 0
      this.#world = world
      this.#story.textContent = HINT
    }
    for (const event of events.slice(this.#told)) {
      // Before the replicas vote, each may say something else.
      const isOpinion = event.phase === 'preaccepted' || event.phase === 'recovering'
      this.#model.add(isOpinion ? { ...event, deps: [] } : event)
    }
    this.#told = events.length
    this.#drawing.layout.spanMs = Math.max(LEAST_MS, LONGER * world.nowMs)
    this.#draw()
  }

  #draw(): void {
    this.#drawing.draw(Math.max(LEAST_MS / LONGER, this.#world?.nowMs ?? 0))
  }

  #tell(instance: GraphInstance | null): void {
    const name = `${instance?.row}.${instance?.slot}`
    const command = this.#world?.commandOf(name)
    this.#story.textContent = HINT
    if (this.#world === null || instance === null || command === undefined) return
    const after = comesAfter(this.#world, name, instance.deps)
    const order = after.length === 0 ? '' : `, after ${after.join(' and ')}`
    this.#story.textContent = `${name}: ${textOf(command)}, ${PHASES[instance.phase]}${order}`
    this.#draw()
  }
}

/** Between two things that happen by themselves, in ms; a long beat takes no longer than a short one. */
const PACE_MS = 650
const LONGEST_BEAT_MS = 3500

/** Beside the lanes of the diagram, and the least width of a lane, in pixels. */
const GUTTER = 56
const LEAST_LANE = 100

const tour = new Tour({ present: Core, old: OldCore })
const graphs = [3, 5].map((replicas) => ({
  replicas,
  canvas: part(`graph-${replicas}`),
  graph: new Graph(part(`graph-${replicas}`) as HTMLCanvasElement, part('chosen'), replicas),
}))
/** What goes on by itself: the rest of a beat, or steps until nothing happens any more. */
let timer: ReturnType<typeof setTimeout> | undefined
let isPlaying = false

function part(id: string): HTMLElement {
  return document.getElementById(id) as HTMLElement
}

const written = new Map<string, string>()

/** What was clicked, or typed, stays where it is: only what differs is written. Returns whether anything did. */
function write(id: string, html: string): boolean {
  const element = part(id)
  if (written.get(id) === html) return false
  const focused = element.contains(document.activeElement) ? document.activeElement?.id : undefined
  element.innerHTML = html
  written.set(id, html)
  if (focused) document.getElementById(focused)?.focus({ preventScroll: true })
  return true
}

/** On a narrow page the chapters are one line that scrolls. */
function showWhere(): void {
  const line = part('chapters')
  const here = line.querySelector<HTMLElement>('[aria-current]')
  if (here === null) return
  line.scrollLeft = here.offsetLeft - line.offsetLeft - (line.clientWidth - here.offsetWidth) / 2
}

function show(problem: string | null = null): void {
  const { world } = tour.run
  if (write('chapters', chaptersHtml(tour))) showWhere()
  write('story', storyHtml(tour))
  part('said').textContent = document.querySelector('#story .now')?.textContent ?? ''
  write('form', formHtml(tour))
  write('messages', messagesHtml(world))
  const lane = Math.max(LEAST_LANE, Math.floor((part('stage').clientWidth - GUTTER) / world.replicas.length))
  part('cards').style.gridTemplateColumns = `repeat(${world.replicas.length}, ${lane}px)`
  write('cards', cardsHtml(world, tour.chapter === null || tour.isTakenOver))
  write('diagram', diagramOf(world, lane, 'What has happened so far'))
  part('past').scrollTop = part('past').scrollHeight
  for (const { replicas, canvas, graph } of graphs) {
    canvas.hidden = replicas !== world.replicas.length
    if (!canvas.hidden) graph.show(world)
  }
  part('play').textContent = isPlaying ? 'Pause' : 'Play'
  ;(part('by-hand') as HTMLInputElement).checked = world.byHand
  part('problem').textContent = problem ?? ''
  if (location.hash !== `#${tour.link}`) history.replaceState(null, '', `#${tour.link}`)
}

function stop(): void {
  clearTimeout(timer)
  isPlaying = false
}

/** The rest of a beat happens one thing after another, or at once if the reader wants nothing to move. */
function goOn(): void {
  if (matchMedia('(prefers-reduced-motion: reduce)').matches) tour.finish()
  const pace = Math.min(PACE_MS, LONGEST_BEAT_MS / Math.max(1, tour.pending.length))
  const later = () => {
    const isMore = tour.go() && tour.pending.length > 0
    show()
    if (isMore) timer = setTimeout(later, pace)
  }
  later()
}

/** Returns why nothing happens; null if something did. */
function step(): string | null {
  const why = tour.do({ kind: 'step' })
  const { isSettled, isStuck } = tour.run.world
  if (why !== null || !(isSettled || isStuck)) return why
  return isSettled
    ? 'Everything is done. Write something.'
    : 'It goes on when you deliver a message or restart a replica.'
}

function play(): void {
  isPlaying = true
  const later = () => {
    const problem = step()
    if (problem === null) timer = setTimeout(later, PACE_MS)
    else stop()
    show(problem)
  }
  later()
}

async function copyLink(): Promise<void> {
  const link = new URL(`#${tour.link}`, location.href).href
  try {
    await navigator.clipboard.writeText(link)
    show('The link is copied: whoever opens it sees this run.')
  } catch {
    show(`Copy the address of this page: it holds this run.`)
  }
}

/** What a button does: its word, and the numbers that follow it. */
async function react(what: string): Promise<void> {
  const wasPlaying = isPlaying
  stop()
  const [word = '', ...rest] = what.split('-')
  const numbers = rest.map(Number)
  if (word === 'next') {
    await tour.next()
    return goOn()
  }
  if (word === 'play' && !wasPlaying) return play()
  if (word === 'link') return copyLink()
  if (word === 'step') return show(step())
  if (word === 'undo') tour.undo()
  else if (word === 'begin') await tour.begin({ setup: { replicas: numbers[0] === 5 ? 5 : 3, rule: 'present' } })
  else if (word === 'back' || word === 'return') {
    if (tour.chapter !== null) await tour.tell(tour.chapter, tour.beat - (word === 'back' ? 1 : 0))
  } else if (word !== 'play') return show(tour.do(actionOf(word as Parameters<typeof actionOf>[0], numbers)))
  show()
}

function send(form: HTMLFormElement): void {
  stop()
  const data = new FormData(form)
  const text = (name: string) => `${data.get(name) ?? ''}`
  const [kind, key, value] = [text('kind') as Command['kind'], text('key'), text('value')]
  const command: Command = kind === 'put' ? { kind, key, value } : { kind, key }
  show(tour.do({ kind: 'propose', replica: Number(text('replica')), command }))
}

/** An error that no button can mend: the reader learns why nothing is there. */
function fail(error: unknown): void {
  stop()
  part('problem').textContent = error instanceof EpaxosError ? error.message : `The playground has failed: ${error}`
}

async function open(): Promise<void> {
  stop()
  show(await tour.open(location.hash.slice(1)))
}

document.addEventListener('click', (event) => {
  const target = event.target as Element
  const what = target.closest<HTMLElement>('[data-do]')?.dataset.do
  if (what !== undefined) react(what).catch(fail)
  const message = target.closest<SVGElement>('[data-message]')?.dataset.message
  if (message !== undefined) part(`message-${message}`).focus()
})
part('form').addEventListener('submit', (event) => {
  event.preventDefault()
  send(event.target as HTMLFormElement)
})
part('form').addEventListener('change', () => {
  const kind = part('form').querySelector<HTMLSelectElement>('[name=kind]')
  part('form').classList.toggle('without-value', kind?.value !== 'put')
})
part('by-hand').addEventListener('change', () => {
  stop()
  show(tour.do({ kind: (part('by-hand') as HTMLInputElement).checked ? 'by-hand' : 'by-itself' }))
})
addEventListener('hashchange', () => void open().catch(fail))
addEventListener('resize', () => {
  show()
  showWhere()
})
open().catch(fail)
