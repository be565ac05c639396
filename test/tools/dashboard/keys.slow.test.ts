import type { Page } from 'playwright-core'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { sharingBrowser, untilShown } from '../../support/browser.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { requiring } from '../../support/requirements.ts'
import { createSamples, runOnKey } from '../../support/store/sample-collections.ts'
import { addUser } from '../../support/store/users.ts'
import { some } from '../../support/volumes.ts'
import { checkDialog, openKey, signIn } from './dialog.ts'

const test = suite('the keys on the page of a replica')
const browserTest = requiring(test, 'chromium')
const withPage = sharingBrowser(test)

/** An XSS payload. */
const HTML = '<img src=x onerror=alert(1)>'

/** Runs `use` on the dashboard of replica 0, checks that no markup was injected, and closes the replicas. */
async function withDashboard(replicas: Replicas, use: (page: Page) => Promise<void>): Promise<void> {
  try {
    await withPage(async (page) => {
      await page.goto(replicas.url(0))
      await use(page)
      assert.is(await page.locator('img').count(), 0)
    })
  } finally {
    await replicas.close()
  }
}

browserTest('a user creates a key, sees it change, and cannot overwrite an unseen value', async () => {
  const replicas = await Replicas.open()
  const other = replicas.replica(1)
  await withDashboard(replicas, async (page) => {
    await untilShown(page.locator('#main'), 'There are no keys yet.')
    await page.locator('#new').click()
    await page.locator('#key').fill(HTML)
    await page.locator('#value').fill(`${HTML}\n2`)
    await page.locator('#save').click()
    await untilShown(page.locator('#editor'), /^Saved\.$/)
    assert.is(await other.get(HTML), `${HTML}\n2`)
    await other.put(HTML, 'three')
    await untilShown(page.locator('#editor'), 'The value has just changed.')
    assert.is(await page.locator('#value').inputValue(), 'three')
    assert.equal(await faultsOf(page), [])
    await page.locator('#value').fill('mine')
    // The list marks a changed key only briefly, so the wait starts before the write.
    await Promise.all([untilShown(page.locator('#keys'), 'changed'), other.put(HTML, 'four')])
    await untilShown(page.locator('#editor'), 'Another client has changed this key.')
    await page.locator('#save').click()
    await untilShown(page.locator('#editor'), 'Not saved. Another client has changed this key.')
    await page.locator('#discard').click()
    await page.locator('#close').click()
    assert.is(await other.get(HTML), 'four')
    await openKey(page, HTML)
    await page.locator('#delete').click()
    assert.is(await other.get(HTML), 'four')
    await page.locator('#confirm').click()
    await untilShown(page.locator('#main'), 'No keys with this prefix.')
    assert.is(await other.get(HTML), null)
  })
})

browserTest('large and binary values are shown read-only', async () => {
  const replicas = await Replicas.open()
  const replica = replicas.replica(2)
  const values = {
    binary: Uint8Array.of(0xff, 0, 1),
    large: 'x'.repeat(1 << 20),
    lines: 'a\r\nb\r\n',
    mixed: 'a\r\nb\n',
    '..': 'folder',
  }
  for (const [key, value] of Object.entries(values)) await replica.put(key, value)
  // The first page ends with a key that is too long for `after`.
  for (let i = 0; i < 60; i++) await replica.put(`many/${i + 100}`.padEnd(i === 45 ? 8192 : 0, '.'), `${i}`)
  await withDashboard(replicas, async (page) => {
    await untilShown(page.locator('#main'), 'binary')
    await page.locator('#more').click()
    await untilShown(page.locator('#main'), 'many/159')
    await page.locator('#first').click()
    const says = async (key: string) => {
      await openKey(page, key)
      const output = await page.locator('#edit-say').textContent()
      const isFixed = await page.locator('#save').isDisabled()
      await page.locator('#close').click()
      return [output, isFixed]
    }
    const advice = 'Use epaxos get and epaxos put to read and write it.'
    assert.equal(await says('binary'), [`Binary value, 3 bytes. ${advice}`, true])
    assert.equal(await says('large'), [`Showing the start of 1048576 bytes. ${advice}`, true])
    assert.equal(await says('mixed'), [`The value contains characters that a browser would alter. ${advice}`, true])
    assert.match(String(await says('..')), 'use epaxos get')
    await openKey(page, 'lines')
    await page.locator('#value').fill('a\nc\n')
    await page.locator('#save').click()
    await untilShown(page.locator('#editor'), /^Saved\.$/)
    assert.is(await replica.get('lines'), 'a\r\nc\r\n')
  })
})

browserTest('a user pages through each type of collection, on a phone and on a desktop', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const items = await createSamples(replicas.replica(0), 70)
  const summaries = {
    list: 'list, 70 elements',
    hash: 'hash, 70 fields',
    set: 'set, 70 members',
    zset: 'sorted set, 70 members',
    stream: 'stream, 70 entries',
  }
  await withDashboard(replicas, async (page) => {
    const itemsOn = async (number: number) => {
      await untilShown(page.locator('#editor'), `Page ${number}`)
      return (await page.locator('#elements').innerText()).match(/item-\d+/g) ?? []
    }
    await untilShown(page.locator('#main'), '(sorted set)')
    for (const [key, summary] of some('types of collections on the page', Object.entries(summaries), 2)) {
      await openKey(page, key)
      await untilShown(page.locator('#key-summary'), summary)
      const first = await itemsOn(1)
      await checkDialog(page, key)
      await page.locator('#next-elements').click()
      assert.equal([...first, ...(await itemsOn(2))].sort(), [...items].sort())
      assert.is(await page.locator('#next-elements').isDisabled(), true)
      assert.is(await page.evaluate(() => document.activeElement?.id), 'previous-elements')
      await page.locator('#previous-elements').click()
      assert.equal(await itemsOn(1), first)
      await page.locator('#close').click()
    }
  })
})

browserTest('a collection with markup, long and binary elements is shown as text, reloaded and deleted', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const replica = replicas.replica(0)
  await runOnKey(replica, 'hset', 'odd', HTML, HTML, 'f'.repeat(40), 'x'.repeat(5000), 'raw', Uint8Array.of(0xff, 0))
  await replica.put('text', 'hello')
  await withDashboard(replicas, async (page) => {
    await untilShown(page.locator('#main'), '(hash)')
    await openKey(page, 'odd')
    for (const text of [HTML, 'xxx…', '%FF%00', 'no TTL']) await untilShown(page.locator('#editor'), text)
    await runOnKey(replica, 'expire', 'odd', '3600')
    await page.locator('#reload').click()
    await untilShown(page.locator('#key-summary'), 'TTL 3,')
    await checkDialog(page, 'odd')
    await page.locator('#delete').click()
    await page.locator('#confirm').click()
    await untilShown(page.locator('#main'), 'No keys with this prefix.')
    await page.locator('#editor').waitFor({ state: 'hidden' })
    await openKey(page, 'text')
    await untilShown(page.locator('#key-summary'), 'string, 5 bytes')
    await untilShown(page.locator('#editor'), 'Save')
    await checkDialog(page, 'string')
  })
})

browserTest('a user can read and write what the roles allow, and gets advice for the rest', async () => {
  const replicas = await Replicas.open()
  await replicas.replica(0).put('shop/cart', '3')
  await replicas.replica(0).put('prices/tea', '4')
  await addUser(replicas.replica(0), 'root', 'battery', 'admin')
  await addUser(replicas.replica(0), 'shop', 'correct horse', 'write:shop/', 'read:prices/')
  await withDashboard(replicas, async (page) => {
    await signIn(page, 'shop', 'correct horse')
    await untilShown(page.locator('#top'), 'It requires the read role for all keys.')
    await untilShown(page.locator('#top'), 'whose roles are: write:shop/ read:prices/.')
    await untilShown(page.locator('#main'), 'You may not read these keys.')
    assert.equal(await faultsOf(page), [])
    await openKey(page, 'prices/tea')
    await page.locator('#value').fill('5')
    await page.locator('#save').click()
    await untilShown(page.locator('#editor'), 'Not allowed')
    await page.locator('#close').click()
    await openKey(page, 'shop/cart')
    await page.locator('#value').fill('4')
    await page.locator('#save').click()
    await untilShown(page.locator('#editor'), /^Saved\.$/)
  })
})

test.run()
