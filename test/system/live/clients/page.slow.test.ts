import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { untilShown, withPage } from '../../../support/browser.ts'
import { faultsOf } from '../../../support/page-faults.ts'
import { requiring } from '../../../support/requirements.ts'
import { LiveCluster } from '../cluster.ts'

const test = suite('live cluster, the page of a replica')
const browserTest = requiring(test, 'chromium')

browserTest('it says what the loss of each replica means, its own included, and leads to the others', async () => {
  await LiveCluster.use({}, async (cluster) => {
    await withPage(async (page) => {
      const says = (text: string) => untilShown(page.locator('#top'), text)
      await page.goto(cluster.url(0))
      await says('Cluster is healthy.')
      await cluster.stop(2)
      await says('One replica is down: no data is lost.')
      assert.is(await page.title(), '! One replica is down: no data is lost.')
      assert.equal(await faultsOf(page), [])
      cluster.signal(0, 'SIGSTOP')
      await says('Replica 0 is not responding.')
      await page.locator('#main.old').waitFor()
      cluster.signal(0, 'SIGCONT')
      await says('One replica is down: no data is lost.')
      await page.locator('#main:not(.old)').waitFor()
      await cluster.stop(0)
      await says('Replica 0 is not responding.')
      assert.equal(await faultsOf(page), [])
      await page.locator('#pages a').first().click()
      await says('No quorum: writes are unavailable.')
      assert.is(page.url(), `${cluster.url(1)}/`)
      assert.equal(await faultsOf(page), [])
      cluster.start(0)
      await says('One replica is down: no data is lost.')
    })
  })
})

test.run()
