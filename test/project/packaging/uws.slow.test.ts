import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NPM } from '../../../scripts/npm.mjs'
import { Cli, withFolder } from '../../support/cli.ts'
import { addPackage } from '../../support/installed.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('npm run uws')

const ROOT = join(import.meta.dirname, '../../..')

/** Makes a git repository that stands in for the maker's, and returns its URL. */
function repository(folder: string, name: string, main: string): string {
  const cwd = join(folder, name)
  mkdirSync(cwd)
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name: 'uWebSockets.js', version: '1.0.0', main: 'uws.js' }))
  writeFileSync(join(cwd, 'uws.js'), main)
  const git = (...args: string[]) => execFileSync('git', args, { cwd, encoding: 'utf8' }).trim()
  const settings = ['user.name=test', 'user.email=test@example.org', 'commit.gpgSign=false']
  git('init', '--quiet')
  git('add', '.')
  git(...settings.flatMap((setting) => ['-c', setting]), 'commit', '--message', 'Release')
  return `git+${pathToFileURL(cwd)}#${git('rev-parse', 'HEAD')}`
}

/** Makes a built clone, as far as the command and a cluster need it. */
function clone(folder: string): string {
  const copy = join(folder, 'a clone')
  for (const path of ['package.json', 'dist', 'src', 'scripts/uws.ts', 'scripts/npm.mjs']) {
    cpSync(join(ROOT, path), join(copy, path), { recursive: true })
  }
  const { dependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  for (const name of Object.keys(dependencies)) addPackage(copy, name)
  return copy
}

/** Runs the command with the setting that is the default of npm 12. */
function install(cwd: string, source: string) {
  return new Cli([source], { cwd, env: { npm_config_allow_git: 'none' } }, [...NPM, 'run', 'uws', '--']).exited()
}

requiring(test, 'git')('installs from git, can be repeated, and says why a package is of no use', () =>
  withFolder(async (folder) => {
    const cwd = clone(folder)
    const link = join(cwd, 'node_modules/uWebSockets.js')
    const missing = await install(cwd, `git+${pathToFileURL(join(folder, 'missing'))}`)
    assert.equal([missing.code, existsSync(link)], [1, false])
    assert.match(missing.stderr, 'failed to install git+file:')

    const broken = await install(cwd, repository(folder, 'broken', "throw new Error('GLIBC_2.38 not found')"))
    assert.is(broken.code, 1)
    assert.match(broken.stderr, /no working binary for this platform .*GLIBC_2\.38 not found/)

    const source = repository(folder, 'working', "exports.release = 'working'")
    for (const _ of ['in place of the broken one', 'after npm ci']) {
      const { code, stderr } = await install(cwd, source)
      assert.is(code, 0, stderr)
      assert.match(readFileSync(join(link, 'uws.js'), 'utf8'), 'working')
      rmSync(link)
    }
  }),
)

requiring(
  test,
  'git',
  'uWebSockets.js',
)('afterwards, the cluster of a clone says that it runs uws', () =>
  withFolder(async (folder) => {
    const cwd = clone(folder)
    const real = dirname(createRequire(import.meta.url).resolve('uWebSockets.js'))
    const source = repository(folder, 'real', `module.exports = require(${JSON.stringify(join(real, 'uws.js'))})`)
    assert.is((await install(cwd, source)).code, 0)
    const port = await reservePortRange(6)
    const flags = ['--client-port', `${port}`, '--peer-port', `${port + 3}`, '--redis-port', '0', '--journal', 'lmdb']
    const cluster = new Cli(['cluster', ...flags], { cwd }, [process.execPath, 'dist/cli/main.js'])
    try {
      await cluster.says(/^ready: /m)
      assert.match(cluster.stdout, '\njournal lmdb, peer server uws\n')
    } finally {
      cluster.process.kill()
      await cluster.exited()
    }
  }),
)

test.run()
