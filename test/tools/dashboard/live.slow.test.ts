import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { untilShown, withPage } from '../../support/browser.ts'
import { Cli, killAllCli, runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { faultsOf } from '../../support/page-faults.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { HANG_MS, until } from '../../support/until.ts'

const test = suite('the live page in a browser')
const browserTest = requiring(test, 'chromium')
const SECRET = 'open sesame, ä'

/** A key that is an XSS payload. */
const KEY = '<img src=x onerror=alert(1)>'

browserTest('asks for the secret, shows the cluster, and explains an instance', async () => {
  const replicas = await Replicas.open({ secret: SECRET, durability: 'fsync' })
  try {
    await withPage(async (page) => {
      await page.goto(replicas.url(0))
      const submit = async (field: string, text: string) => {
        await page.locator(field).fill(text)
        await page.locator(field).press('Enter')
      }
      await submit('#secret', 'wrong')
      await untilShown(page.locator('#wrong'), /\S/)
      await submit('#secret', SECRET)
      await untilShown(page.locator('#metrics'), 'commands per second')
      await replicas.replica(1).put(KEY, 'x')
      const story = page.locator('#story')
      // The arrow key selects an instance only after the canvas has drawn one, which no locator can observe.
      for (const end = performance.now() + HANG_MS; (await story.innerText()) === '';) {
        assert.ok(performance.now() < end, 'the graph has no instance to select')
        await page.locator('#graph').press('ArrowLeft', { delay: 50 })
      }
      await untilShown(story, / proposed /)
      await submit('#wanted', KEY)
      await untilShown(story, 'Replica 1 proposed 1 command, for <img')
      const db = await connect(replicas.urls, { secret: SECRET })
      await db.list('jobs').push('mail')
      await db.close()
      await untilShown(page.locator('#keys'), '(list)')
      assert.is(await page.locator('img').count(), 0)
      assert.is(await page.locator('#replicas tbody tr').count(), 3)
      assert.equal(await faultsOf(page), [])
      assert.match(await page.locator('#memory').innerText(), /^Memory: [\d.,]+ \w+ of [\d.]+ [MGT]iB \(0 %\)/)
      await replicas.stop(2)
      await untilShown(page, 'Replica 2 is down.')
      // None of the three rows shows a round-trip time to the stopped replica.
      await page.locator('#replicas td:last-child', { hasText: /^–$/ }).nth(2).waitFor()
    })
  } finally {
    await replicas.close()
  }
})

test.after(killAllCli)

browserTest('the page and epaxos status report followers that are killed or paused, but no clean stop', async () => {
  const replicas = await Replicas.open({ count: 1, durability: 'fsync' })
  try {
    const ports = await freePorts(3)
    const flags = ['--follow', replicas.url(0), '--warm-up-ms', '0', '--drain-timeout-ms', '0']
    const followers = ports.map((port) => new Cli(['replica', ...flags, '--client', `127.0.0.1:${port}`]))
    const [killed, paused, stopped] = followers as [Cli, Cli, Cli]
    await until(() => replicas.replica(0).status().followers.length === 3, 'the followers')
    paused.process.kill('SIGSTOP')
    await Promise.all([killed.kill('SIGKILL'), stopped.kill('SIGTERM')])
    await withPage(async (page) => {
      await page.goto(replicas.url(0))
      const rows = page.locator('#followers tbody tr')
      await rows
        .filter({ hasText: /last seen \d+ s ago/ })
        .nth(1)
        .waitFor()
      assert.is(await rows.count(), 2)
      const headline = await page.locator('#top').innerText()
      const { stdout } = await runCli(['status', '--url', replicas.url(0)])
      for (const port of ports.slice(0, 2)) {
        assert.match(headline, new RegExp(`with warnings[^]*Follower \\S+:${port} .* is not responding`))
        assert.match(stdout, new RegExp(`^follower \\S+:${port} .* warning: last seen \\d+ s ago`, 'm'))
      }
      assert.equal(await faultsOf(page), [])
      paused.process.kill('SIGCONT')
      await rows.filter({ hasText: 'replica 0' }).waitFor()
    })
  } finally {
    await killAllCli()
    await replicas.close()
  }
})

test.run()
