import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { chromium, hasChromium } from '../../support/chromium.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { Browser } from '../../support/devtools.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { createSamples, runOnKey } from '../../support/store/sample-collections.ts'
import { addUser } from '../../support/store/users.ts'

const test = suite('the keys on the page of a replica')

/** An XSS payload. */
const HTML = '<img src=x onerror=alert(1)>'

/** A user of the page, who reads text and operates fields and buttons. */
class Reader {
  readonly browser: Browser

  constructor(browser: Browser) {
    this.browser = browser
  }

  sees(text: string, where = 'main'): Promise<void> {
    return this.browser.until(`document.getElementById('${where}').innerText.includes(${JSON.stringify(text)})`)
  }

  async types(text: string, id: string): Promise<void> {
    await this.browser.value(`(() => {
      const field = document.getElementById('${id}')
      field.value = ${JSON.stringify(text)}
      field.dispatchEvent(new Event('input', { bubbles: true }))
    })()`)
  }

  async clicks(selector: string): Promise<void> {
    await this.browser.until(`document.querySelector(${JSON.stringify(selector)}) !== null`)
    await this.browser.value(`document.querySelector(${JSON.stringify(selector)}).click()`)
  }

  async opens(key: string): Promise<void> {
    await this.types(key, 'prefix')
    await this.browser.until(`document.querySelector('#keys .name')?.textContent === ${JSON.stringify(key)}`)
    await this.clicks('#keys button')
    await this.browser.until(`document.getElementById('edit-say').textContent !== 'Reading…'`)
  }

  value(id: string): Promise<unknown> {
    return this.browser.value(`document.getElementById('${id}').value`)
  }
}

/** Checks the open dialog at phone and desktop width. `SCREENSHOTS=DIR` also saves pictures of it. */
async function checkDialog(browser: Browser, name: string): Promise<void> {
  assert.equal(await faultsOf(browser), [], name)
  for (const width of [390, 1280]) {
    await browser.show(width, 'light')
    const overflowing = await browser.value(`[...document.querySelectorAll('#editor, #elements-box, #elements tr > *')]
      .filter((box) => box.scrollWidth > box.clientWidth + 1).length`)
    assert.is(overflowing, 0, `${name} overflows at ${width} px`)
    if (process.env.SCREENSHOTS === undefined) continue
    const { data } = await browser.ask('Page.captureScreenshot')
    await writeFile(join(process.env.SCREENSHOTS, `${name}-${width}.png`), String(data), 'base64')
  }
}

async function withReader(replicas: Replicas, use: (reader: Reader) => Promise<void>): Promise<void> {
  const browser = await Browser.start()
  try {
    await browser.go(`${replicas.url(0)}/`)
    await use(new Reader(browser))
    assert.equal(await browser.value(`document.querySelectorAll('img').length`), 0)
    assert.not.match(browser.said.join(), /Content Security Policy|exception/i)
  } finally {
    await browser.close()
    await replicas.close()
  }
}

if (!hasChromium) {
  test.skip(`no Chromium at ${chromium}: set CHROMIUM`, () => {})
} else {
  test('a user creates a key, sees it change, and cannot overwrite an unseen value', async () => {
    const replicas = await Replicas.open()
    const other = replicas.replica(1)
    await withReader(replicas, async (reader) => {
      await reader.sees('There are no keys yet.')
      await reader.clicks('#new')
      await reader.types(HTML, 'key')
      await reader.types(`${HTML}\n2`, 'value')
      await reader.clicks('#save')
      await reader.sees('Saved.', 'editor')
      assert.is(await other.get(HTML), `${HTML}\n2`)
      await other.put(HTML, 'three')
      await reader.sees('The value has just changed.', 'editor')
      assert.is(await reader.value('value'), 'three')
      assert.equal(await faultsOf(reader.browser), [])
      await reader.types('mine', 'value')
      await other.put(HTML, 'four')
      await reader.sees('Another client has changed this key.', 'editor')
      await reader.clicks('#save')
      await reader.sees('Another client has changed this key.', 'editor')
      await reader.clicks('#close')
      assert.is(await other.get(HTML), 'four')
      await reader.sees('changed')
      await reader.opens(HTML)
      await reader.clicks('#delete')
      assert.is(await other.get(HTML), 'four')
      await reader.clicks('#delete')
      await reader.sees('No keys with this prefix.')
      assert.is(await other.get(HTML), null)
    })
  })

  test('large and binary values are shown read-only', async () => {
    const replicas = await Replicas.open()
    const replica = replicas.replica(2)
    const values = {
      binary: Uint8Array.of(0xff, 0, 1),
      large: 'x'.repeat(1 << 20),
      lines: 'a\r\nb\r\n',
      mixed: 'a\r\nb\n',
      '..': 'folder',
    }
    for (const [key, value] of Object.entries(values)) await replica.put(key, value)
    for (let i = 0; i < 60; i++) await replica.put(`many/${i + 100}`, `${i}`)
    await withReader(replicas, async (reader) => {
      await reader.sees('binary')
      await reader.clicks('#more:not([hidden])')
      await reader.sees('many/159')
      await reader.clicks('#first')
      const says = async (key: string) => {
        await reader.opens(key)
        const output = await reader.browser.value(`document.getElementById('edit-say').textContent`)
        const isFixed = await reader.browser.value(`document.getElementById('save').disabled`)
        await reader.clicks('#close')
        return [output, isFixed]
      }
      const advice = 'Use epaxos get and epaxos put to read and write it.'
      assert.equal(await says('binary'), [`Binary value, 3 bytes. ${advice}`, true])
      assert.equal(await says('large'), [`Showing the start of 1048576 bytes. ${advice}`, true])
      assert.equal(await says('mixed'), [`The value contains characters that a browser would alter. ${advice}`, true])
      assert.match(String(await says('..')), 'use epaxos get')
      await reader.opens('lines')
      await reader.types('a\nc\n', 'value')
      await reader.clicks('#save')
      await reader.sees('Saved.', 'editor')
      assert.is(await replica.get('lines'), 'a\r\nc\r\n')
    })
  })

  test('a user pages through each type of collection, on a phone and on a desktop', async () => {
    const replicas = await Replicas.open({ count: 1 })
    const items = await createSamples(replicas.replica(0), 70)
    const summaries = {
      list: 'list, 70 elements',
      hash: 'hash, 70 fields',
      set: 'set, 70 members',
      zset: 'sorted set, 70 members',
      stream: 'stream, 70 entries',
    }
    await withReader(replicas, async (reader) => {
      const { browser } = reader
      const itemsOn = async (page: number) => {
        await reader.sees(`Page ${page}`, 'editor')
        return (await browser.value(`document.getElementById('elements').innerText.match(/item-\\d+/g)`)) as string[]
      }
      await reader.sees('(sorted set)')
      for (const [key, summary] of Object.entries(summaries)) {
        await reader.opens(key)
        await reader.sees(summary, 'key-summary')
        const first = await itemsOn(1)
        await checkDialog(browser, key)
        await reader.clicks('#next-elements')
        assert.equal([...first, ...(await itemsOn(2))].sort(), [...items].sort())
        assert.is(await browser.value(`document.getElementById('next-elements').disabled`), true)
        await reader.clicks('#previous-elements')
        assert.equal(await itemsOn(1), first)
        await reader.clicks('#close')
      }
    })
  })

  test('a collection with markup, long and binary elements is shown as text, reloaded and deleted', async () => {
    const replicas = await Replicas.open({ count: 1 })
    const replica = replicas.replica(0)
    await runOnKey(replica, 'hset', 'odd', HTML, HTML, 'f'.repeat(40), 'x'.repeat(5000), 'raw', Uint8Array.of(0xff, 0))
    await replica.put('text', 'hello')
    await withReader(replicas, async (reader) => {
      await reader.sees('(hash)')
      await reader.opens('odd')
      for (const text of [HTML, 'xxx…', '%FF%00', 'no TTL']) await reader.sees(text, 'editor')
      await runOnKey(replica, 'expire', 'odd', '3600')
      await reader.clicks('#reload')
      await reader.sees('TTL 3,', 'key-summary')
      await checkDialog(reader.browser, 'odd')
      await reader.clicks('#delete')
      await reader.clicks('#delete')
      await reader.sees('No keys with this prefix.')
      await reader.browser.until(`!document.getElementById('editor').open`)
      await reader.opens('text')
      await reader.sees('string, 5 bytes', 'key-summary')
      await reader.sees('Save', 'editor')
      await checkDialog(reader.browser, 'string')
    })
  })

  test('a user can read and write what the roles allow, and gets advice for the rest', async () => {
    const replicas = await Replicas.open()
    await replicas.replica(0).put('shop/cart', '3')
    await replicas.replica(0).put('prices/tea', '4')
    await addUser(replicas.replica(0), 'root', 'battery', 'admin')
    await addUser(replicas.replica(0), 'shop', 'correct horse', 'write:shop/', 'read:prices/')
    await withReader(replicas, async (reader) => {
      await reader.browser.until(`!document.getElementById('sign-in').hidden`)
      await reader.types('shop', 'user')
      await reader.types('correct horse', 'secret')
      await reader.clicks('#sign-in [type=submit]')
      await reader.sees('It requires the read role for all keys.', 'top')
      await reader.sees('You may not read these keys.')
      assert.equal(await faultsOf(reader.browser), [])
      await reader.opens('prices/tea')
      await reader.types('5', 'value')
      await reader.clicks('#save')
      await reader.sees('Not allowed', 'editor')
      await reader.clicks('#close')
      await reader.opens('shop/cart')
      await reader.types('4', 'value')
      await reader.clicks('#save')
      await reader.sees('Saved.', 'editor')
    })
  })
}

test.run()
