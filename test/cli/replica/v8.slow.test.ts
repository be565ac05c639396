import { spawnSync } from 'node:child_process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { growth } from '../../../src/cli/replica/v8.ts'

const test = suite('the settings of V8')

test('a small heap may grow by about 80 MiB, a large one as V8 decides', () => {
  assert.equal([growth(10 << 20), growth(20 << 20), growth(80 << 20)], [400, 400, 100])
  assert.is(growth(1 << 30), 0)
})

test('this version of Node.js knows them, and they keep no process running', () => {
  const file = new URL('../../../src/cli/replica/v8.ts', import.meta.url).href
  const code = `
    const { tuneV8 } = await import(${JSON.stringify(file)})
    tuneV8(() => 0, 1)
    setTimeout(() => {}, 100)`
  const { status, stderr } = spawnSync(process.execPath, [...process.execArgv, '--input-type=module', '--eval', code], {
    encoding: 'utf8',
    timeout: 30_000,
  })
  // V8 itself complains about what it does not know.
  assert.is(stderr, '')
  assert.is(status, 0)
})

test('an idle process frees the memory of a large deletion, but does not pause for a small one', () => {
  const file = new URL('../../../src/cli/replica/v8.ts', import.meta.url).href
  const code = `
    const { tuneV8 } = await import(${JSON.stringify(file)})
    const data = Array.from({ length: 20 }, () => new Uint8Array(2 ** 24))
    gc()
    gc()
    tuneV8(() => data.length * 2 ** 24, 1)
    for (const left of [18, 2]) {
      data.length = left
      for (let i = 0; i < 5; i++) await new Promise((resolve) => setTimeout(resolve, 2))
      console.log(process.memoryUsage().arrayBuffers >> 24)
    }`
  const args = [...process.execArgv, '--expose-gc', '--input-type=module', '--eval', code]
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 60_000 })
  assert.equal([stderr, stdout], ['', '20\n2\n'])
})

test('the young generation grows to 32 MiB and no further, unless the operator has set its size', () => {
  const file = new URL('../../../src/cli/replica/v8.ts', import.meta.url).href
  const code = `
    const { tuneV8 } = await import(${JSON.stringify(file)})
    const { getHeapSpaceStatistics } = await import('node:v8')
    tuneV8(() => 0)
    const survivors = new Array(1000)
    let mib = 0
    let lastUsedBytes = 0
    for (let i = 0; i < 20_000; i++) {
      survivors[i % survivors.length] = new Array(1000).fill(i)
      if (i % 20 !== 0) continue
      await new Promise(setImmediate)
      const young = getHeapSpaceStatistics().find((space) => space.space_name === 'new_space')
      // V8 can add single pages beyond any limit until its next collection, so only the size after one counts.
      if (young.space_used_size < lastUsedBytes) mib = Math.max(mib, Math.round(young.space_size / 2 ** 20))
      lastUsedBytes = young.space_used_size
    }
    console.log(mib)`
  const youngMib = (flags: string[], options = '') => {
    const args = [
      ...process.execArgv,
      '--no-allocation-site-pretenuring',
      ...flags,
      '--input-type=module',
      '--eval',
      code,
    ]
    const env = { ...process.env, NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} ${options}` }
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 60_000, env })
    assert.is(stderr, '')
    return Number(stdout)
  }
  // V8 derives its own limit for the young generation from the size of the heap.
  const [limited, given] = [youngMib(['--max-heap-size=8192']), youngMib([], '--max-semi-space-size=32')]
  assert.ok(limited > 16 && limited <= 32 && given > 48, `${limited} and ${given} MiB`)
})

test('dead arrays are collected before they fill the memory, even if minor GCs have promoted them', () => {
  const file = new URL('../../../src/cli/replica/v8.ts', import.meta.url).href
  const code = `
    const { boundGarbage } = await import(${JSON.stringify(file)})
    const turn = () => new Promise((resolve) => setTimeout(resolve, 0))
    const mib = () => process.memoryUsage().arrayBuffers / 2 ** 20
    globalThis.replies = Array.from({ length: 20 }, () => new Uint8Array(2 ** 24))
    gc()
    gc()
    await turn()
    boundGarbage(512 * 2 ** 20)
    globalThis.replies = []
    gc({ type: 'minor' })
    const before = mib()
    for (let i = 0; i < 5; i++) await turn()
    console.log(JSON.stringify([before > 300, mib() < 100]))`
  const args = [...process.execArgv, '--expose-gc', '--input-type=module', '--eval', code]
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 60_000 })
  assert.equal([stderr, stdout.trim()], ['', '[true,true]'])
})

test.run()
