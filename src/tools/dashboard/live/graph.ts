import { Drawing } from '../drawing/drawing.ts'
import { showLegend } from '../drawing/marks.ts'
import { hotKeysOf } from '../health.ts'
import { Model } from '../model.ts'
import { type StreamEvent, unpack } from '../wire.ts'
import { the } from './elements.ts'
import { clearExplanation, showExplanation } from './explanation-panel.ts'
import { isOld } from './headline.ts'

/** The right edge lags the replica by this much, because events arrive in batches, ten times per second. */
const DELAY_MS = 250

/** The page's clock offset may shrink by this much with each stream message. */
const DRIFT_MS = 1

/** How long the notice about skipped instances stays visible. */
const SKIPPING_MS = 5000

/** 30 frames a second are smooth, and half the work of 60. */
const FRAME_MS = 1000 / 31

/** The graph of the last few seconds of instances. */

let model = new Model({ rows: 0 })
let drawing: Drawing | null = null
/** How far the time of the events is ahead of the clock of this page. */
let aheadMs = 0
let pausedMs = 0
let drawnMs = 0
/** When instances were last left out, in ms. */
let skippedMs = Number.NEGATIVE_INFINITY
/** Nothing is drawn while the canvas is off screen. */
let isSeen = false
const seeing = new IntersectionObserver((entries) => (isSeen = entries.at(-1)?.isIntersecting ?? false))

export function startGraph(): void {
  showLegend(the('legend'))
  the('pause').addEventListener('click', pause)
  the('span').addEventListener('change', setSpan)
  requestAnimationFrame(draw)
}

/** Starts a new graph for a new epoch, whose rows and slots start over. */
export function showMembers(ids: readonly number[]): void {
  const old = the<HTMLCanvasElement>('graph')
  const canvas = old.cloneNode() as HTMLCanvasElement
  old.replaceWith(canvas)
  seeing.disconnect()
  seeing.observe(canvas)
  model = new Model({ rows: ids.length, max: 4000 })
  drawing = new Drawing({
    canvas,
    model,
    nameOf: (row) => `replica ${ids[row]}`,
    chosen: (instance) => {
      if (instance === null) return clearExplanation()
      const name = `${instance.row}.${instance.slot}`
      void showExplanation(`/${name}`, name)
    },
  })
  setSpan()
}

export function addSteps({ instances, skipped }: Extract<StreamEvent, { instances: unknown }>): void {
  for (const packed of instances) model.add(unpack(packed))
  if (skipped > 0) skippedMs = performance.now()
  // The largest offset belongs to the message with the least delay; DRIFT_MS lets it follow clock drift.
  if (instances.length > 0) aheadMs = Math.max(aheadMs - DRIFT_MS, model.lastMs - performance.now())
}

/** Keys with concurrent writes. */
export function hotKeys(): string[] {
  return hotKeysOf(model)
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
  button.textContent = pausedMs > 0 ? 'Resume' : 'Pause'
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
