import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { socketUrl } from '../../src/client/urls.ts'
import { chromium, hasChromium, Page } from '../support/chromium.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { addUser } from '../support/store/users.ts'
import { until } from '../support/until.ts'

const test = suite('Client in a browser')
const SECRET = 'open sesame'
const NOT_ALLOWED = 'it is unreachable, or does not allow the origin'

if (!hasChromium) {
  test.skip(`no Chromium at ${chromium}: set CHROMIUM`, () => {})
} else {
  test('a page of an allowed origin can use the cluster, and a page of another origin cannot', async () => {
    const page = await Page.serve()
    const replicas = await Replicas.open({ secret: SECRET, allowedOrigins: [page.origin] })
    const foreign = await Replicas.open({ count: 1 })
    try {
      await addUser(replicas.replica(0), 'ann', 'correct horse', 'read')
      await until(() => replicas.served.every(({ replica }) => replica.users?.size === 1), 'the user at all replicas')
      const result = await page.run('/test/client/in-browser.ts', 'useClient', replicas.urls, foreign.url(0), SECRET)
      assert.match(result, /^\{/)
      assert.equal(JSON.parse(result), {
        lock: [1, true, true],
        asUser: ['välue', 'forbidden'],
        value: 'välue',
        bytes: [0, 255],
        counted: 1000,
        stale: 'välue',
        http: [204, 'by fetch', 401],
        wrongSecret: 'unauthorized',
        wrongOrigin: `unreachable: failed to connect to ${socketUrl(foreign.url(0))}: ${NOT_ALLOWED} ${page.origin}`,
        node: false,
      })
    } finally {
      await page.close()
      await foreign.close()
      await replicas.close()
    }
  })
}

test.run()
