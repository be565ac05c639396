import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { engineWasm } from '../../../src/core/engine/generated/engine-wasm.ts'
import { CHAPTERS } from '../../../src/tools/playground/chapters/index.ts'
import { sharingBrowser, untilShown } from '../../support/browser.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('the page of the playground')
const browserTest = requiring(test, 'chromium')
const withPage = sharingBrowser(test)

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
    assert.is(await page.locator('#story .now').innerText(), 'All commands have executed. Write something.')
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

async function openRun(page: Page, fragment: string): Promise<void> {
  await page.goto('about:blank')
  await page.goto(`${PAGE.href}#${fragment}`)
  await page.locator('#story h2').waitFor()
}

/** Opens a run, presses Step, and returns what the page says. */
async function afterStep(page: Page, fragment: string): Promise<string> {
  await openRun(page, fragment)
  await page.locator('#step').click()
  return (await page.locator('#story .now, #problem').allTextContents()).join('')
}

browserTest('the commands of a cycle depend on each other, and the closing sentence explains the outcome', () =>
  withPage(async (page) => {
    const said = await afterStep(page, 'run-3_p0.color.red_p2.color.blue_x1_c1_s9_r1_s6')
    assert.match(said, /Such a cycle executes in the order of its ids, .*: put color red, then put color blue\./)
    assert.match(said, 'After a restart, replica 1 caught up on 0.1 and 2.1.')
    await openRun(page, 'cycle.5')
    const notes = await page.locator('.card:first-child small').allTextContents()
    assert.equal(notes, ['executed, depends on 2.1', 'executed, depends on 0.1'])
    await untilShown(page, 'Blue wins everywhere')
    assert.match(await afterStep(page, 'lost-command.11'), '0.1 (put color red) with a no-op, so it was proposed again')
  }),
)

browserTest('the closing sentence says why a write has won a conflict, and that the replicas agree', () =>
  withPage(async (page) => {
    const said = await afterStep(page, 'run-3_p0.color.red_p2.color.blue_s3_c1_x8_r1_s8')
    assert.match(said, '2.1 (put color blue) executed last, because it depends on 0.1 (put color red)')
    assert.match(said, 'All running replicas agree: color is “blue”.')
  }),
)

browserTest('the chapters say why recovery keeps one write, and discards another', () =>
  withPage(async (page) => {
    const reasons = { 'crash.4': /must never be lost, so/, 'lost-command.3': /red is unacknowledged, so/ }
    for (const [fragment, reason] of Object.entries(reasons)) {
      await openRun(page, fragment)
      assert.match(await page.locator('#story .now').innerText(), reason)
    }
  }),
)

browserTest('the caption of a mark names a no-op', () =>
  withPage(async (page) => {
    const captions = {
      'lost-command.11': '0.1: a no-op in place of put color red, executed',
      'lost-command.8': '0.1: put color red, executed; but a no-op at replica 1',
    }
    for (const [fragment, caption] of Object.entries(captions)) {
      await openRun(page, fragment)
      for (const key of ['ArrowLeft', 'ArrowLeft']) await page.locator('#graph-3').press(key)
      assert.is(await page.locator('#chosen').innerText(), caption)
    }
  }),
)

browserTest('the caption of a mark follows the run', () =>
  withPage(async (page) => {
    await openRun(page, 'one-command')
    await page.locator('#graph-3').press('ArrowLeft')
    assert.is(await page.locator('#chosen').innerText(), '0.1: put color red, pre-accepted')
    await finishChapter(page)
    assert.is(await page.locator('#chosen').innerText(), '0.1: put color red, executed')
  }),
)

browserTest('a crash during a beat meets the state that is shown', () =>
  withPage(async (page) => {
    await page.emulateMedia({ reducedMotion: 'no-preference' })
    await page.clock.install()
    await openRun(page, 'crash.3')
    await page.clock.pauseAt(Date.now() + 3_600_000)
    await page.locator('#next').click()
    await untilShown(page, '4 of 5')
    const phases = page.locator('.card:last-child small')
    const shown = await phases.allTextContents()
    await page.locator('#crash-1').click()
    await page.clock.runFor(10_000)
    assert.equal(await phases.allTextContents(), shown)
  }),
)

browserTest('a tap on the message closes it, and presses nothing beneath it', () =>
  withPage(async (page) => {
    await page.setViewportSize({ width: 390, height: 720 })
    await afterStep(page, 'run-3')
    const box = await page.locator('#problem').boundingBox()
    assert.ok(box !== null && box.height > 0)
    await page.mouse.click(box.x + box.width / 2, box.y + box.height / 2)
    assert.equal([await page.locator('#problem').textContent(), new URL(page.url()).hash], ['', '#run-3'])
  }),
)

browserTest('Back leads to the previous chapter, and Step on its last beat keeps the link to the next', () =>
  withPage(async (page) => {
    await openRun(page, 'conflict')
    await page.locator('#back').click()
    await page.waitForURL(/#apart\.4$/)
    await page.locator('#step').click()
    await page.getByRole('link', { name: 'Next chapter' }).click()
    await page.waitForURL(/#conflict$/)
  }),
)

browserTest('a double click acts on one message', () =>
  withPage(async (page) => {
    for (const [button, action] of [
      ['#drop-1', 'x1'],
      ['#deliver-1', 'd1'],
      ['#crash-1', 'c1'],
    ] as const) {
      await openRun(page, 'run-3_p0.color.red')
      await page.locator(button).dblclick()
      assert.is(new URL(page.url()).hash, `#run-3_p0.color.red_${action}`)
    }
  }),
)

browserTest('no label of the diagram is clipped on a phone', () =>
  withPage(async (page) => {
    await page.setViewportSize({ width: 390, height: 720 })
    for (const fragment of ['cycle.5', 'lost-command.11']) {
      await openRun(page, fragment)
      const clipped = await page
        .locator('#diagram text')
        .evaluateAll((labels) =>
          labels
            .filter((label) => label.textContent.endsWith('…') || label.getBoundingClientRect().right > innerWidth)
            .map(({ textContent }) => textContent),
        )
      assert.equal(clipped, [], fragment)
    }
  }),
)

browserTest('a run that is stuck says what it waits for', () =>
  withPage(async (page) => {
    const cases = {
      'run-3_p0.color.red_s1_x1_x2_c0':
        'No running replica knows 0.1 (put color red). Restart replica 0 to learn the outcome. ' +
        'The others can go on: write something.',
      'run-3_c0_c1_c2': 'All replicas are down, so nothing can happen. Restart a majority of them.',
    }
    for (const [fragment, text] of Object.entries(cases)) assert.is(await afterStep(page, fragment), text)
  }),
)

browserTest('Copy link lets a running beat finish', () =>
  withPage(async (page) => {
    await page.emulateMedia({ reducedMotion: 'no-preference' })
    await page.clock.install()
    await openRun(page, 'conflict.3')
    await page.clock.pauseAt(Date.now() + 3_600_000)
    await page.locator('#next').click()
    await page.locator('#link').click()
    await untilShown(page.locator('#problem'), /link|address/i)
    assert.not.equal(await dataOf(page), Array(3).fill('color blue'))
    await page.clock.runFor(10_000)
    assert.equal(await dataOf(page), Array(3).fill('color blue'))
  }),
)

browserTest('the form has the field for a value exactly if its command is a put', () =>
  withPage(async (page) => {
    const [kind, value] = [page.locator('[name=kind]'), page.locator('[name=value]')]
    await openRun(page, 'run-3')
    await kind.selectOption('get')
    assert.is(await value.isVisible(), false)
    await page.locator('#begin-5').click()
    await page.locator('#crash-4').waitFor()
    assert.equal([await kind.inputValue(), await value.isVisible()], ['put', true])
  }),
)

browserTest('with manual delivery, Step says that the messages wait', () =>
  withPage(async (page) => {
    assert.match(await afterStep(page, 'run-3_h_p0.color.red'), /^2 messages wait for you .* Press Deliver/)
    await page.locator('#by-hand').uncheck()
    assert.not.match(await page.locator('#story').innerText(), 'wait for you')
  }),
)

browserTest('the keyboard keeps its focus', () =>
  withPage(async (page) => {
    const focusAfter = async (selector: string, changed: string) => {
      await page.locator(selector).press('Enter')
      await page.locator(changed).waitFor()
      return await page.evaluate(() => document.activeElement?.id || document.activeElement?.getAttribute('href'))
    }
    await openRun(page, 'run-3_p0.color.red')
    assert.is(await focusAfter('#hold-1', '.held'), 'drop-1')
    assert.is(await focusAfter('#drop-1', '#messages li:only-child'), 'hold-2')
    assert.is(await focusAfter('#deliver-2', '#messages p'), 'step')
    assert.is(await focusAfter('#crash-1', '#restart-1'), 'restart-1')
    assert.is(await focusAfter('#begin-5', '#crash-4'), 'begin-5')
    assert.is(await focusAfter('[href="#apart"]', '[href="#apart"][aria-current]'), '#apart')
    assert.is(await focusAfter('#next', '#back:enabled'), 'next')
    await openRun(page, 'one-command.2')
    assert.is(await focusAfter('#back', '#back:disabled'), 'next')
    await openRun(page, 'apart.4')
    assert.is(await focusAfter('#next', '[href="#conflict"][aria-current]'), 'next')
  }),
)

browserTest(
  'the text, the newest mark and every lane fit on the first screen, even if it is resized while loading',
  () =>
    withPage(async (page) => {
      await page.addInitScript(() => addEventListener('DOMContentLoaded', () => dispatchEvent(new Event('resize'))))
      for (const [width, fragment] of [
        [390, 'conflict.4'],
        [1280, 'lost-command.9'],
        [1280, 'run-5_p0.color.red_p2.color.blue_s12'],
      ] as const) {
        await page.setViewportSize({ width, height: 720 })
        await openRun(page, fragment)
        for (const selector of ['#story .now', '#diagram g:last-child', '.card:last-child h3']) {
          const box = await page.locator(selector).boundingBox()
          const fits = box !== null && box.y >= 0 && box.y + box.height < 650 && box.x + box.width <= width
          assert.ok(fits, `${fragment}: ${selector} is at ${JSON.stringify(box)}`)
        }
        assert.ok(await page.locator('#stage').evaluate((stage) => stage.scrollWidth <= stage.clientWidth), fragment)
        const labels = (await page.locator('#diagram text').allTextContents()).join(' ')
        assert.match(labels, 'result: done')
      }
    }),
)

test.run()
