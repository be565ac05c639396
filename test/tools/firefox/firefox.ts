import { createRequire } from 'node:module'
import { findOnPath } from '../../support/requirements.ts'
import { HANG_MS } from '../../support/until.ts'

/** The part of Puppeteer's page that the tests use. Its own types are absent until the campaign installs it. */
export interface Page {
  goto(url: string): Promise<unknown>
  reload(): Promise<unknown>
  evaluate(script: string): Promise<unknown>
  waitForFunction(script: string): Promise<unknown>
  locator(selector: string): { click(options?: { count: number }): Promise<void>; fill(text: string): Promise<void> }
  keyboard: { press(key: string): Promise<void>; type(text: string): Promise<void> }
  setViewport(size: { width: number; height: number }): Promise<void>
  screenshot(options: { path: string }): Promise<unknown>
  setDefaultTimeout(ms: number): void
  on(event: 'pageerror', listener: (error: unknown) => void): void
}

/** Runs `use` with a blank page of headless Firefox. Rejects if the page had an uncaught error. */
export async function withFirefox(use: (page: Page) => Promise<void>): Promise<void> {
  const browser = await createRequire(import.meta.url)('puppeteer-core').launch({
    browser: 'firefox',
    executablePath: findOnPath('firefox-esr'),
    extraPrefsFirefox: { 'ui.prefersReducedMotion': 1 },
    timeout: HANG_MS,
  })
  try {
    const page: Page = await browser.newPage()
    const errors: unknown[] = []
    page.setDefaultTimeout(HANG_MS)
    page.on('pageerror', (error) => errors.push(error))
    await use(page)
    if (errors.length > 0) throw new Error(`the page reported: ${errors.join('\n')}`)
  } finally {
    await browser.close()
  }
}
