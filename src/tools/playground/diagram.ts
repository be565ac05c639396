import { MARKS } from '../dashboard/drawing/marks.ts'
import type { Mark, Sent } from './history.ts'
import { messageText, momentText } from './words.ts'
import { LINK_MS, type World } from './world.ts'

const ROW = 30
/** The names of the replicas stand above their lines. */
const TOP = 38
/** The minimum height in rows, which leaves space for a run that has just started. */
const MIN_ROWS = 6
const GUTTER = 56

/** The width of a character. */
const CHARACTER = 6.8

/** A label's distance from its replica's line, clear of arrowheads, and how far it may shift up or down. */
const BESIDE = 17
const ASIDE = 9

/** In a lane below this width, a label stands closer to its line. */
const NARROW_LANE = 120
const BESIDE_IN_NARROW = 10

/** The distance between the lines of a label. */
const LINE = 12

/** The style is embedded in each diagram, because the documentation shows them as separate files. */
const DIAGRAM_STYLE = `
.diagram{--paper:#fcfcfa;--ink:#1d2126;--soft:#5f6670;--line:#dcdcd6;--accent:#0a5f9e;--bad:#b03a00;
--preaccepted:#0072b2;--accepted:#b87400;--committed:#a2407c;--executed:#00785a;--recovering:#c44601;
font:12px system-ui,sans-serif}
@media (prefers-color-scheme:dark){.diagram{--paper:#15181c;--ink:#e6e6e1;--soft:#9ba2ac;--line:#31363d;
--accent:#7cc0f2;--bad:#ff9a62;--preaccepted:#56b4e9;--accepted:#f0b43c;--committed:#e08fc0;--executed:#35c29c;
--recovering:#ff8a4c}}
.diagram text{fill:var(--ink);stroke:var(--paper);stroke-width:3;paint-order:stroke;stroke-linejoin:round}
.diagram .name{font-weight:600;text-anchor:middle}
.diagram .time{fill:var(--soft);text-anchor:end}.diagram .life{stroke:var(--line);stroke-width:2}
.diagram .disk{stroke:var(--soft);stroke-width:7;opacity:.4}.diagram .way{stroke:var(--soft);fill:none}
.diagram .lost .way{stroke-dasharray:3 4}.diagram .open .way{stroke:var(--accent);stroke-width:1.8}
.diagram .open circle{fill:var(--accent)}.diagram .head{fill:var(--soft)}
.diagram .mark{fill:var(--paper);stroke:var(--ink);stroke-width:2}`

/**
 * Renders a run as an SVG sequence diagram: one line per replica, with time running downwards. A thick segment is a
 * disk write.
 *
 * @param laneWidth the width per replica
 * @param label the accessible name
 */
export function diagramOf(world: World, laneWidth: number, label: string): string {
  const width = GUTTER + laneWidth * world.replicas.length
  const end = Math.max(MIN_ROWS, world.history.moments.length)
  const height = TOP + end * ROW + 8
  const lane: Lane = (replica) => GUTTER + laneWidth * (replica + 0.12)
  const parts = [
    ...world.history.moments.map((ms, moment) => timeText(world, ms, moment)),
    ...world.replicas.map(({ id }) => `<text class="name" x="${lane(id)}" y="14">Replica ${id}</text>`),
    ...world.replicas.map(({ id }) => lifelineOf(world, id, lane(id), end)),
    ...world.history.writes.map(({ replica, begun, ended }) => {
      const [from, to] = [heightOf(begun), heightOf(ended ?? Math.min(begun + 0.6, end))]
      return `<path class="disk" d="M${lane(replica)} ${from}V${to}"/>`
    }),
    ...world.history.sent.map((sent) => wayOf(world, sent, lane)),
    ...marksOf(world, lane, laneWidth),
  ]
  const size = `viewBox="0 0 ${width} ${height}" width="${width}" height="${height}"`
  const about = `class="diagram" role="img" aria-label="${htmlOf(label)}"`
  const style = `<style>${DIAGRAM_STYLE}</style>`
  return `<svg xmlns="http://www.w3.org/2000/svg" ${about} ${size}>${style}${parts.join('')}</svg>`
}

type Lane = (replica: number) => number

function heightOf(moment: number): number {
  return TOP + moment * ROW
}

function timeText(world: World, ms: number, moment: number): string {
  if (moment > 0 && world.history.moments[moment - 1] === ms) return ''
  return `<text class="time" x="${GUTTER - 10}" y="${heightOf(moment) + 4}">${ms} ms</text>`
}

/** The line of a replica, with gaps while it is down. */
function lifelineOf({ history: { marks } }: World, id: number, x: number, end: number): string {
  let path = `M${x} ${heightOf(0) - 10}`
  for (const { moment, replica, what } of marks) {
    if (replica !== id) continue
    if (what === 'crashed' || what === 'stopped') path += `V${heightOf(moment)}`
    if (what === 'restarted') path += `M${x} ${heightOf(moment)}`
  }
  const isDown = /V[^M]*$/.test(path)
  return `<path class="life" d="${path}${isDown ? '' : `V${heightOf(end)}`}"/>`
}

function wayOf(world: World, sent: Sent, lane: Lane): string {
  const [x0, y0, x1, y1] = lineOf(world, sent, lane)
  const title = `<title>${sent.from} to ${sent.to}: ${htmlOf(messageText(world, sent.message))}</title>`
  const way = `<path class="way" d="M${x0} ${y0}L${x1} ${y1}"/>`
  if (sent.ended === null) {
    return `<g class="open" data-message="${sent.number}">${title}${way}<circle cx="${x1}" cy="${y1}" r="5"/></g>`
  }
  const end = sent.isLost ? crossAt(x1, y1) : headOf(x0, y0, x1, y1)
  return `<g class="${sent.isLost ? 'lost' : 'arrived'}">${title}${way}${end}</g>`
}

/** From where a message was sent to where it is, or has ended. */
function lineOf(world: World, sent: Sent, lane: Lane): [x0: number, y0: number, x1: number, y1: number] {
  const [x0, y0] = [lane(sent.from), heightOf(sent.sent)]
  if (sent.ended === null) return [x0, y0, ...positionOf(world, sent, x0, lane(sent.to))]
  return [x0, y0, x0 + (lane(sent.to) - x0) * (sent.isLost ? 0.6 : 1), heightOf(sent.ended)]
}

/** The position of a message in flight. A delayed one stays near its sender, out of the way of others. */
function positionOf(
  { history: { moments }, nowMs }: World,
  { sent, sentMs, held }: Sent,
  x0: number,
  x1: number,
): [number, number] {
  const last = moments.length - 1
  if (held || last - sent > 2) return [x0 + Math.sign(x1 - x0) * 26, heightOf(sent) + ROW / 2]
  const part = Math.min(0.7, Math.max(0.3, (nowMs - sentMs) / LINK_MS))
  return [Math.round(x0 + (x1 - x0) * part), heightOf(last) + ROW * 0.6]
}

function crossAt(x: number, y: number): string {
  return `<path class="way" d="M${x - 4} ${y - 4}l8 8m0 -8l-8 8"/>`
}

/** The head of an arrow, just before the line of the receiver. */
function headOf(x0: number, y0: number, x1: number, y1: number): string {
  const angle = (Math.atan2(y1 - y0, x1 - x0) * 180) / Math.PI
  return `<path class="head" d="M-7 0l-8 -3.5v7z" transform="translate(${x1} ${y1})rotate(${angle.toFixed(1)})"/>`
}

/** One mark and one text for each replica and moment. */
function marksOf(world: World, lane: Lane, laneWidth: number): string[] {
  const places = Map.groupBy(world.history.marks, ({ moment, replica }) => `${moment} ${replica}`)
  const beside = laneWidth < NARROW_LANE ? BESIDE_IN_NARROW : BESIDE
  const longest = Math.max('pre-accepted'.length, Math.floor((laneWidth * 0.88 - beside) / CHARACTER))
  return [...places.values()].map((marks) => {
    const { moment, replica, what } = marks.at(-1) as Mark
    const [x, y] = [lane(replica), heightOf(moment)]
    const text = momentText(marks)
    const lines = linesOf(text, longest)
    const whole = lines.length === 1 ? '' : `<title>${htmlOf(text)}</title>`
    const middle = lines.length === 1 ? clearest(world, lane, [x + beside, y], text.length * CHARACTER) : y
    const top = middle - ((lines.length - 1) * LINE) / 2
    const texts = lines.map((line, i) => `<text x="${x + beside}" y="${top + 4 + i * LINE}">${htmlOf(line)}</text>`)
    return `<g>${whole}${shapeOf(what, x, y)}${texts.join('')}</g>`
  })
}

/** Breaks a text into at most three lines, preferably between its phrases, and cuts what still does not fit. */
function linesOf(text: string, longest: number): string[] {
  if (text.length <= longest) return [text]
  const wrapped = (part: string) => part.match(new RegExp(`\\S.{0,${longest - 1}}(?= |$)|\\S{${longest}}`, 'gu')) ?? []
  const byPhrase = text.split(/(?<=[a-z],) /).flatMap(wrapped)
  const lines = byPhrase.length <= 3 ? byPhrase : wrapped(text)
  return lines.slice(0, 3).map((line, i) => (i === 2 && lines.length > 3 ? `${line.slice(0, longest - 1)}…` : line))
}

/** The height at which a text lies on the fewest arrows: beside its mark, or a little above or below. */
function clearest(world: World, lane: Lane, [x, y]: readonly [number, number], width: number): number {
  const covered = (height: number) => {
    let points = 0
    for (const sent of world.history.sent) {
      const [x0, y0, x1, y1] = lineOf(world, sent, lane)
      for (let at = Math.max(x, Math.min(x0, x1)); at < Math.min(x + width, Math.max(x0, x1)); at += 4) {
        if (Math.abs(y0 + ((at - x0) / (x1 - x0)) * (y1 - y0) - height) < CHARACTER) points++
      }
    }
    return points
  }
  return [y, y - ASIDE, y + ASIDE].reduce((best, height) => (covered(height) < covered(best) ? height : best))
}

/** Marks that the dashboard does not have: the outline in a square of 16 units, and the color. */
const OTHERS: Readonly<Partial<Record<Mark['what'], readonly [outline: string, colour: string]>>> = {
  recovering: ['M8 1.8L14.6 13.6H1.4Z', 'soft'],
  requested: ['M3 2L14 8L3 14Z', 'ink'],
  responded: ['M2.5 2.5H13.5V13.5H2.5Z', 'executed'],
  restarted: ['M3 2L14 8L3 14Z', 'ink'],
  crashed: ['M3 3L13 13M13 3L3 13', 'bad'],
  stopped: ['M3 3L13 13M13 3L3 13', 'bad'],
}

/** Draws a mark. Its shape conveys the same information as its color. */
function shapeOf(what: Mark['what'], x: number, y: number): string {
  const phase = MARKS.find((mark) => mark.phase === what)
  const [outline, colour] = OTHERS[what] ?? [phase?.outline, phase?.phase]
  const isFilled = what === 'responded' || (OTHERS[what] === undefined && phase?.isFilled === true)
  const fill = isFilled ? `;fill:var(--${colour})` : ''
  const place = `translate(${x - 6.4} ${y - 6.4})scale(.8)`
  return `<path class="mark" style="stroke:var(--${colour})${fill}" transform="${place}" d="${outline}"/>`
}

export function htmlOf(text: string): string {
  return text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`)
}
