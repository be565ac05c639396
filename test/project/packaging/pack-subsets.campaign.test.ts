/**
 * Installs `epaxos-core` and `epaxos-client`, each in an empty project. `EPAXOS_TARBALLS` names the directory of their
 * tarballs; by default the working tree is packed.
 */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { VERSION } from '../../../src/consensus/base/version.ts'
import { withPage } from '../../support/browser.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { addPackage, outputOf } from '../../support/installed.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { blocksOf } from '../docs/page.ts'

const test = suite('the tarballs of epaxos-core and epaxos-client')

const ROOT = join(import.meta.dirname, '../../..')
const NODE = process.execPath

const packed = mkdtempSync(join(tmpdir(), 'epaxos-subsets-'))
const tarballs = process.env.EPAXOS_TARBALLS ?? packed
test.before(async () => {
  if (tarballs === packed) await outputOf(ROOT, [NODE, 'scripts/pack-subsets.mjs', packed])
})
test.after(() => rmSync(packed, { recursive: true }))

/** Runs `use` in a project that has installed nothing but the tarball of this package. */
function withTarball(name: string, use: (project: string) => Promise<void>): Promise<void> {
  return withFolder(async (project) => {
    writeFileSync(join(project, 'package.json'), '{}')
    const flags = ['--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund']
    await outputOf(project, ['npm', 'install', ...flags, join(tarballs, `${name}-${VERSION}.tgz`)])
    await use(project)
  })
}

/** Runs Node.js, and returns its stdout. Fails with all its output, since the checkers report on stdout. */
async function run(cwd: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await new Cli(args, { cwd }, [NODE]).exited()
  assert.is(code, 0, `${stdout}${stderr}`)
  return stdout
}

/** Checks the types and the output of the example in an installed README. Its ports start at `port` instead of 7001. */
async function followReadme(project: string, name: string, port = 7001): Promise<void> {
  const [program, output] = blocksOf(readFileSync(join(project, 'node_modules', name, 'README.md'), 'utf8'))
  const text = program!.text.replaceAll(/\b700\d\b/g, (shown) => `${port + Number(shown) - 7001}`)
  writeFileSync(join(project, 'readme.mjs'), text)
  const options = ['--allowJs', '--checkJs', '--strict', '--noEmit', '--module', 'nodenext']
  await run(project, join(ROOT, 'node_modules/typescript/bin/tsc'), ...options, 'readme.mjs')
  assert.is(await run(project, 'readme.mjs'), output!.text)
}

/** Copies the examples of the core and the engine into the project, with their imports renamed. */
function copyExamples(project: string): void {
  for (const name of ['engine.mjs', 'core'])
    cpSync(join(ROOT, 'examples', name), join(project, name), { recursive: true })
  for (const name of ['engine.mjs', 'core/member.mjs', 'core/browser/worker.mjs']) {
    const text = readFileSync(join(project, name), 'utf8')
    writeFileSync(join(project, name), text.replace(/from 'epaxos(\/core)?/, "from 'epaxos-core"))
  }
}

const INSTALLED = { 'epaxos-core': ['epaxos-core'], 'epaxos-client': ['epaxos-client', 'flatbuffers', 'ws'] }

for (const [name, expected] of Object.entries(INSTALLED)) {
  test(`${name} installs only ${expected.join(', ')}, and passes publint and attw`, () =>
    withTarball(name, async (project) => {
      const installed = readdirSync(join(project, 'node_modules')).filter((entry) => !entry.startsWith('.'))
      assert.equal(installed.sort(), expected)
      await run(ROOT, 'scripts/package.mjs', join(project, 'node_modules', name))
    }))
}

test('epaxos-core runs its README and examples/engine.mjs, and its exported module loads', () =>
  withTarball('epaxos-core', async (project) => {
    await followReadme(project, 'epaxos-core')
    copyExamples(project)
    assert.match(await run(project, 'engine.mjs'), 'both engines executed 300 random instances')
    const program = `
      import { readFileSync } from 'node:fs'
      import { loadEngine } from 'epaxos-core'
      const module = await WebAssembly.compile(readFileSync(new URL(import.meta.resolve('epaxos-core/engine.wasm'))))
      await loadEngine({ replicas: 3, module })`
    await run(project, '--input-type', 'module', '--eval', program)
  }))

test('with lmdb, epaxos-core runs examples/core/member.mjs', () =>
  withTarball('epaxos-core', async (project) => {
    copyExamples(project)
    addPackage(project, 'lmdb')
    const port = await reservePortRange(6)
    const members = ['0', '1', '2'].map(
      (id) => new Cli([id, `${port}`, '--bootstrap'], { cwd: project }, [NODE, 'core/member.mjs']),
    )
    await Promise.all(members.map((member) => member.says(/http:/)))
    const put = () => fetch(`http://127.0.0.1:${port}/greeting`, { method: 'PUT', body: 'hello' })
    await until(async () => (await put()).ok, 'a write')
    assert.is(await (await fetch(`http://127.0.0.1:${port + 1}/greeting`)).text(), 'hello')
  }))

requiring(test, 'chromium')('with esbuild, epaxos-core runs examples/core/browser', () =>
  withTarball('epaxos-core', async (project) => {
    copyExamples(project)
    addPackage(project, 'esbuild')
    const port = await reservePortRange(1)
    await new Cli([`${port}`], { cwd: project }, [NODE, 'core/browser/serve.mjs']).says(/http:/)
    await withPage(async (page) => {
      await page.goto(`http://127.0.0.1:${port}/`)
      await page.getByRole('group', { name: 'member 0' }).getByRole('button').click()
      await until(async () => (await page.locator('output').allTextContents()).join() === '1,1,1', 'the count')
    })
  }),
)

test('epaxos-client runs its README against a cluster', () =>
  withTarball('epaxos-client', async (project) => {
    const port = await reservePortRange(9)
    const ports = ['--client-port', port, '--peer-port', port + 3, '--redis-port', port + 6].map(String)
    const cluster = new Cli(['cluster', ...ports], { cwd: project })
    try {
      await cluster.says(/^ready: /m)
      await followReadme(project, 'epaxos-client', port)
    } finally {
      await cluster.kill('SIGINT')
    }
  }))

test.run()
