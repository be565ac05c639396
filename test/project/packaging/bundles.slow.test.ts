import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type BuildOptions, build } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { addPackage, outputOf, SINGLE_REPLICA, withInstalled } from '../../support/installed.ts'
import { freePorts } from '../../support/ports.ts'

const test = suite('the package in a bundle, and without its native dependencies')

const FILES = { 'main.js': SINGLE_REPLICA }

const NO_LMDB = /^unsupported_platform: failed to load lmdb, which a data directory needs: /

/** An ES module has no `require`, with which the bundled CommonJS packages load the modules of Node. */
const REQUIRE = "var require = process.getBuiltinModule('node:module').createRequire(process.argv[1]);"

async function run(project: string, file: string, ...data: string[]): Promise<string> {
  return outputOf(project, [process.execPath, file, ...(await freePorts(1)).map(String), ...data])
}

function bundle(project: string, options: BuildOptions): Promise<unknown> {
  const common: BuildOptions = { entryPoints: ['main.js'], bundle: true, platform: 'node', logLevel: 'silent' }
  return build({ absWorkingDir: project, ...common, ...options })
}

test('without lmdb, every entry point loads and a replica runs in memory; a data directory is a clear error', () =>
  withInstalled(FILES, async (project) => {
    rmSync(join(project, 'node_modules/lmdb'))
    const importAll = `
      const { exports } = require('epaxos/package.json')
      for (const path in exports) if (exports[path].default?.endsWith('.js')) import('epaxos' + path.slice(1))`
    await outputOf(project, [process.execPath, '--input-type=commonjs', '--eval', importAll])
    assert.is(await run(project, 'main.js'), 'works')
    assert.match(await run(project, 'main.js', 'data'), NO_LMDB)
    addPackage(project, 'lmdb')
    assert.is(await run(project, 'main.js', 'data'), 'works', 'the failed start leaves a usable directory')
  }))

test('a bundle that esbuild makes without options runs a replica in memory, with no package installed', () =>
  withInstalled(FILES, async (project) => {
    await bundle(project, { outfile: 'bundle.cjs' })
    rmSync(join(project, 'node_modules'), { recursive: true })
    assert.is(await run(project, 'bundle.cjs'), 'works')
    assert.match(await run(project, 'bundle.cjs', 'data'), NO_LMDB)
  }))

test('with lmdb external, a bundle runs a durable replica, whether or not uWebSockets.js is installed', () =>
  withInstalled(FILES, async (project) => {
    await bundle(project, { outfile: 'bundle.cjs', external: ['lmdb'] })
    assert.is(await run(project, 'bundle.cjs', 'first'), 'works')
    // Like the real package on a platform without a binary. A bundler that followed the import would fail.
    mkdirSync(join(project, 'node_modules/uWebSockets.js'))
    writeFileSync(join(project, 'node_modules/uWebSockets.js/index.js'), "require('./uws.node')")
    const asModule = { format: 'esm', banner: { js: REQUIRE }, minify: true } as const
    await bundle(project, { outfile: 'bundle.mjs', external: ['lmdb'], ...asModule })
    assert.is(await run(project, 'bundle.mjs', 'second'), 'works')
  }))

test.run()
