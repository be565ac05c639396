import type { Page } from 'playwright-core'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Bytes, putCommand } from '../../../src/store/encoding/commands.ts'
import { storedKey } from '../../../src/store/encoding/databases.ts'
import { ask } from '../../server/http/ask.ts'
import { sharingBrowser, untilShown } from '../../support/browser.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { requiring } from '../../support/requirements.ts'
import { expiryTimeOf, runOnKey } from '../../support/store/sample-collections.ts'
import { until } from '../../support/until.ts'
import { checkDialog, openKey } from './dialog.ts'

const test = suite('the dashboard loses no edit')
const browserTest = requiring(test, 'chromium')
const withPage = sharingBrowser(test)
const CHANGED = 'Another client has changed this key.'

/** A single replica always knows the agreed time, however busy the machine is. */
let replicas: Replicas
test.before(async () => {
  replicas = await Replicas.open({ count: 1 })
})
test.after(() => replicas.close())

const db = () => replicas.replica(0)
const run = (name: string, key: string, ...args: Bytes[]) => runOnKey(db(), name, key, ...args)
const says = (page: Page, text: string | RegExp) => untilShown(page.locator('#editor'), text)
const message = (page: Page) => page.locator('#edit-say').textContent()
const typed = (page: Page) => page.locator('#value').inputValue()

function dashboardTest(title: string, use: (page: Page) => Promise<void>): void {
  browserTest(title, () =>
    withPage(async (page) => {
      await page.goto(replicas.url(0))
      await use(page)
    }),
  )
}

/** Clicks Save, and holds its request back until the returned function is called. */
async function saveSlowly(page: Page): Promise<() => Promise<void>> {
  const held = Promise.withResolvers<() => Promise<void>>()
  await page.route('**/kv/*', (route) =>
    route.request().method() === 'PUT' ? held.resolve(() => route.continue()) : route.continue(),
  )
  await page.locator('#save').click()
  return await held.promise
}

dashboardTest('an untouched TTL is kept exactly, and a concurrent change of it is a conflict', async (page) => {
  const save = async (text: string) => {
    await page.locator('#value').fill(text)
    await page.locator('#save').click()
    await says(page, /^Saved\.$/)
    assert.is(await db().get('ttl'), text)
  }
  await db().put('ttl', 'a')
  await openKey(page, 'ttl')
  await page.locator('#ttl').fill('500')
  await page.locator('#ttl').press('Enter')
  await says(page, /^Saved\.$/)
  const first = await expiryTimeOf(db(), 'ttl')
  await save('b')
  assert.equal(await expiryTimeOf(db(), 'ttl'), first)

  await page.locator('#ttl').focus()
  await run('expire', 'ttl', '9000')
  const second = await expiryTimeOf(db(), 'ttl')
  await says(page, /TTL [89],/)
  await save('c')
  assert.equal(await expiryTimeOf(db(), 'ttl'), second)

  await page.locator('#ttl').fill('700')
  await run('expire', 'ttl', '50000')
  const third = await expiryTimeOf(db(), 'ttl')
  await page.locator('#save').click()
  await says(page, `Not saved. ${CHANGED}`)
  assert.equal(await expiryTimeOf(db(), 'ttl'), third)

  await page.locator('#persist').check()
  await page.locator('#overwrite').click()
  await says(page, 'no TTL')
})

dashboardTest('text that is typed during a slow save stays, and can be saved next', async (page) => {
  await db().put('typing', 'a')
  await openKey(page, 'typing')
  await page.locator('#value').fill('b')
  const release = await saveSlowly(page)
  await page.locator('#value').fill('b, and more')
  await release()
  await says(page, /^Saved/)
  assert.equal([await typed(page), await db().get('typing')], ['b, and more', 'b'])
  await (await saveSlowly(page))()
  await says(page, /^Saved\.$/)
  assert.is(await db().get('typing'), 'b, and more')
})

dashboardTest(
  'a slow save that ends after its dialog is closed leaves the next alone, and shows its failure',
  async (page) => {
    for (const key of ['succeeds', 'fails']) {
      await db().put(key, 'a')
      await openKey(page, key)
      await page.locator('#value').fill('mine')
      const release = await saveSlowly(page)
      await page.locator('#close').click()
      await page.locator('#new').click()
      await page.locator('#value').fill('the next one')
      if (key === 'fails') await db().put(key, 'theirs')
      await release()
      await page.getByText('Writing…').waitFor({ state: 'detached' })
      assert.is(await typed(page), 'the next one')
      if (key === 'fails') await says(page, `Not saved. ${CHANGED}`)
      await page.locator('#discard').click()
    }
    await untilShown(page.locator('#main'), `Not saved. ${CHANGED}`)
    assert.equal(await page.locator('#unsaved button').allTextContents(), ['fails'])
    await page.locator('#unsaved button').click()
    assert.equal([await typed(page), await db().get('succeeds'), await db().get('fails')], ['mine', 'mine', 'theirs'])
  },
)

dashboardTest('a save stays conditional behind a proxy that removes the ETag header', async (page) => {
  await page.route('**/kv/*', async (route) => {
    const response = await route.fetch()
    const { etag: _, ...headers } = response.headers()
    await route.fulfill({ response, headers })
  })
  await db().put('proxied', 'a')
  await openKey(page, 'proxied')
  await page.locator('#value').fill('mine')
  await db().put('proxied', 'theirs')
  await page.locator('#save').click()
  await says(page, /^(Saved|Not saved)/)
  assert.is(await db().get('proxied'), 'theirs')
  await page.locator('#overwrite').click()
  // The length appears when the page has read its own write, which it must not take for that of another client.
  await says(page, 'string, 4 bytes')
  assert.equal([await message(page), await db().get('proxied')], ['Saved.', 'mine'])

  await page.locator('#value').fill('again')
  const held = Promise.withResolvers<void>()
  await page.route('**/kv/*', (route) => held.promise.then(() => route.fallback()))
  await page.locator('#save').click()
  await page.locator('#value').fill('again, and more')
  held.resolve()
  await says(page, 'string, 5 bytes')
  assert.is(await message(page), 'Saved, except for what you have typed since.')
  await page.locator('#save').click()
  await says(page, 'string, 15 bytes')
  await page.unrouteAll({ behavior: 'ignoreErrors' })
})

dashboardTest('a save whose response is lost is reported as unknown, until the page sees its text', async (page) => {
  await db().put('lost', 'a')
  await openKey(page, 'lost')
  await page.locator('#value').fill('b')
  await page.route('**/kv/*', (route) => route.fulfill({ status: 502 }), { times: 1 })
  await page.locator('#save').click()
  await says(page, 'Outcome unknown')
  await db().put('lost', 'b')
  await says(page, 'The key now holds your text.')
})

dashboardTest(
  'a double click deletes nothing, and neither does a confirmation for a key that has changed',
  async (page) => {
    await run('rpush', 'doomed', 'a')
    await openKey(page, 'doomed')
    const deletions: string[] = []
    page.on('request', (request) => request.method() === 'DELETE' && deletions.push(request.url()))
    await page.locator('#delete').dblclick()
    await says(page, 'Delete this key?')
    await checkDialog(page, 'confirmation')
    assert.equal(deletions, [])
    await db().put('doomed', 'a string now')
    await page.locator('#confirm').click()
    await says(page, `Not deleted. ${CHANGED}`)
    await says(page, 'string, 12 bytes')
    assert.equal([await typed(page), await db().get('doomed')], ['a string now', 'a string now'])

    await page.locator('#delete').click()
    await says(page, 'whatever it holds by now?')
    await db().put('doomed', 'it keeps changing')
    await page.locator('#confirm').click()
    await page.locator('#editor').waitFor({ state: 'hidden' })
    assert.is(await db().get('doomed'), null)
  },
)

dashboardTest('an edit survives Escape, a reload that the user cancels, and a conflict', async (page) => {
  await db().put('draft', 'a')
  await openKey(page, 'draft')
  await page.locator('#value').pressSequentially('mine, ')
  const text = await typed(page)
  await page.keyboard.press('Escape')
  await openKey(page, 'draft')
  assert.is(await typed(page), text)

  const asked = page.waitForEvent('dialog')
  await page.evaluate(() => void setTimeout(() => location.reload()))
  assert.is((await asked).type(), 'beforeunload')
  await (await asked).dismiss()

  await db().put('draft', 'theirs')
  await says(page, CHANGED)
  assert.equal([await typed(page), await page.locator('#rival-value').inputValue()], [text, 'theirs'])
  await checkDialog(page, 'conflict')
  await db().delete('draft')
  await says(page, 'This key has expired or been deleted.')
  await page.locator('#overwrite').click()
  await says(page, /^Saved\.$/)
  assert.is(await db().get('draft'), text)
})

const focused = (page: Page) => page.evaluate(() => document.activeElement?.id)

/** Opens a new key, types into it, and waits for the conflict with another client's write. */
async function beginConflict(page: Page, key: string): Promise<void> {
  await db().put(key, 'a')
  await openKey(page, key)
  await page.locator('#value').fill('mine')
  await db().put(key, 'first')
  await says(page, CHANGED)
}

dashboardTest('“Save anyway” is refused once after another change, even with a double click', async (page) => {
  const colour = () => page.locator('#edit-say').evaluate((say) => getComputedStyle(say).color)
  await beginConflict(page, 'merged')
  const second = `${'a line\n'.repeat(6)}second`
  await db().put('merged', second)
  await says(page, `string, ${second.length} bytes`)
  await page.locator('#overwrite').click()
  await says(page, /^(Saved|Not saved)/)
  assert.is(await db().get('merged'), second)
  assert.is(await message(page), 'Not saved. Another client has changed this key again.')
  assert.ok(await page.locator('#rival-value').evaluate((area) => area.scrollHeight <= area.clientHeight))
  await checkDialog(page, 'changed-again')
  const ofError = await colour()

  const isOffered = () => page.locator('#overwrite:enabled').waitFor()
  await isOffered()
  await db().put('merged', 'third')
  await page.locator('#overwrite').hover()
  await page.mouse.down()
  await Promise.all([page.waitForResponse((response) => response.status() === 412), page.mouse.up()])
  await says(page, /^Not saved/)
  await isOffered()
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
  assert.match(String(await message(page)), /^Not saved/)

  await page.locator('#overwrite').press('Enter')
  await says(page, /^Saved\.$/)
  assert.equal([await db().get('merged'), await focused(page)], ['mine', 'save'])
  assert.is.not(await colour(), ofError)
})

dashboardTest(
  'a conflict says that the key has become a list, and its button that it deletes the list',
  async (page) => {
    await beginConflict(page, 'replaced')
    await db().delete('replaced')
    await run('rpush', 'replaced', 'job')
    await says(page, 'Another client has replaced this key with a list.')
    await page.getByRole('button', { name: 'Delete the list, and save' }).click()
    await says(page, /^Not saved/)
    await checkDialog(page, 'replaced')
    await page.locator('#overwrite').click()
    await says(page, /^Saved\.$/)
    assert.is(await db().get('replaced'), 'mine')
  },
)

dashboardTest('the TTL of a collection counts down while its rows stay put, until the key expires', async (page) => {
  await run('rpush', 'expiring', 'first')
  await run('expire', 'expiring', '900')
  await openKey(page, 'expiring')
  const summary = await page.locator('#key-summary').innerText()
  const row = await page.locator('#elements tbody tr').elementHandle()
  await run('rpush', 'expiring', 'second')
  await page.locator('#key-summary', { hasNotText: summary }).waitFor()
  assert.match(await page.locator('#key-summary').innerText(), /^list, 1 element, .* TTL \d+ s$/)
  assert.ok(await row?.isVisible())
  await run('pexpire', 'expiring', '1')
  await says(page, 'This key no longer exists.')
})

dashboardTest('a new key is not reported as gone, and a TTL that is too precise gets its rule', async (page) => {
  await page.route('**/browse/*', () => {})
  await page.locator('#new').click()
  await page.locator('#key').fill('1.5')
  await page.locator('#save').click()
  await says(page, /^Saved\.$/)
  assert.is(await page.locator('#key-summary').textContent(), '')
  await page.locator('#ttl').fill('1.2345678')
  await page.locator('#save').click()
  await says(page, 'at most three decimals')
  await page.locator('#close').click()
  await page.locator('#wanted').fill('1.5')
  await page.locator('#wanted').press('Enter')
  await untilShown(page.locator('#story'), 'Replica 0 proposed')
  await page.locator('#prefix').fill('user/*')
  await untilShown(page, 'Patterns do not work')
})

dashboardTest('a save to a replica that does not respond ends with an unknown outcome', async (page) => {
  await db().put('stalled', 'a')
  await openKey(page, 'stalled')
  await page.locator('#value').fill('b')
  await page.clock.install()
  await saveSlowly(page)
  await page.clock.fastForward(10_000)
  await says(page, 'Outcome unknown')
})

dashboardTest('hidden tabs leave the connections of the browser to the visible one', async (page) => {
  const setHidden = (tab: Page, hidden: boolean) =>
    tab.evaluate((value) => {
      // A headless browser hides no tab.
      Object.defineProperty(document, 'hidden', { value, configurable: true })
      Object.defineProperty(document, 'visibilityState', { value: value ? 'hidden' : 'visible', configurable: true })
      document.dispatchEvent(new Event('visibilitychange'))
    }, hidden)
  await db().put('tabs', 'a')
  await openKey(page, 'tabs')
  await page.locator('#value').fill('b')
  const tabs: Page[] = []
  while (tabs.length < 5) {
    const [tab] = await Promise.all([page.waitForEvent('popup'), page.evaluate(() => void open(location.href))])
    tabs.push(tab)
    await untilShown(tab, 'Cluster is healthy.')
    await setHidden(tab, true)
  }
  await page.locator('#save').click()
  await says(page, /^Saved\.$/)
  const [first] = tabs as [Page]
  assert.is(await first.title(), 'epaxos')
  await setHidden(first, false)
  await until(async () => (await first.title()).includes('healthy'), 'the stream to resume')
})

dashboardTest('the list starts each page at its top, and previews every value beside large ones', async (page) => {
  await Promise.all(
    Array.from({ length: 99 }, (_, i) => db().put(`page/${100 + i}`, i < 3 ? 'x'.repeat(1 << 20) : 'v')),
  )
  await page.locator('#prefix').fill('page/')
  await page.locator('#keys li:first-child', { hasText: 'page/100' }).waitFor()
  const previews = await page.locator('#keys .value').allTextContents()
  assert.equal(previews, [...Array(3).fill('x'.repeat(120)), ...Array(47).fill('v')])
  await page.locator('#keys li').last().scrollIntoViewIfNeeded()
  await page.locator('#more').click()
  await untilShown(page.locator('#keys'), 'page/150')
  assert.is(await page.locator('#keys').evaluate((list) => list.scrollTop), 0)
  assert.is(await focused(page), 'first')
})

dashboardTest('the list names other databases, and only applied writes count as recently written', async (page) => {
  await page.locator('#main').waitFor()
  assert.is((await ask(replicas.url(0), 'PUT', '/kv/refused', 'x', { 'If-Match': '*' })).status, 412)
  await db().propose(putCommand(storedKey(3, new TextEncoder().encode('cart')), 'tea'))
  await untilShown(page.locator('#written'), 'cart')
  assert.not.match(await page.locator('#written').innerText(), 'refused')
  await page.locator('#written').getByText('cart (database 3)').click()
  await untilShown(page.locator('#keys'), 'cart (database 3)')
  await page.locator('#new').click()
  await page.locator('#key').fill('cart:2')
  await page.locator('#save').click()
  await says(page, 'cart:2 (database 3)')
  assert.is((await ask(replicas.url(0), 'GET', '/kv/%FF%03cart:2')).status, 200)
})

browserTest('a value that is saved while the agreed time is unknown keeps its TTL', async () => {
  const three = await Replicas.open({ durability: 'fsync' })
  const head = async () => (await ask(three.url(0), 'HEAD', '/kv/k?consistency=stale')).headers
  try {
    await until(async () => (await ask(three.url(0), 'PUT', '/kv/k?ttl=3000', 'v')).status === 204, 'the agreed time')
    const expiryTime = await expiryTimeOf(three.replica(0), 'k')
    await withPage(async (page) => {
      await page.goto(three.url(0))
      await openKey(page, 'k')
      await page.locator('#value').fill('edited')
      await Promise.all([three.stop(1), three.stop(2)])
      await says(page, 'TTL unknown')
      await untilShown(page, 'No quorum')
      await page.locator('#save').click()
      await says(page, 'Not saved. Request refused')
      await page.locator('#close').click()
      assert.is((await head())['epaxos-ttl'], 'unknown')
      await three.start(1)
      await three.ready()
      await untilShown(page.locator('#unsaved'), 'The replica is ready again')
      await page.locator('#unsaved button').click()
      await page.locator('#save').click()
      await says(page, /^Saved\.$/)
    })
    assert.equal([await three.replica(1).get('k'), await expiryTimeOf(three.replica(1), 'k')], ['edited', expiryTime])
  } finally {
    await three.close()
  }
})

test.run()
