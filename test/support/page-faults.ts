import type { Page } from 'playwright-core'

const WIDTHS = [390, 1280]
const SCHEMES = ['light', 'dark'] as const

/** Renders the page at phone and desktop width, in both colour schemes; returns what a user could not see or tap. */
export async function faultsOf(page: Page): Promise<string[]> {
  const faults: string[] = []
  for (const width of WIDTHS) {
    await page.setViewportSize({ width, height: 900 })
    for (const scheme of SCHEMES) {
      await page.emulateMedia({ colorScheme: scheme })
      const found = await page.evaluate(faultsHere)
      faults.push(...found.map((fault) => `${width} px, ${scheme}: ${fault}`))
    }
  }
  return faults
}

/** Runs in the page, so it uses nothing from outside. Ratios are those of WCAG 2, level AA. */
export function faultsHere(): string[] {
  const faults: string[] = []
  const canvas = document.createElement('canvas').getContext('2d', { willReadFrequently: true })!
  /** Blends a colour over a background. */
  const over = (below: readonly number[], colour: string) => {
    canvas.fillStyle = `rgb(${below.join()})`
    canvas.fillRect(0, 0, 1, 1)
    canvas.fillStyle = colour
    canvas.fillRect(0, 0, 1, 1)
    return [...canvas.getImageData(0, 0, 1, 1).data].slice(0, 3)
  }
  const groundOf = (element: Element | null): number[] =>
    element === null
      ? [255, 255, 255]
      : over(groundOf(element.parentElement), getComputedStyle(element).backgroundColor)
  const lightOf = (colour: readonly number[]) => {
    const [red = 0, green = 0, blue = 0] = colour.map((part) => {
      const share = part / 255
      return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4
    })
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue
  }
  for (const element of document.body.querySelectorAll<HTMLElement>('*')) {
    const isShown = element.checkVisibility() && element.closest('.hidden, canvas, svg, :disabled') === null
    const text = [...element.childNodes]
      .map((node) => (node.nodeType === 3 ? node.textContent : ''))
      .join('')
      .trim()
    if (!isShown) continue
    const name = `${element.tagName.toLowerCase()}${element.id === '' ? '' : `#${element.id}`} “${text.slice(0, 30)}”`
    if (text !== '') {
      const style = getComputedStyle(element)
      const ground = groundOf(element)
      const [dark = 0, light = 0] = [lightOf(over(ground, style.color)), lightOf(ground)].sort((a, b) => a - b)
      const ratio = (light + 0.05) / (dark + 0.05)
      const isLarge = Number.parseFloat(style.fontSize) >= 24
      if (ratio < (isLarge ? 3 : 4.5)) faults.push(`${name} has a contrast of ${ratio.toFixed(1)}`)
    }
    if (!element.matches('button, input, select, textarea, a[href]')) continue
    const { width, height } = element.getBoundingClientRect()
    const labels = (element as HTMLInputElement).labels?.length ?? 0
    if (element.innerText === '' && labels === 0 && !element.ariaLabel) faults.push(`${name} has no label`)
    // Touch targets must be larger than mouse targets.
    const min = innerWidth < 500 ? 44 : 24
    if (element.matches(':not([type=checkbox])') && (width < 24 || height < min)) {
      faults.push(`${name} is ${Math.round(width)} x ${Math.round(height)} px`)
    }
  }
  const { scrollWidth } = document.documentElement
  if (scrollWidth > innerWidth) faults.push(`the page is ${scrollWidth} px wide`)
  return faults
}
