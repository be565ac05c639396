import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'
import { withSourcePage } from '../../support/source-page.ts'
import { fingerprint } from './fingerprint.ts'

const test = suite('engine: browser')

requiring(test, 'chromium')('the engine returns the same results in headless Chromium', () =>
  withSourcePage(async (page) => {
    const path = '/test/consensus/engine/fingerprint.ts'
    const inBrowser = await page.evaluate(async (url) => (await import(url)).fingerprint(), path)
    assert.is(inBrowser, await fingerprint())
  }),
)

test.run()
