import { join } from 'node:path'
import type { Page } from 'playwright-core'
import * as assert from 'uvu/assert'
import { faultsOf } from '../../support/page-faults.ts'

/** Searches for the key, opens its dialog, and waits until its value has been read. */
export async function openKey(page: Page, key: string): Promise<void> {
  await page.locator('#prefix').fill(key)
  await page.locator('#keys button').first().getByText(key, { exact: true }).click()
  await page.locator('#editor[open] #edit-say', { hasNotText: 'Reading…' }).waitFor({ state: 'attached' })
}

/** Checks the open dialog at phone and desktop width. `SCREENSHOTS=DIR` also saves pictures of it. */
export async function checkDialog(page: Page, name: string): Promise<void> {
  assert.equal(await faultsOf(page), [], name)
  await page.emulateMedia({ colorScheme: 'light' })
  const boxes = page.locator('#editor, #elements-box, #elements tr > *')
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 900 })
    const overflows = await boxes.evaluateAll((all) => all.some((box) => box.scrollWidth > box.clientWidth + 1))
    assert.not(overflows, `${name} overflows at ${width} px`)
    if (process.env.SCREENSHOTS === undefined) continue
    await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}-${width}.png`) })
  }
}

export async function signIn(page: Page, user: string, secret: string): Promise<void> {
  await page.locator('#user').fill(user)
  await page.locator('#secret').fill(secret)
  await page.locator('#sign-in [type=submit]').click()
  await page.locator('#main').waitFor()
}
