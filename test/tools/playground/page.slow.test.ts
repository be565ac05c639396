import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { engineWasm } from '../../../src/consensus/engine/generated/engine-wasm.ts'
import { CHAPTERS } from '../../../src/tools/playground/chapters/index.ts'
import { chromium, hasChromium, Page } from '../../support/chromium.ts'
import { Browser } from '../../support/devtools.ts'
import { faultsOf } from '../../support/page-faults.ts'
import type { Seen } from './in-browser.ts'

const test = suite('the page of the playground')

const PAGE = new URL('../../../dist/pages/playground.html', import.meta.url)
const html = readFileSync(PAGE, 'utf8')

test('it has the engine of the replicas, byte for byte', () => {
  const [, found = ''] = /["'`](AGFzbQ[\w+/=]+)["'`]/.exec(html) ?? []
  assert.is(found, engineWasm)
})

test('it loads nothing, and its policy allows only its own script', () => {
  assert.not.match(html, /(src|href)="(?!#)/)
  const [, script = ''] = /<script>([\s\S]*)<\/script>/.exec(html) ?? []
  const hash = createHash('sha256').update(script).digest('base64')
  assert.ok(html.includes(`default-src 'none'; script-src 'sha256-${hash}' 'wasm-unsafe-eval'`))
})

if (!hasChromium) {
  test.skip(`no Chromium at ${chromium}: set CHROMIUM`, () => {})
} else {
  test('a user goes through all chapters with Next, uses the sandbox, undoes a crash, and shares the run', async () => {
    const page = await Page.serve()
    page.pages.set('/playground', html)
    const result = await page.run('/test/tools/playground/in-browser.ts', 'useThePage', '/playground', CHAPTERS.length)
    await page.close()
    assert.match(result, /^\{/)
    const { chapters, played } = JSON.parse(result) as { chapters: Seen[]; played: object }
    assert.equal(
      chapters.map(({ title, beats, problem }) => [title, beats, problem]),
      CHAPTERS.map(({ title, beats }, at) => [`${at + 1} ${title}`, beats.length, '']),
    )
    const [red, blue, both] = ['color red', 'color blue', 'color red, size large']
    const ends = [red, both, blue, blue, both, red, red]
    assert.equal(
      chapters.map(({ data }) => data),
      ends.map((end) => [end, end, end]),
    )
    const value = 'color <b>&"'
    assert.equal(played, {
      down: 'It is down.',
      link: '#run-3_p0.color.%3Cb%3E%26%22_x1_c2',
      isUp: true,
      data: [value, value, value],
      problem: 'All commands have executed. Write something.',
      chosen: '0.1: put color <b>&", executed',
      wrong: 'This link cannot be read: it starts with “run-7”.',
    })
  })

  test('buttons are large enough to tap, text is legible, and Step stays visible beside the diagram', async () => {
    const browser = await Browser.start()
    try {
      const isShown = (id: string) =>
        browser.value(`(() => {
          const { top, bottom } = document.getElementById('${id}').getBoundingClientRect()
          return top >= 0 && bottom <= innerHeight
        })()`)
      await browser.go(PAGE.href)
      await browser.until(`document.querySelector('#story h2') !== null`)
      assert.equal(await faultsOf(browser), [])
      await browser.value(`location.hash = '#run-3_p0.color.red_p2.color.blue'`)
      await browser.until(`document.querySelectorAll('#messages li').length === 4`)
      for (let i = 0; i < 6; i++) await browser.value(`document.getElementById('step').click()`)
      assert.equal(await faultsOf(browser), [])
      await browser.show(390, 'light')
      await browser.value(`document.getElementById('diagram').scrollIntoView()`)
      assert.is(await isShown('step'), true)
      assert.match(String(await browser.value(`document.querySelector('#diagram').textContent`)), 'Replica 2')
    } finally {
      await browser.close()
    }
  })
}

test.run()
