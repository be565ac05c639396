import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NPM } from '../../scripts/npm.mjs'
import { Cli, withFolder } from '../support/cli.ts'
import { reservePortRange } from '../support/ports.ts'
import { isRunning } from '../support/running.ts'
import { until } from '../support/until.ts'

const test = suite('npm start')

test('starts three replicas that serve a write and a read, and leaves no process after SIGTERM to npm', () =>
  withFolder(async (folder) => {
    const first = await reservePortRange(6)
    const flags = ['--data', folder, '--client-port', `${first}`, '--peer-port', `${first + 3}`, '--redis-port', '0']
    const cli = new Cli(flags, { group: true }, [...NPM, 'start', '--silent', '--'])
    try {
      const [, urls = ''] = await cli.says(/^ready: (.+)$/m)
      const [one, other] = urls.split(' ')
      const written = await fetch(`${one}/kv/greeting`, { method: 'PUT', body: 'hello' })
      assert.ok(written.ok, await written.text())
      assert.is(await (await fetch(`${other}/kv/greeting`)).text(), 'hello')

      const pids = [...cli.stdout.matchAll(/^replica \d+ {2}pid (\d+) /gm)].map(([, pid]) => Number(pid))
      assert.is(pids.length, 3)
      // On Windows, npm cannot pass a signal on.
      if (process.platform === 'win32') cli.signalGroup('SIGKILL')
      else cli.process.kill('SIGTERM')
      await until(() => cli.ended && !pids.some(isRunning), 'all processes to exit')
    } finally {
      if (!cli.ended) cli.signalGroup('SIGKILL')
    }
  }))

test.run()
