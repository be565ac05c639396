import { chromium, type Locator, type Page } from 'playwright-core'
import { chromiumPath } from './requirements.ts'
import { HANG_MS } from './until.ts'

/**
 * Runs `use` with a blank page of headless Chromium. Rejects if the page had an uncaught error or violated its Content
 * Security Policy.
 */
export async function withPage<T>(use: (page: Page) => Promise<T>): Promise<T> {
  const executablePath = chromiumPath()
  if (executablePath === null) throw new Error('Chromium not found: put chromium on PATH, or set CHROMIUM to its path')
  const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'], timeout: HANG_MS })
  try {
    const page = await browser.newPage({ reducedMotion: 'reduce' })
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
    await browser.close()
  }
}

/** Resolves when the text is visible somewhere within `scope`. */
export function untilShown(scope: Page | Locator, text: string | RegExp): Promise<void> {
  return scope.getByText(text).filter({ visible: true }).first().waitFor()
}
