import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chromium, hasChromium } from '../../support/chromium.ts'
import { Browser } from '../../support/devtools.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { LiveCluster } from '../cluster.ts'

const test = suite('live cluster, the page of a replica')

if (!hasChromium) {
  test.skip(`no Chromium at ${chromium}: set CHROMIUM`, () => {})
} else {
  test('it says what the loss of each replica means, its own included, and leads to the others', async () => {
    await LiveCluster.use({}, async (cluster) => {
      const browser = await Browser.start()
      const says = (text: string) => browser.until(`document.getElementById('top').innerText.includes('${text}')`)
      const isOld = () => browser.value(`document.getElementById('main').matches('.old')`)
      try {
        await browser.go(cluster.url(0))
        await says('Cluster is healthy.')
        await cluster.stop(2)
        await says('One replica is down: no data is lost.')
        assert.is(await browser.value('document.title'), '! One replica is down: no data is lost.')
        assert.equal(await faultsOf(browser), [])
        cluster.signal(0, 'SIGSTOP')
        await says('Replica 0 is not responding.')
        assert.is(await isOld(), true)
        cluster.signal(0, 'SIGCONT')
        await says('One replica is down: no data is lost.')
        assert.is(await isOld(), false)
        await cluster.stop(0)
        await says('Replica 0 is not responding.')
        assert.equal(await faultsOf(browser), [])
        await browser.value(`document.querySelector('#pages a').click()`)
        await says('No quorum: writes are unavailable.')
        assert.is(await browser.value('location.href'), `${cluster.url(1)}/`)
        assert.equal(await faultsOf(browser), [])
        cluster.start(0)
        await says('One replica is down: no data is lost.')
      } finally {
        await browser.close()
      }
    })
  })
}

test.run()
