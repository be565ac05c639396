import { join } from 'node:path'
import { build } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withPage } from '../../support/browser.ts'
import { requiring } from '../../support/requirements.ts'
import { withSourcePage } from '../../support/source-page.ts'
import { fingerprint } from './fingerprint.ts'

const test = suite('engine: browser')

requiring(test, 'chromium')('the engine returns the same results in headless Chromium', () =>
  withSourcePage(async (page) => {
    const path = '/test/core/engine/fingerprint.ts'
    const inBrowser = await page.evaluate(async (url) => (await import(url)).fingerprint(), path)
    assert.is(inBrowser, await fingerprint())
  }),
)

/** Loads the engine, and shows a dependency vector or the error as the title of the page. */
const SCRIPT = `
import { EVERYTHING, loadEngine } from './dist/core/engine/index.js'
loadEngine({ replicas: 3 }).then(
  (engine) => (document.title = engine.dependencies(0, 1, Uint32Array.of(EVERYTHING)).join()),
  (error) => (document.title = error.code + ': ' + error.message),
)`

requiring(test, 'chromium')("a Content-Security-Policy needs 'wasm-unsafe-eval', and the error says so", async () => {
  const stdin = { contents: SCRIPT, resolveDir: join(import.meta.dirname, '../../..') }
  const { outputFiles } = await build({ stdin, bundle: true, write: false })
  await withPage(async (page) => {
    // The refusal is expected, so it must not count as a fault of the page.
    page.removeAllListeners('console')
    await page.route('**/main.js', (route) =>
      route.fulfill({ contentType: 'text/javascript', body: outputFiles[0]?.text ?? '' }),
    )
    const titleUnder = async (policy: string) => {
      const headers = { 'content-type': 'text/html', 'content-security-policy': policy }
      await page.route('**/page', (route) => route.fulfill({ headers, body: '<script src="main.js"></script>' }))
      await page.goto('http://127.0.0.1/page')
      await page.locator('title').waitFor({ state: 'attached' })
      return page.title()
    }
    assert.match(await titleUnder("script-src 'self'"), /^unsupported_platform: .* allow 'wasm-unsafe-eval' in/)
    assert.is(await titleUnder("script-src 'self' 'wasm-unsafe-eval'"), '0,0,0')
  })
})

test.run()
