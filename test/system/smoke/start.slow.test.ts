import * as assert from 'uvu/assert'
import { NPM } from '../../../scripts/npm.mjs'
import { Cli, withFolder } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'
import { isRunning } from '../../support/running.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { until } from '../../support/until.ts'

const test = sideBySide('npm start')

/** On Windows, one process cannot send another a signal that it could handle. */
const STOPS: Record<string, (npm: Cli) => unknown> =
  process.platform === 'win32'
    ? { taskkill: (npm) => npm.signalGroup('SIGKILL') }
    : { 'Ctrl-C': (npm) => npm.signalGroup('SIGINT'), 'SIGTERM to npm': (npm) => npm.process.kill('SIGTERM') }

for (const [what, stop] of Object.entries(STOPS)) {
  test(`starts three replicas that serve a write and a read, and leaves no process after ${what}`, () =>
    withFolder(async (folder) => {
      const first = await reservePortRange(6)
      const flags = ['--data', folder, '--client-port', `${first}`, '--peer-port', `${first + 3}`, '--redis-port', '0']
      const cli = new Cli(flags, { group: true }, [...NPM, 'start', '--silent', '--'])
      try {
        const [, urls = ''] = await cli.says(/^ready: (.+)$/m)
        assert.match(cli.stdout, /^journal file, peer server (node|uws)\nready: /m)
        const [one, other] = urls.split(' ')
        const written = await fetch(`${one}/kv/greeting`, { method: 'PUT', body: 'hello' })
        assert.ok(written.ok, await written.text())
        assert.is(await (await fetch(`${other}/kv/greeting`)).text(), 'hello')

        const pids = [...cli.stdout.matchAll(/^replica \d+ {2}pid (\d+) /gm)].map(([, pid]) => Number(pid))
        assert.is(pids.length, 3)
        stop(cli)
        await until(() => cli.ended && !pids.some(isRunning), 'all processes to exit')
      } finally {
        if (!cli.ended) cli.signalGroup('SIGKILL')
      }
    }))
}

test.run()
