import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { socketUrl } from '../../src/client/connection/urls.ts'
import { requestsOf } from '../../src/consensus/node/base/requests.ts'
import { localUsers } from '../../src/store/requests.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { requiring } from '../support/requirements.ts'
import { withSourcePage } from '../support/source-page.ts'
import { addUser } from '../support/store/users.ts'
import { until } from '../support/until.ts'

const test = suite('Client in a browser')
const browserTest = requiring(test, 'chromium')
const SECRET = 'open sesame'
const NOT_ALLOWED = 'it is unreachable, or does not allow the origin'

browserTest('a page of an allowed origin can use the cluster, and a page of another origin cannot', () =>
  withSourcePage(async (page) => {
    const { origin } = new URL(page.url())
    const replicas = await Replicas.open({ secret: SECRET, allowedOrigins: [origin] })
    const foreign = await Replicas.open({ count: 1 })
    try {
      await addUser(replicas.replica(0), 'ann', 'correct horse', 'read')
      await until(
        () => replicas.served.every(({ replica }) => localUsers(requestsOf(replica))?.size === 1),
        'the user at all replicas',
      )
      const seen = await page.evaluate(async ({ url, args }) => (await import(url)).useClient(...args), {
        url: '/test/client/in-browser.ts',
        args: [replicas.urls, foreign.url(0), SECRET],
      })
      assert.equal(seen, {
        lock: [1, true, true],
        asUser: ['välue', 'forbidden'],
        value: 'välue',
        bytes: [0, 255],
        counted: 1000,
        stale: 'välue',
        http: [204, 'by fetch', 401],
        wrongSecret: 'unauthorized',
        wrongOrigin: `unreachable: failed to connect to ${socketUrl(foreign.url(0))}: ${NOT_ALLOWED} ${origin}`,
        node: false,
      })
    } finally {
      await foreign.close()
      await replicas.close()
    }
  }),
)

test.run()
