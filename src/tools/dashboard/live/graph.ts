import { Drawing } from '../drawing/drawing.ts'
import { showLegend } from '../drawing/marks.ts'
import { hotKeysOf } from '../health.ts'
import { Model } from '../model.ts'
import { type Told, unpack } from '../wire.ts'
import { the } from './elements.ts'
import { isOld } from './headline.ts'
import { clearStory, tellStory } from './story.ts'

/** The right edge is so far behind the replica: what happens there arrives ten times a second. */
const DELAY_MS = 250

/** With each piece of the stream, the clock of the page may go slower by so much. */
const DRIFT_MS = 1

/** For so long the page says that it does not draw everything. */
const SKIPPING_MS = 5000

/** 30 frames a second are smooth, and half the work of 60. */
const FRAME_MS = 1000 / 31

/** The writes of the last seconds, as they move through the cluster. */

let model = new Model({ rows: 0 })
let drawing: Drawing | null = null
/** How far the time of the events is ahead of the clock of this page. */
let aheadMs = 0
let pausedMs = 0
let drawnMs = 0
/** When instances were last left out, in ms. */
let skippedMs = Number.NEGATIVE_INFINITY
/** Nothing is drawn while nobody can see it. */
let isSeen = false
const seeing = new IntersectionObserver((entries) => (isSeen = entries.at(-1)?.isIntersecting ?? false))

export function startGraph(): void {
  showLegend(the('legend'))
  the('pause').addEventListener('click', pause)
  the('span').addEventListener('change', setSpan)
  requestAnimationFrame(draw)
}

/** Shows other members, whose rows and slots begin anew. */
export function showMembers(ids: readonly number[]): void {
  const old = the<HTMLCanvasElement>('graph')
  const canvas = old.cloneNode() as HTMLCanvasElement
  old.replaceWith(canvas)
  seeing.disconnect()
  seeing.observe(canvas)
  model = new Model({ rows: ids.length, most: 4000 })
  drawing = new Drawing({
    ...{ canvas, model, nameOf: (row) => `replica ${ids[row]}` },
    chosen: (instance) => {
      if (instance === null) return clearStory()
      const name = `${instance.row}.${instance.slot}`
      void tellStory(`/${name}`, name)
    },
  })
  setSpan()
}

export function addSteps({ instances, skipped }: Extract<Told, { instances: unknown }>): void {
  for (const packed of instances) model.add(unpack(packed))
  if (skipped > 0) skippedMs = performance.now()
  // The first to arrive have been on their way for the shortest time; and clocks drift apart.
  if (instances.length > 0) aheadMs = Math.max(aheadMs - DRIFT_MS, model.lastMs - performance.now())
}

/** Keys that many write at one time. */
export function hotKeys(): string[] {
  return hotKeysOf(model)
}

/** The keys that were written last, shortened; in the order of their names, so that they seldom move. */
export function lastKeys(most: number): string[] {
  const newest = [...model.all()].sort((a, b) => b.sinceMs - a.sinceMs)
  return [...new Set(newest.slice(0, 10 * most).flatMap(({ keys }) => keys))].slice(0, most).sort()
}

function setSpan(): void {
  if (drawing === null) return
  drawing.layout.spanMs = Number(the<HTMLSelectElement>('span').value)
  drawing.layout.restart()
}

function pause(): void {
  pausedMs = pausedMs === 0 ? nowMs() : 0
  const button = the('pause')
  button.setAttribute('aria-pressed', String(pausedMs > 0))
  button.textContent = pausedMs > 0 ? 'Go on' : 'Pause'
}

function nowMs(): number {
  return performance.now() + aheadMs - DELAY_MS
}

function draw(frameMs: number): void {
  requestAnimationFrame(draw)
  if (drawing === null || !isSeen || isOld() || frameMs - drawnMs < FRAME_MS) return
  drawnMs = frameMs
  the('skipping').hidden = performance.now() - skippedMs > SKIPPING_MS
  drawing.draw(pausedMs || nowMs())
}
