import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { sharingBrowser, untilShown } from '../../support/browser.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { requiring } from '../../support/requirements.ts'
import { addUser, removeUser } from '../../support/store/users.ts'
import { openKey, signIn } from './dialog.ts'

const test = suite('signing in to the dashboard, and out of it')
const browserTest = requiring(test, 'chromium')
const withPage = sharingBrowser(test)
const SECRET = 'open sesame, at last'

let replicas: Replicas
test.before(async () => {
  replicas = await Replicas.open({ secret: SECRET })
})
test.after(() => replicas.close())

browserTest('nothing of a removed user remains for the next one', async () => {
  const replica = replicas.replica(0)
  await addUser(replica, 'ada', 'correct horse', 'write')
  await addUser(replica, 'shop', 'correct horse', 'read:shop/')
  await withPage(async (page) => {
    const traces = async () => {
      const fields = await page
        .locator('input, textarea')
        .evaluateAll((all) => all.map((one) => (one as HTMLInputElement).value))
      return `${await page.locator('body').textContent()} ${fields}`.match(/private-\w*|correct horse/g)
    }
    await page.goto(replicas.url(0))
    await signIn(page, 'ada', 'correct horse')
    await replica.put('private-key', 'private-value')
    await untilShown(page.locator('#written'), 'private-key')
    await openKey(page, 'private-key')
    await page.locator('#value').fill('private-draft')
    await removeUser(replica, 'ada')
    await page.locator('#sign-in').waitFor()
    assert.equal(await traces(), null)
    await untilShown(page, 'Your credentials are no longer valid.')
    await signIn(page, 'shop', 'correct horse')
    await untilShown(page, 'You may not read these keys.')
    assert.equal(await traces(), null)
  })
})

browserTest('a reload stays signed in, but Back after a sign-out at another replica does not', () =>
  withPage(async (page) => {
    await page.goto(replicas.url(0))
    await signIn(page, '', SECRET)
    await page.reload()
    await page.locator('#pages a').first().click()
    await page.waitForURL(`${replicas.url(1)}/`)
    await signIn(page, '', SECRET)
    await page.locator('#sign-out').click()
    await page.locator('#sign-in').waitFor()
    const notice = await page.locator('#sign-in').innerText()
    await page.goBack()
    await page.locator('#sign-in, #main').filter({ visible: true }).waitFor()
    assert.equal([page.url(), await page.locator('#main').isVisible()], [`${replicas.url(0)}/`, false])
    await untilShown(page, 'You were signed out when you left this page.')
    assert.match(notice, 'Dashboards in other tabs stay signed in.')
  }),
)

browserTest('a sign-in at a replica that is down fails, and is not repeated by itself', () =>
  withPage(async (page) => {
    await page.goto(replicas.url(2))
    await page.locator('#secret').fill(SECRET)
    await replicas.stop(2)
    await page.locator('#secret').press('Enter')
    await untilShown(page.locator('#sign-in'), 'The replica is not responding.')
    assert.is(await page.evaluate(() => sessionStorage.length), 0)
    await page.route('**/events', () => {}, { times: 1 })
    await page.clock.install()
    await page.locator('#secret').fill(SECRET)
    await page.locator('#secret').press('Enter')
    assert.equal([await page.locator('#enter').isDisabled(), await page.locator('#secret').isVisible()], [true, true])
    await page.clock.fastForward(5000)
    await untilShown(page.locator('#sign-in'), 'The replica is not responding.')
  }),
)

test.run()
