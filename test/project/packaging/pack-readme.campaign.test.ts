/**
 * Follows the README with the installed package. `EPAXOS_TARBALLS` names the directory of its tarball; by default the
 * working tree is packed.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { VERSION } from '../../../src/consensus/base/version.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { outputOf } from '../../support/installed.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { blocksOf } from '../docs/page.ts'

const test = suite('the tarball in an empty project')

const ROOT = join(import.meta.dirname, '../../..')

const blocks = blocksOf(readFileSync(join(ROOT, 'README.md'), 'utf8'))
const blockWith = (word: string) => blocks.find(({ text }) => text.includes(word))?.text as string

requiring(test, 'curl')('npx epaxos cluster serves the curl commands, and seats.mjs prints true', () =>
  withFolder(async (cwd) => {
    const PATH = `${dirname(process.execPath)}${delimiter}${process.env.PATH}`
    // A mirror of the npm registry may need the extra certificates, which other programs of the tests do not get.
    const env = { PATH, no_proxy: '127.0.0.1', NODE_EXTRA_CA_CERTS: process.env.NODE_EXTRA_CA_CERTS ?? '' }
    const shell = (line: string) => new Cli([line], { cwd, env, group: true }, ['sh', '-ec'])
    const run = async (line: string) => {
      const { code, stdout, stderr } = await shell(line).exited()
      assert.is(code, 0, `${line}\n${stderr}`)
      return stdout
    }
    writeFileSync(join(cwd, 'package.json'), '{}')
    const tarballs = process.env.EPAXOS_TARBALLS ?? cwd
    if (tarballs === cwd) await outputOf(ROOT, ['npm', 'pack', '--silent', '--pack-destination', cwd])
    const tarball = join(tarballs, `epaxos-${VERSION}.tgz`)
    await run(`npm install --prefer-offline --ignore-scripts --no-audit --no-fund '${tarball}'`)

    const port = await reservePortRange(10)
    const ports = `--client-port ${port} --peer-port ${port + 3} --redis-port ${port + 6}`
    const cluster = shell(`npx --no-install epaxos cluster ${ports}`)
    try {
      const [, pid = ''] = await cluster.says(/^replica 2 {2}pid (\d+) .*^ready: /ms)
      const commands = blockWith('kill').replaceAll(/:(700\d)/g, (_, shown) => `:${port + Number(shown) - 7001}`)
      assert.is(await run(commands.replace('PID', pid)), 'safe')
      assert.is(await run(`curl http://127.0.0.1:${port}/kv/greeting`), 'bye')
    } finally {
      if (!cluster.ended) cluster.signalGroup('SIGINT')
      await cluster.exited()
    }

    writeFileSync(join(cwd, 'seats.mjs'), blockWith('jsonMachine').replace('7201', `${port + 9}`))
    assert.is(await run('node seats.mjs'), 'true\n')
  }),
)

test.run()
