import type { Phase } from '../../../consensus/trace/events.ts'

/** How a phase looks: its outline in a square of 16 units, and whether that is filled. Its colour is `--PHASE`. */
export interface Mark {
  readonly phase: Phase
  readonly label: string
  readonly outline: string
  readonly isFilled: boolean
}

/** Phases differ in shape as well as color, for color-blind users. */
export const MARKS: readonly Mark[] = [
  {
    phase: 'preaccepted',
    label: 'proposed',
    outline: 'M8 2.5A5.5 5.5 0 1 1 8 13.5A5.5 5.5 0 1 1 8 2.5Z',
    isFilled: false,
  },
  { phase: 'accepted', label: 'slow path', outline: 'M8 1.8L14.6 13.6H1.4Z', isFilled: false },
  { phase: 'committed', label: 'committed', outline: 'M8 1L15 8L8 15L1 8Z', isFilled: true },
  { phase: 'executed', label: 'executed', outline: 'M8 2A6 6 0 1 1 8 14A6 6 0 1 1 8 2Z', isFilled: true },
  { phase: 'recovering', label: 'in recovery', outline: 'M3 3L13 13M13 3L3 13', isFilled: false },
]

const SVG = 'http://www.w3.org/2000/svg'

/** The outline around a strongly connected component. */
const COMPONENT = {
  label: 'cycle, executed together',
  outline: 'M4 5H12A3 3 0 0 1 12 11H4A3 3 0 0 1 4 5Z',
  isFilled: false,
}

export function showLegend(list: HTMLElement): void {
  const entries = [...MARKS.map((mark) => ({ ...mark, colour: mark.phase })), { ...COMPONENT, colour: 'soft' }]
  for (const { colour, label, outline, isFilled } of entries) {
    const item = document.createElement('li')
    const picture = document.createElementNS(SVG, 'svg')
    picture.setAttribute('viewBox', '0 0 16 16')
    picture.setAttribute('aria-hidden', 'true')
    const path = document.createElementNS(SVG, 'path')
    path.setAttribute('d', outline)
    path.style.cssText = `fill: ${isFilled ? `var(--${colour})` : 'none'}; stroke: var(--${colour}); stroke-width: 2`
    picture.append(path)
    item.append(picture, label)
    list.append(item)
  }
}
