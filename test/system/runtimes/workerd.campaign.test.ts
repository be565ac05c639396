import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'esbuild'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { blocksOf } from '../../project/docs/page.ts'
import { withInstalled } from '../../support/installed.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { WORKERD } from './programs.ts'

const test = suite('workerd')
const withPackages = requiring(test, 'packages of test/system/runtimes')

const PAGE = readFileSync(join(import.meta.dirname, '../../../docs/engine.md'), 'utf8')
const EXAMPLE = blocksOf(PAGE).find(({ text }) => text.includes("from 'epaxos/engine.wasm'"))?.text ?? ''

const WITHOUT_MODULE = `
import 'epaxos/engine.wasm'
import { loadEngine } from 'epaxos/engine'

export default {
  fetch: () => loadEngine({ replicas: 3 }).catch((error) => new Response(error.code + ': ' + error.message)),
}`

const configuration = (port: number) => `
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [(name = "main", worker = (
    compatibilityDate = "2026-01-01",
    modules = [(name = "bundle.js", esModule = embed "bundle.js"), (name = "engine.wasm", wasm = embed "engine.wasm")],
  ))],
  sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
);`

/** Bundles a worker, with its WebAssembly as a separate module, and passes its responses to two requests to `check`. */
function serve(worker: string, check: (response: string) => void): Promise<void> {
  return withInstalled({ 'worker.js': worker }, async (project) => {
    await build({
      absWorkingDir: project,
      entryPoints: ['worker.js'],
      outfile: 'bundle.js',
      bundle: true,
      format: 'esm',
      loader: { '.wasm': 'copy' },
      assetNames: '[name]',
    })
    const [port = 0] = await freePorts(1)
    writeFileSync(join(project, 'config.capnp'), configuration(port))
    const args = ['serve', 'config.capnp', '--control-fd', '1']
    const child = spawn(WORKERD, args, { cwd: project, stdio: ['ignore', 'pipe', 'inherit'] })
    const closed = once(child, 'close')
    try {
      await until(() => child.stdout.read() !== null || child.exitCode !== null, 'workerd to listen')
      for (let request = 0; request < 2; request++) check(await (await fetch(`http://127.0.0.1:${port}`)).text())
    } finally {
      child.kill('SIGKILL')
      await closed
    }
  })
}

withPackages('the worker of docs/engine.md computes dependencies', () =>
  serve(EXAMPLE, (response) => assert.is(response, '[1,0,0]')),
)

withPackages('without the option module, the error says what to do', () =>
  serve(WITHOUT_MODULE, (response) => assert.match(response, /^unsupported_platform: .*import epaxos\/engine\.wasm/)),
)

test.run()
