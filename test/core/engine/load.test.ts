import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { engineSection } from '../../../src/core/engine/generated/engine-wasm.ts'
import { EVERYTHING, loadEngine } from '../../../src/core/engine/index.ts'
import { rejects } from '../../support/throws.ts'

// The outcome of the first compilation is kept, so this file needs its own process.
const test = suite('engine: loading')

const BYTES = readFileSync(createRequire(import.meta.url).resolve('epaxos/engine.wasm'))

test('where compiling is refused, the error names the remedy, and the exported module works', async () => {
  const module = new WebAssembly.Module(BYTES)
  const { compile } = WebAssembly
  WebAssembly.compile = () => Promise.reject(new WebAssembly.CompileError('disallowed'))
  try {
    await rejects(loadEngine({ replicas: 3 }), ['unsupported_platform', /disallowed; .*epaxos\/engine\.wasm/])
    const [first, second] = [await loadEngine({ replicas: 3, module }), await loadEngine({ replicas: 2, module })]
    assert.equal([...first.dependencies(0, 1, Uint32Array.of(EVERYTHING))], [0, 0, 0])
    assert.equal([...first.dependencies(1, 1, Uint32Array.of(EVERYTHING))], [1, 0, 0])
    assert.equal([...second.dependencies(1, 1, Uint32Array.of(EVERYTHING))], [0, 0])
  } finally {
    WebAssembly.compile = compile
  }
})

test('what other loaders yield for the file, and the module of another release, are refused', async () => {
  const otherRelease = Buffer.from(BYTES)
  otherRelease.write('x', BYTES.indexOf(engineSection) + engineSection.length - 1)
  const cases: [unknown, string][] = [
    [BYTES, 'Uint8Array'],
    ['/engine.wasm', 'String'],
    [WebAssembly.compile(BYTES), 'Promise'],
    [null, 'Null'],
    [new WebAssembly.Module(otherRelease), 'another module'],
  ]
  for (const [module, got] of cases) {
    const message = new RegExp(`^invalid module: must be .*, got ${got}$`)
    await rejects(loadEngine({ replicas: 3, module: module as object }), ['configuration', message])
  }
})

test.run()
