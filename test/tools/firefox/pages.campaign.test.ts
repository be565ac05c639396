import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CHAPTERS } from '../../../src/tools/playground/chapters/index.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { faultsHere } from '../../support/page-faults.ts'
import { requiring } from '../../support/requirements.ts'
import { expiryTimeOf, runOnKey } from '../../support/store/sample-collections.ts'
import { type Page, withFirefox } from './firefox.ts'

const test = suite('the pages in Firefox')
const firefoxTest = requiring(test, 'firefox-esr', 'packages of test/tools/firefox')

const PLAYGROUND = new URL('../../../dist/pages/playground.html', import.meta.url).href
const SECRET = 'open sesame, ä'

/** Resolves when the text is visible within the first element that matches the selector. */
async function says(page: Page, selector: string, text: string): Promise<void> {
  const shown = `[...document.querySelectorAll('${selector}')].find((element) => element.checkVisibility())`
  await page.waitForFunction(`${shown}?.innerText.includes(${JSON.stringify(text)})`)
}

/** Checks the page at phone and desktop width. `SCREENSHOTS=DIR` also saves pictures of it. */
async function checkLayout(page: Page, name: string): Promise<void> {
  for (const width of [390, 1280]) {
    await page.setViewport({ width, height: 900 })
    await page.evaluate('new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))')
    assert.equal(await page.evaluate(`(${faultsHere})()`), [], `${name} at ${width} px`)
    if (process.env.SCREENSHOTS === undefined) continue
    await page.screenshot({ path: join(process.env.SCREENSHOTS, `firefox-${name}-${width}.png`) })
  }
}

firefoxTest('a user of the dashboard signs in, edits a key, meets a conflict, deletes a list, and leaves', async () => {
  const replicas = await Replicas.open({ count: 1, secret: SECRET })
  const db = replicas.replica(0)
  try {
    await withFirefox(async (page) => {
      const click = (selector: string) => page.locator(selector).click()
      const signIn = async () => {
        await page.locator('#secret').fill(SECRET)
        await page.keyboard.press('Enter')
        await says(page, '#top', 'Cluster is healthy.')
      }
      await db.put('greeting', 'hello', { ttlMs: 3_600_000 })
      await runOnKey(db, 'rpush', 'jobs', 'mail')
      const expiryTime = await expiryTimeOf(db, 'greeting')
      await page.goto(replicas.url(0))
      await signIn()
      await says(page, '#keys', 'hello')

      await click('#keys li:first-child button')
      await says(page, '#key-summary', 'string, 5 bytes')
      // Unlike a user, `fill` would empty the field without an input event.
      await click('#value')
      await page.keyboard.type(' <b>mine</b>')
      await page.keyboard.press('Escape')
      await says(page, '#unsaved', 'Not saved yet.')
      await checkLayout(page, 'dashboard')
      await click('#unsaved button')
      await runOnKey(db, 'append', 'greeting', ' there')
      await says(page, '#edit-say', 'Another client has changed this key.')
      await checkLayout(page, 'conflict')
      await click('#overwrite')
      await says(page, '#edit-say', 'Saved.')
      assert.equal([await db.get('greeting'), await expiryTimeOf(db, 'greeting')], ['hello <b>mine</b>', expiryTime])
      await click('#close')

      await click('#keys li:last-child button')
      await says(page, '#elements', 'mail')
      await page.locator('#delete').click({ count: 2 })
      await click('#confirm')
      await page.waitForFunction('!document.querySelector("#keys").innerText.includes("jobs")')

      await page.locator('#prefix').fill('greet')
      await page.reload()
      await says(page, '#keys', '<b>mine</b>')
      assert.is(await page.evaluate('document.querySelector("#prefix").value'), '', 'a reload restores no field')
      await page.goto(`${replicas.url(0)}/livez`)
      await page.evaluate('history.back()')
      await says(page, '#sign-in', 'You were signed out when you left this page.')
      await signIn()
      await click('#sign-out')
      await says(page, '#sign-in', 'You are signed out in this tab.')
    })
  } finally {
    await replicas.close()
  }
})

firefoxTest('a user of the playground goes through all chapters, and plays a run with five replicas', () =>
  withFirefox(async (page) => {
    await page.goto(PLAYGROUND)
    await page.setViewport({ width: 1280, height: 900 })
    for (const { title, beats } of CHAPTERS) {
      await says(page, '#story h2', title)
      for (let beat = 1; beat < beats.length; beat++) {
        await says(page, '.moves', `${beat} of ${beats.length}`)
        await page.locator('button#next').click()
      }
      await says(page, 'a#next', '→')
      if (title === CHAPTERS[3]?.title) await checkLayout(page, 'chapter')
      await page.locator('a#next').click()
    }
    await page.locator('#begin-5').click()
    await page.locator('#crash-4').click()
    await page.locator('#send').click()
    await page.locator('#play').click()
    await says(page, '#story', 'All commands have executed on the running replicas.')
    await says(page, '.card .data', 'green')
    await checkLayout(page, 'sandbox')
    assert.is(await page.evaluate('stage.scrollWidth <= stage.clientWidth'), true, 'five lanes fit')
  }),
)

test.run()
