import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { untilShown, withPage } from '../../support/browser.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { requiring } from '../../support/requirements.ts'
import { HANG_MS } from '../../support/until.ts'

const test = suite('the live page in a browser')
const browserTest = requiring(test, 'chromium')
const SECRET = 'open sesame, ä'

/** A key that is an XSS payload. */
const KEY = '<img src=x onerror=alert(1)>'

browserTest('asks for the secret, shows the cluster, and explains an instance', async () => {
  const replicas = await Replicas.open({ secret: SECRET, durability: 'fsync' })
  try {
    await withPage(async (page) => {
      await page.goto(replicas.url(0))
      const submit = async (field: string, text: string) => {
        await page.locator(field).fill(text)
        await page.locator(field).press('Enter')
      }
      await submit('#secret', 'wrong')
      await untilShown(page.locator('#wrong'), /\S/)
      await submit('#secret', SECRET)
      await untilShown(page.locator('#metrics'), 'commands per second')
      await replicas.replica(1).put(KEY, 'x')
      const story = page.locator('#story')
      // The arrow key selects an instance only after the canvas has drawn one, which no locator can observe.
      for (const end = performance.now() + HANG_MS; (await story.innerText()) === '';) {
        assert.ok(performance.now() < end, 'the graph has no instance to select')
        await page.locator('#graph').press('ArrowLeft', { delay: 50 })
      }
      await untilShown(story, / proposed /)
      await submit('#wanted', KEY)
      await untilShown(story, 'Replica 1 proposed 1 command, for <img')
      const db = await connect(replicas.urls, { secret: SECRET })
      await db.list('jobs').push('mail')
      await db.close()
      await untilShown(page.locator('#keys'), '(list)')
      assert.is(await page.locator('img').count(), 0)
      assert.is(await page.locator('#replicas tbody tr').count(), 3)
      assert.equal(await faultsOf(page), [])
      assert.match(await page.locator('#memory').innerText(), /^Memory: [\d.,]+ \w+ of [\d.]+ [MGT]iB \(0 %\)/)
      await replicas.stop(2)
      await untilShown(page, 'Replica 2 is down.')
      // None of the three rows shows a round-trip time to the stopped replica.
      await page.locator('#replicas td:last-child', { hasText: /^–$/ }).nth(2).waitFor()
    })
  } finally {
    await replicas.close()
  }
})

test.run()
