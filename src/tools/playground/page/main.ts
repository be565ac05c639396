import { Core as OldCore } from 'epaxos:old-core'
import { EpaxosError } from '../../../core/base/errors.ts'
import { Core } from '../../../core/protocol/core.ts'
import { Drawing } from '../../dashboard/drawing/drawing.ts'
import { type GraphInstance, Model } from '../../dashboard/model.ts'
import { actionOf } from '../actions.ts'
import { Tour } from '../chapters/tour.ts'
import type { PlaygroundCommand } from '../command.ts'
import { diagramOf } from '../diagram.ts'
import { captionOf, statusOf } from '../status.ts'
import type { World } from '../world.ts'
import { cardsHtml, chaptersHtml, formHtml, messagesHtml, storyHtml } from './html.ts'

/** The graph spans at least this many ms, and more than the run, to leave space for the labels on the left. */
const MIN_SPAN_MS = 40
const LONGER = 1.7

const HINT = 'Select a mark to see its command.'

/** The dependency graph, drawn as in the dashboard. There is one per cluster size. */
export class Graph {
  readonly #model: Model
  readonly #drawing: Drawing
  readonly #story: HTMLElement
  #world: World | null = null
  #chosen: GraphInstance | null = null
  /** The number of the world's events that were added to the model. */
  #added = 0

  constructor(canvas: HTMLCanvasElement, story: HTMLElement, replicas: number) {
    this.#model = new Model({ rows: replicas })
    this.#story = story
    this.#drawing = new Drawing({
      canvas,
      model: this.#model,
      nameOf: (row) => `Replica ${row}`,
      chosen: (instance) => this.#describe(instance),
    })
  }

  show(world: World): void {
    const { events } = world.history
    if (world !== this.#world) {
      this.#model.clear()
      this.#added = 0
      this.#world = world
      this.#chosen = null
    }
    for (const event of events.slice(this.#added)) {
      // Before the Accept phase, replicas may disagree on the dependencies.
      const isOpinion = event.phase === 'preaccepted' || event.phase === 'recovering'
      this.#model.add(isOpinion ? { ...event, deps: [] } : event)
    }
    this.#added = events.length
    this.#drawing.layout.spanMs = Math.max(MIN_SPAN_MS, LONGER * world.nowMs)
    this.#describe(this.#chosen)
  }

  #describe(instance: GraphInstance | null): void {
    this.#chosen = instance
    const caption = this.#world === null || instance === null ? HINT : captionOf(this.#world, instance)
    // Screen readers announce every replacement.
    if (this.#story.textContent !== caption) this.#story.textContent = caption
    this.#drawing.draw(Math.max(MIN_SPAN_MS / LONGER, this.#world?.nowMs ?? 0))
  }
}

/** The delay between automatic steps, in ms, and the limit for a whole beat. */
const PACE_MS = 650
const LONGEST_BEAT_MS = 3500

/** The margin beside the lanes of the diagram, and the minimum lane width, in pixels. */
const GUTTER = 56
const MIN_LANE = 100

const tour = new Tour({ present: Core, old: OldCore })
const graphs = [3, 5].map((replicas) => ({
  replicas,
  canvas: part(`graph-${replicas}`),
  graph: new Graph(part(`graph-${replicas}`) as HTMLCanvasElement, part('chosen'), replicas),
}))
/** Drives automatic playback: the rest of a beat, or steps until the run settles. */
let timer: ReturnType<typeof setTimeout> | undefined
let isPlaying = false

function part(id: string): HTMLElement {
  return document.getElementById(id) as HTMLElement
}

const written = new Map<string, string>()

/** Updates an element only if its HTML changed, which preserves input. Returns whether it did. */
function write(id: string, html: string): boolean {
  if (written.get(id) === html) return false
  const controls = () => [...part(id).querySelectorAll<HTMLElement>('a, button:enabled, input, select')]
  const focused = part(id).contains(document.activeElement) ? (document.activeElement as HTMLElement) : null
  const index = controls().indexOf(focused as HTMLElement)
  part(id).innerHTML = html
  written.set(id, html)
  if (focused === null) return true
  // The focus stays on its control. If that is gone, it moves to the one that has taken its place.
  const same = document.getElementById(focused.id)
  const next = same?.matches(':not(:disabled)') ? same : (controls()[index] ?? controls().at(-1) ?? part('step'))
  next.focus({ preventScroll: true })
  return true
}

/** On a narrow page the chapters are one line that scrolls. */
function showWhere(): void {
  const line = part('chapters')
  const here = line.querySelector<HTMLElement>('[aria-current]')
  if (here === null) return
  line.scrollLeft = here.offsetLeft - line.offsetLeft - (line.clientWidth - here.offsetWidth) / 2
}

/** @param problem replaces the message that is shown until the next action; null for none */
function show(problem: string | null = part('problem').textContent): void {
  const { world } = tour.run
  if (write('chapters', chaptersHtml(tour))) showWhere()
  if (write('story', storyHtml(tour))) {
    part('said').textContent = document.querySelector('#story .now')?.textContent ?? ''
    document.getElementById('beats')?.scrollTo(0, part('beats').scrollHeight)
  }
  write('form', formHtml(tour))
  write('messages', messagesHtml(world))
  document.body.dataset.replicas = String(world.replicas.length)
  const past = part('past')
  const width = part('stage').clientWidth - GUTTER - (past.offsetWidth - past.clientWidth)
  const lane = Math.max(MIN_LANE, Math.floor(width / world.replicas.length))
  part('cards').style.gridTemplateColumns = `repeat(${world.replicas.length}, ${lane}px)`
  write('cards', cardsHtml(world, tour.chapter === null || tour.isTakenOver))
  if (write('diagram', diagramOf(world, lane, 'What has happened so far'))) past.scrollTop = past.scrollHeight
  for (const { replicas, canvas, graph } of graphs) {
    canvas.hidden = replicas !== world.replicas.length
    if (!canvas.hidden) graph.show(world)
  }
  part('play').textContent = isPlaying ? 'Pause' : 'Play'
  ;(part('by-hand') as HTMLInputElement).checked = world.byHand
  if (part('problem').textContent !== problem) part('problem').textContent = problem
  if (location.hash !== `#${tour.link}`) history.replaceState(null, '', `#${tour.link}`)
}

/** Ends the playback and removes the message, as every action on the run does. */
function stop(): void {
  part('problem').textContent = ''
  clearTimeout(timer)
  isPlaying = false
}

/** Plays the rest of a beat step by step, or at once if the user prefers reduced motion. */
function playPending(): void {
  if (matchMedia('(prefers-reduced-motion: reduce)').matches) tour.finish()
  const pace = Math.min(PACE_MS, LONGEST_BEAT_MS / Math.max(1, tour.pending.length))
  const later = () => {
    const isMore = tour.go() && tour.pending.length > 0
    show()
    if (isMore) timer = setTimeout(later, pace)
  }
  later()
}

/** Takes one step, and shows it. Playback ends if the run cannot continue by itself. */
function step(): void {
  const why = tour.do({ kind: 'step' })
  const { world } = tour.run
  const status = statusOf(world)
  if (why !== null || status !== null || world.isSettled) stop()
  show(why ?? (status === null && world.isSettled ? 'There is nothing to do yet. Write something.' : null))
  // The story shows the status, unless the user has scrolled past it.
  const top = part('story').querySelector('.now')?.getBoundingClientRect().top ?? 0
  if (why === null && status !== null && top < 0) show(status)
  if (isPlaying) timer = setTimeout(step, PACE_MS)
}

async function copyLink(): Promise<void> {
  const link = new URL(`#${tour.link}`, location.href).href
  try {
    await navigator.clipboard.writeText(link)
    show('Link copied. It opens this run.')
  } catch {
    show('Copy the address of this page: it encodes this run.')
  }
}

/** Handles a button; `what` is its action, followed by numeric arguments. */
async function react(what: string): Promise<void> {
  if (what === 'link') return copyLink()
  const wasPlaying = isPlaying
  stop()
  const [word = '', ...rest] = what.split('-')
  const numbers = rest.map(Number)
  if (word === 'next') {
    await tour.next()
    return playPending()
  }
  isPlaying = word === 'play' && !wasPlaying
  if (word === 'step' || isPlaying) return step()
  if (word === 'undo') tour.undo()
  else if (word === 'begin') await tour.begin({ setup: { replicas: numbers[0] === 5 ? 5 : 3, rule: 'present' } })
  else if (word === 'back') await tour.back()
  else if (word === 'return') {
    if (tour.chapter !== null) await tour.goTo(tour.chapter, tour.beat)
  } else if (word !== 'play') return show(tour.do(actionOf(word as Parameters<typeof actionOf>[0], numbers)))
  show()
}

function send(form: HTMLFormElement): void {
  stop()
  const data = new FormData(form)
  const text = (name: string) => `${data.get(name) ?? ''}`
  const [kind, key, value] = [text('kind') as PlaygroundCommand['kind'], text('key'), text('value')]
  const command: PlaygroundCommand = kind === 'put' ? { kind, key, value } : { kind, key }
  show(tour.do({ kind: 'propose', replica: Number(text('replica')), command }))
}

/** Shows an unrecoverable error. */
function fail(error: unknown): void {
  stop()
  part('problem').textContent = error instanceof EpaxosError ? error.message : `The playground has failed: ${error}`
}

async function open(): Promise<void> {
  stop()
  show(await tour.open(location.hash.slice(1)))
}

/** The handlers need a run, so they are added once the first one is open. */
function listen(): void {
  document.addEventListener('click', (event) => {
    const target = event.target as Element
    if (target === part('problem')) return show(null)
    // After the first click of a double click, another button has moved under the pointer.
    if (event.detail > 1 && target.closest('#messages, #cards') !== null) return
    const what = target.closest<HTMLElement>('[data-do]')?.dataset.do
    if (what !== undefined) react(what).catch(fail)
    const message = target.closest<SVGElement>('[data-message]')?.dataset.message
    if (message !== undefined) part(`message-${message}`).focus()
  })
  part('form').addEventListener('submit', (event) => {
    event.preventDefault()
    send(event.target as HTMLFormElement)
  })
  part('by-hand').addEventListener('change', () => {
    stop()
    show(tour.do({ kind: (part('by-hand') as HTMLInputElement).checked ? 'by-hand' : 'by-itself' }))
  })
  addEventListener('resize', () => {
    show()
    showWhere()
  })
}

addEventListener('hashchange', () => void open().catch(fail))
open().then(listen).catch(fail)
