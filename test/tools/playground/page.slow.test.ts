import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { engineWasm } from '../../../src/core/engine/generated/engine-wasm.ts'
import { CHAPTERS } from '../../../src/tools/playground/chapters/index.ts'
import { untilShown, withPage } from '../../support/browser.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('the page of the playground')
const browserTest = requiring(test, 'chromium')

const PAGE = new URL('../../../dist/pages/playground.html', import.meta.url)
const html = readFileSync(PAGE, 'utf8')

test('it has the engine of the replicas, byte for byte', () => {
  const [, found = ''] = /["'`](0061736d[0-9a-f]+)["'`]/.exec(html) ?? []
  assert.is(found, engineWasm)
})

test('it loads nothing, and its policy allows only its own script', () => {
  assert.not.match(html, /(src|href)="(?!#)/)
  const [, script = ''] = /<script>([\s\S]*)<\/script>/.exec(html) ?? []
  const hash = createHash('sha256').update(script).digest('base64')
  assert.ok(html.includes(`default-src 'none'; script-src 'sha256-${hash}' 'wasm-unsafe-eval'`))
})

/** Returns the keys and values that each replica's card shows. */
async function dataOf(page: Page): Promise<string[]> {
  const cards = await page.locator('.card').all()
  const entries = await Promise.all(cards.map((card) => card.locator('.data li').allTextContents()))
  return entries.map((texts) => texts.map((text) => text.trim()).join(', '))
}

/** Clicks Next until the chapter ends; returns the number of beats that were shown. */
async function finishChapter(page: Page): Promise<number> {
  const [next, progress] = [page.locator('button#next'), page.locator('.moves .soft')]
  let beats = 1
  for (; await next.isVisible(); beats++) {
    const before = await progress.innerText()
    await next.click()
    await progress.getByText(before, { exact: true }).waitFor({ state: 'detached' })
  }
  return beats
}

browserTest('a user goes through all chapters with Next, uses the sandbox, undoes a crash, and shares the run', () =>
  withPage(async (page) => {
    await page.goto(PAGE.href)
    const [heading, problem, down] = [page.locator('#story h2'), page.locator('#problem'), page.locator('.card .bad')]
    const [red, blue, both] = ['color red', 'color blue', 'color red, size large']
    const ends = [red, both, blue, blue, both, red, red]
    for (const [at, { title, beats }] of CHAPTERS.entries()) {
      await heading.getByText(`${at + 1} ${title}`, { exact: true }).waitFor()
      assert.is(await finishChapter(page), beats.length, title)
      assert.is(await problem.textContent(), '', title)
      assert.equal(await dataOf(page), Array(3).fill(ends[at]), title)
      await page.locator('a#next').click()
    }

    await untilShown(heading, 'Your own run')
    await page.locator('[name=value]').fill('<b>&"')
    await page.locator('#send').click()
    assert.is(await page.locator('#messages li').count(), 2)
    await page.locator('#drop-1').click()
    await page.locator('#crash-2').click()
    assert.is(await down.innerText(), 'It is down.')
    const shared = `${PAGE.href}#run-3_p0.color.%3Cb%3E%26%22_x1_c2`
    await page.waitForURL(shared)
    await page.locator('#undo').click()
    assert.is(await down.count(), 0)
    for (let i = 0; i < 40; i++) await page.locator('#step').press('Enter')
    assert.equal(await dataOf(page), Array(3).fill('color <b>&"'))
    assert.is(await problem.innerText(), 'All commands have executed. Write something.')
    await page.locator('#graph-3').press('ArrowRight')
    assert.is(await page.locator('#chosen').innerText(), '0.1: put color <b>&", executed')

    await page.goto(shared)
    await down.waitFor()
    await page.goto(`${PAGE.href}#run-7`)
    await untilShown(problem, 'This link cannot be read: it starts with “run-7”.')
  }),
)

browserTest('buttons are large enough to tap, text is legible, and Step stays visible beside the diagram', () =>
  withPage(async (page) => {
    const [step, diagram] = [page.locator('#step'), page.locator('#diagram')]
    await page.goto(PAGE.href)
    await page.locator('#story h2').waitFor()
    assert.equal(await faultsOf(page), [])
    await page.goto(`${PAGE.href}#run-3_p0.color.red_p2.color.blue`)
    await page.locator('#messages li:nth-child(4):last-child').waitFor()
    for (let i = 0; i < 6; i++) await step.click()
    assert.equal(await faultsOf(page), [])
    const phone = { width: 390, height: 900 }
    await page.setViewportSize(phone)
    await diagram.evaluate((element) => element.scrollIntoView())
    const box = await step.boundingBox()
    assert.ok(box !== null && box.y >= 0 && box.y + box.height <= phone.height, 'Step is within the viewport')
    await untilShown(diagram, 'Replica 2')
  }),
)

test.run()
