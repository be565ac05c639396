import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, runCli, withFolder } from '../../support/cli.ts'

const test = suite('epaxos playground')

const html = readFileSync(new URL('../../../dist/pages/playground.html', import.meta.url), 'utf8')

test('serves the page on this machine, until it is asked to stop', () =>
  withFolder(async () => {
    const cli = new Cli(['playground'])
    const [, url = ''] = await cli.says(/^(http:\/\/127\.0\.0\.1:\d+\/)\n$/)
    const page = await fetch(`${url}?from=somewhere`)
    assert.equal([page.status, await page.text()], [200, html])
    assert.is((await fetch(`${url}nothing`)).status, 404)
    assert.is((await fetch(url, { method: 'POST', body: 'x' })).status, 405)
    const taken = await runCli(['playground', '--port', new URL(url).port])
    assert.is(taken.code, 1)
    assert.match(taken.stderr, /failed to serve the page: .*EADDRINUSE/)
    assert.is((await cli.kill('SIGTERM')).code, 0)
  }))

test('writes a directory for a web server, and overwrites nothing', () =>
  withFolder(async (cwd) => {
    const args = ['playground', '--out', 'public/epaxos']
    const { code, stdout } = await runCli(args, { cwd })
    assert.equal([code, stdout], [0, 'public/epaxos/index.html\n'])
    assert.is(readFileSync(join(cwd, 'public/epaxos/index.html'), 'utf8'), html)
    const again = await runCli(args, { cwd })
    assert.is(again.code, 1)
    assert.match(again.stderr, /index\.html already exists and was not overwritten/)
    const both = await runCli([...args, '--port', '7999'], { cwd })
    assert.is(both.code, 2)
    assert.match(both.stderr, /--port and --out are mutually exclusive/)
  }))

test.run()
