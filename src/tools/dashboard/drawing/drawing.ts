import type { Phase } from '../../../consensus/trace/events.ts'
import { componentsOf, type GraphInstance, type Model } from '../model.ts'
import { Layout } from './layout.ts'
import { MARKS } from './marks.ts'

export interface DrawingOptions {
  /** The drawing fills the canvas's CSS box, and follows its size. */
  readonly canvas: HTMLCanvasElement
  readonly model: Model
  /** Returns the label above the lane of a row. */
  readonly nameOf: (row: number) => string
  /** Called when the user selects an instance by mouse or keyboard, and with null when the selection is cleared. */
  readonly chosen: (instance: GraphInstance | null) => void
}

/** The pixels of a mark, `size` in each row. */
interface Picture {
  readonly size: number
  readonly dots: Uint32Array
}

/** The click tolerance in pixels: moving marks are hard to hit. */
const NEAR = 24

/** More dependency lines than this are unreadable and slow to draw. */
const MAX_LINES = 1500

const MARGIN = 4

/**
 * Draws a model on a canvas; call {@link draw} once per frame. The arrow keys move the selection, and Escape clears it.
 * For accessibility, the page must provide the same information as text.
 */
export class Drawing {
  readonly layout: Layout
  readonly #options: DrawingOptions
  readonly #context: CanvasRenderingContext2D
  #chosen: GraphInstance | null = null
  #colours: Readonly<Record<string, string>> = {}
  #marks = new Map<string, Picture>()
  readonly #layer = document.createElement('canvas')
  #image = new ImageData(1, 1)
  #nowMs = 0
  #visible: readonly GraphInstance[] = []

  constructor(options: DrawingOptions) {
    const { canvas, model } = options
    this.#options = options
    this.layout = new Layout(model.rows)
    this.#context = canvas.getContext('2d') as CanvasRenderingContext2D
    canvas.tabIndex = 0
    // With this role, screen readers pass the arrow keys through.
    canvas.setAttribute('role', 'application')
    canvas.addEventListener('click', (event) => this.#choose(this.#at(event.offsetX, event.offsetY)))
    canvas.addEventListener('keydown', (event) => {
      if (this.#key(event.key)) event.preventDefault()
    })
    new ResizeObserver(() => this.#measure()).observe(canvas)
    matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => this.#measure())
    this.#measure()
  }

  /** @param nowMs the time at the right edge, on the clock of the events */
  draw(nowMs: number): void {
    const { model, nameOf } = this.#options
    const { layout } = this
    const context = this.#context
    this.#nowMs = nowMs
    const visible: GraphInstance[] = []
    let max = 0
    for (let row = 0; row < model.rows; row++) {
      const before = visible.length
      for (const instance of model.of(row)) if (layout.x(instance, nowMs) > -MARGIN) visible.push(instance)
      max = Math.max(max, visible.length - before)
    }
    layout.adapt(max)
    layout.place(visible)
    this.#visible = visible
    const { width, height } = layout.size
    context.clearRect(0, 0, width, height)
    this.#components(visible)
    this.#lines(visible)
    // Components and lines cross the lanes, and would cover their labels.
    for (let row = 0; row < model.rows; row++) this.#lane(row, nameOf(row))
    if (visible.length === 0) this.#drawEmptyNotice()
    this.#drawMarks(visible)
    if (this.#chosen !== null && visible.includes(this.#chosen)) this.#ring(this.#chosen)
  }

  #lane(row: number, name: string): void {
    const context = this.#context
    const top = row * this.layout.laneHeight
    context.fillStyle = this.#colour('line')
    if (row > 0) context.fillRect(0, top, this.layout.size.width, 1)
    context.font = `13px ${this.#colour('text')}`
    context.clearRect(6, top + 3, context.measureText(name).width + 8, 17)
    context.fillStyle = this.#colour('soft')
    context.fillText(name, 10, top + 16)
  }

  #drawEmptyNotice(): void {
    const context = this.#context
    const { width, height } = this.layout.size
    context.textAlign = 'center'
    context.fillText('No recent writes.', width / 2, height / 2 + 4)
    context.textAlign = 'start'
  }

  /** Copies the marks pixel by pixel: for thousands of marks, canvas calls are ten times slower. */
  #drawMarks(visible: readonly GraphInstance[]): void {
    const { canvas } = this.#options
    const { width, height } = canvas
    if (width === 0 || height === 0) return
    if (this.#layer.width !== width || this.#layer.height !== height) {
      Object.assign(this.#layer, { width, height })
      this.#image = new ImageData(width, height)
    }
    const pixels = new Uint32Array(this.#image.data.buffer)
    pixels.fill(0)
    for (const instance of visible) {
      this.#stamp(pixels, instance, instance.phase)
      const isOpen = instance.phase === 'preaccepted' || instance.phase === 'accepted'
      if (instance.isRecovering && isOpen) this.#stamp(pixels, instance, 'recovering')
    }
    this.#layer.getContext('2d')?.putImageData(this.#image, 0, 0)
    this.#context.drawImage(this.#layer, 0, 0, this.layout.size.width, this.layout.size.height)
  }

  #stamp(pixels: Uint32Array, instance: GraphInstance, phase: Phase): void {
    const { layout } = this
    const { width, height } = this.#image
    const scale = width / layout.size.width
    const { size, dots } = this.#picture(phase)
    const left = Math.round(layout.x(instance, this.#nowMs) * scale - size / 2)
    const top = Math.round(layout.y(instance) * scale - size / 2)
    for (let y = Math.max(0, -top); y < size && top + y < height; y++) {
      for (let x = Math.max(0, -left); x < size && left + x < width; x++) {
        const dot = dots[y * size + x] as number
        if (dot !== 0) pixels[(top + y) * width + left + x] = dot
      }
    }
  }

  /** Draws the dependency lines, emphasizing those that still block execution. */
  #lines(visible: readonly GraphInstance[]): void {
    const [waiting, waited] = [new Path2D(), new Path2D()]
    let left = MAX_LINES
    for (let i = visible.length - 1; i >= 0 && left > 0; i--) {
      const instance = visible[i] as GraphInstance
      for (const other of instance.waitsFor) {
        left--
        const isOver = instance.phase === 'executed' || other.phase === 'executed'
        const isMeant = instance === this.#chosen || other === this.#chosen
        this.#line(isOver && !isMeant ? waited : waiting, instance, other)
      }
    }
    const context = this.#context
    context.lineWidth = 1
    context.strokeStyle = this.#colour('line')
    context.stroke(waited)
    context.strokeStyle = this.#colour('ink')
    context.stroke(waiting)
  }

  #line(path: Path2D, from: GraphInstance, to: GraphInstance): void {
    const { layout } = this
    const [x, y] = [layout.x(from, this.#nowMs), layout.y(from)]
    const [toX, toY] = [layout.x(to, this.#nowMs), layout.y(to)]
    const between = (y + toY) / 2
    path.moveTo(x, y)
    path.bezierCurveTo(x, between, toX, between, toX, toY)
  }

  /** Draws each component as a band through its members; a rectangle would enclose other marks too. */
  #components(visible: readonly GraphInstance[]): void {
    const bands = new Path2D()
    for (const members of componentsOf(visible)) {
      members.sort((a, b) => a.row - b.row || a.slot - b.slot)
      for (const [i, member] of members.entries()) {
        const [x, y] = [this.layout.x(member, this.#nowMs), this.layout.y(member)]
        if (i === 0) bands.moveTo(x, y)
        else bands.lineTo(x, y)
      }
    }
    const context = this.#context
    context.lineCap = context.lineJoin = 'round'
    for (const [name, width] of [
      ['soft', MARGIN * 2],
      ['panel', MARGIN * 2 - 2],
    ] as const) {
      context.lineWidth = this.layout.mark + width
      context.strokeStyle = this.#colour(name)
      context.stroke(bands)
    }
  }

  #ring(instance: GraphInstance): void {
    const context = this.#context
    context.beginPath()
    context.arc(this.layout.x(instance, this.#nowMs), this.layout.y(instance), this.layout.mark / 2 + 4, 0, 7)
    context.lineWidth = 2
    context.strokeStyle = this.#colour('accent')
    context.stroke()
  }

  #at(x: number, y: number): GraphInstance | null {
    let [best, distance] = [null as GraphInstance | null, NEAR]
    for (const instance of this.#visible) {
      const distanceTo = Math.hypot(this.layout.x(instance, this.#nowMs) - x, this.layout.y(instance) - y)
      if (distanceTo < distance) [best, distance] = [instance, distanceTo]
    }
    return best
  }

  #choose(instance: GraphInstance | null): void {
    this.#chosen = instance
    this.#options.chosen(instance)
  }

  /** Handles a key press. Returns whether the key was used. */
  #key(key: string): boolean {
    if (key === 'Escape') this.#choose(null)
    else if (key === 'ArrowLeft' || key === 'ArrowRight') this.#step(key === 'ArrowLeft' ? -1 : 1)
    else if (key === 'ArrowUp' || key === 'ArrowDown') this.#change(key === 'ArrowUp' ? -1 : 1)
    else return false
    return true
  }

  /** Selects the previous or next instance in the same row. */
  #step(by: number): void {
    if (this.#chosen === null) return this.#begin()
    const row = [...this.#options.model.of(this.#chosen.row)]
    const next = row[row.indexOf(this.#chosen) + by]
    if (next !== undefined) this.#choose(next)
  }

  /** Selects the instance closest in time in the next non-empty row. */
  #change(by: number): void {
    const chosen = this.#chosen
    if (chosen === null) return this.#begin()
    const { model } = this.#options
    const distanceTo = (instance: GraphInstance) => Math.abs(instance.sinceMs - chosen.sinceMs)
    for (let row = chosen.row + by; row >= 0 && row < model.rows; row += by) {
      const [closest] = [...model.of(row)].sort((a, b) => distanceTo(a) - distanceTo(b))
      if (closest !== undefined) return this.#choose(closest)
    }
  }

  /** Selects the newest instance. */
  #begin(): void {
    const [last] = [...this.#options.model.all()].sort((a, b) => b.sinceMs - a.sinceMs)
    if (last !== undefined) this.#choose(last)
  }

  /** Re-reads the size of the canvas and the colors of the page. */
  #measure(): void {
    const { canvas } = this.#options
    const { clientWidth: width, clientHeight: height } = canvas
    const scale = window.devicePixelRatio || 1
    canvas.width = Math.round(width * scale)
    canvas.height = Math.round(height * scale)
    this.#context.setTransform(scale, 0, 0, scale, 0, 0)
    this.layout.size = { width: Math.max(1, width), height: Math.max(1, height) }
    this.layout.restart()
    this.#colours = {}
    this.#marks.clear()
    if (this.#nowMs > 0) this.draw(this.#nowMs)
  }

  #colour(name: string): string {
    const known = this.#colours[name]
    if (known !== undefined) return known
    const colour = getComputedStyle(this.#options.canvas).getPropertyValue(`--${name}`).trim()
    this.#colours = { ...this.#colours, [name]: colour }
    return colour
  }

  #picture(phase: Phase): Picture {
    const size = Math.round(this.layout.mark * (window.devicePixelRatio || 1))
    const name = `${phase} ${size}`
    const known = this.#marks.get(name)
    if (known !== undefined) return known
    const picture = document.createElement('canvas')
    picture.width = picture.height = size
    const context = picture.getContext('2d') as CanvasRenderingContext2D
    context.scale(size / 16, size / 16)
    const { outline, isFilled } = MARKS.find((mark) => mark.phase === phase) as (typeof MARKS)[number]
    const path = new Path2D(outline)
    context.strokeStyle = context.fillStyle = this.#colour(phase)
    context.lineWidth = 2
    if (isFilled) context.fill(path)
    else context.stroke(path)
    const made = { size, dots: new Uint32Array(context.getImageData(0, 0, size, size).data.buffer) }
    this.#marks.set(name, made)
    return made
  }
}
