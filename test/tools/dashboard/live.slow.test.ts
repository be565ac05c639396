import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { chromium, hasChromium } from '../../support/chromium.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { Browser } from '../../support/devtools.ts'
import { faultsOf } from '../../support/page-faults.ts'

const test = suite('the live page in a browser')
const SECRET = 'open sesame, ä'

/** A key that is an XSS payload. */
const KEY = '<img src=x onerror=alert(1)>'

if (!hasChromium) {
  test.skip(`no Chromium at ${chromium}: set CHROMIUM`, () => {})
} else {
  test('asks for the secret, shows the cluster, and explains an instance', async () => {
    const replicas = await Replicas.open({ secret: SECRET, durability: 'fsync' })
    const browser = await Browser.start()
    try {
      await browser.go(`${replicas.url(0)}/`)
      await browser.until(`!document.getElementById('sign-in').hidden`)
      const signIn = (secret: string) =>
        browser.value(`document.getElementById('secret').value = ${JSON.stringify(secret)}
          document.getElementById('sign-in').requestSubmit()`)
      await signIn('wrong')
      await browser.until(`document.getElementById('wrong').textContent !== ''`)
      await signIn(SECRET)
      await browser.until(`document.getElementById('metrics').innerText.includes('commands per second')`)
      await replicas.replica(1).put(KEY, 'x')
      // The keyboard chooses what a click would.
      await browser.until(`(() => {
        const graph = document.getElementById('graph')
        const { innerText } = document.getElementById('story')
        if (innerText === '') graph.dispatchEvent(new KeyboardEvent('keydown', { key: 'ArrowLeft' }))
        return innerText.includes(' proposed ')
      })()`)
      await browser.value(`document.getElementById('wanted').value = ${JSON.stringify(KEY)}
        document.getElementById('find').requestSubmit()`)
      await browser.until(
        `document.getElementById('story').innerText.includes('Replica 1 proposed 1 command, for <img')`,
      )
      const db = await connect(replicas.urls, { secret: SECRET })
      await db.list('jobs').push('mail')
      await db.close()
      await browser.until(`document.getElementById('keys').innerText.includes('(list)')`)
      assert.is(await browser.value(`document.querySelectorAll('img').length`), 0)
      assert.is(await browser.value(`document.querySelectorAll('#replicas tbody tr').length`), 3)
      assert.equal(await faultsOf(browser), [])
      const memory = await browser.value(`document.getElementById('memory').innerText`)
      assert.match(String(memory), /^Memory: [\d.,]+ \w+ of [\d.]+ [MGT]iB \(0 %\)/)
      const tripsToLast = `[...document.querySelectorAll('#replicas td:last-child')].map((td) => td.innerText).join()`
      await replicas.stop(2)
      await browser.until(`${tripsToLast} === '–,–,–' && document.body.innerText.includes('Replica 2 is down.')`)
      assert.not.match(browser.said.join(), /Content Security Policy|exception/i)
    } finally {
      await browser.close()
      await replicas.close()
    }
  })
}

test.run()
