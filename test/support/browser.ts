import type { Browser, Locator, Page } from 'playwright-core'
import type { Test } from 'uvu'
import { extra } from '../../scripts/extras/extras.ts'
import { chromiumPath } from './requirements.ts'
import { HANG_MS } from './until.ts'

/**
 * Runs `use` with a blank page of headless Chromium. Rejects if the page had an uncaught error or violated its Content
 * Security Policy.
 */
export async function withPage<T>(use: (page: Page) => Promise<T>): Promise<T> {
  const browser = await launch()
  try {
    return await withPageOf(browser, use)
  } finally {
    await browser.close()
  }
}

/** Returns a {@link withPage} that launches one browser for the whole suite. Its pages share no cookies or storage. */
export function sharingBrowser(test: Test): typeof withPage {
  let browser: Browser | undefined
  test.after(() => browser?.close())
  return async (use) => {
    browser ??= await launch()
    return await withPageOf(browser, use)
  }
}

function launch(): Promise<Browser> {
  const executablePath = chromiumPath()
  if (executablePath === null) throw new Error('Chromium not found: put chromium on PATH, or set CHROMIUM to its path')
  return extra('playwright-core').chromium.launch({ executablePath, args: ['--disable-gpu'], timeout: HANG_MS })
}

async function withPageOf<T>(browser: Browser, use: (page: Page) => Promise<T>): Promise<T> {
  const page = await browser.newPage({ reducedMotion: 'reduce' })
  try {
    page.setDefaultTimeout(HANG_MS)
    const errors: string[] = []
    page.on('pageerror', (error) => errors.push(String(error)))
    page.on('console', (message) => {
      if (message.text().includes('Content Security Policy')) errors.push(message.text())
    })
    const result = await use(page).catch((error: unknown) => {
      for (const text of errors) console.log(`the page reported: ${text}`)
      throw error
    })
    if (errors.length > 0) throw new Error(`the page reported: ${errors.join('\n')}`)
    return result
  } finally {
    await page.close()
  }
}

/** Resolves when the text is visible somewhere within `scope`. */
export function untilShown(scope: Page | Locator, text: string | RegExp): Promise<void> {
  return scope.getByText(text).filter({ visible: true }).first().waitFor()
}
